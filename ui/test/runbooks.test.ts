import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { convert } from "../src/runbooks/convert";

const PATH = "docs/manual/alerts.md";
const paragraph = (...children: unknown[]) => [{ tag: "p", children }];

test("headings get the anchors that GitHub generates", () => {
  assert.deepEqual(convert("### Queries, and `rule_files`", PATH), [
    { tag: "h3", id: "queries-and-rule_files", children: ["Queries, and ", { tag: "code", children: ["rule_files"] }] },
  ]);
});

test("special characters stay text and are not escaped", () => {
  assert.deepEqual(convert('a < b & "c" `<b>{d="e"}`', PATH), paragraph('a < b & "c" ', { tag: "code", children: ['<b>{d="e"}'] }));
});

test("lists, tables and code blocks become elements", () => {
  const row = (tag: string, text: string) => ({ tag: "tr", children: [{ tag, children: [text] }] });
  assert.deepEqual(convert("1. **a**\n\n| b |\n|---|\n| c |\n\n```\nd\n```", PATH), [
    { tag: "ol", children: [{ tag: "li", children: [{ tag: "strong", children: ["a"] }] }] },
    { tag: "table", children: [{ tag: "thead", children: [row("th", "b")] }, { tag: "tbody", children: [row("td", "c")] }] },
    { tag: "pre", children: ["d"] },
  ]);
});

test("anchors and HTTP URLs stay links", () => {
  for (const href of ["#pharosdown", "https://example.org/a"]) {
    assert.deepEqual(convert(`[a](${href})`, PATH), paragraph({ tag: "a", href, children: ["a"] }));
  }
});

test("a relative link becomes text that names the file", () => {
  assert.deepEqual(convert("[Replace it](cluster.md#replace)", PATH), paragraph("Replace it", " ", { tag: "cite", children: ["(docs/manual/cluster.md#replace)"] }));
  assert.deepEqual(convert("[deploy/rules.yml](../../deploy/rules.yml)", PATH), paragraph("deploy/rules.yml"));
});

test("HTML, images and other kinds of links are rejected", () => {
  for (const markdown of ["<div>a</div>", "a <b>b</b>", "![a](a.png)", "[a](javascript:void)", "[a](//example.org)"]) {
    assert.throws(() => convert(markdown, PATH), /^Error: docs\/manual\/alerts\.md: /, markdown);
  }
});

test("every runbook_url and every link within the page has a heading", () => {
  const page = JSON.stringify(convert(readFileSync(`../${PATH}`, "utf8"), PATH));
  const rules = readFileSync("../deploy/pharos-alerts.yml", "utf8");
  const links = [...rules.matchAll(/\/runbooks#([\w-]+)/g), ...page.matchAll(/"href":"#([^"]*)"/g)];
  assert.ok(links.length > 20);
  for (const [, anchor] of links) assert.ok(page.includes(`"id":"${anchor}"`), `no heading for #${anchor}`);
});
