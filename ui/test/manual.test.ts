import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { convert } from "../src/manual/convert";
import { splitAtMentions } from "../src/manual/names";
import { search, sectionsOf } from "../src/manual/search";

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

test("a link to another page stays a link, and one to another file becomes text that names it", () => {
  for (const [target, href] of [["cluster.md#replace", "docs?page=cluster#replace"], ["../promises.md", "docs?page=promises"], ["README.md", "docs"]]) {
    assert.deepEqual(convert(`[a](${target})`, PATH), paragraph({ tag: "a", href, children: ["a"] }));
  }
  assert.deepEqual(convert("[Why](../adr/1.md#cost)", PATH), paragraph({ tag: "a", href: "docs?page=adr/1#cost", children: ["Why"] }));
  assert.deepEqual(convert("[Why](../../SECURITY.md)", PATH), paragraph("Why", " ", { tag: "cite", children: ["(SECURITY.md)"] }));
  assert.deepEqual(convert("[deploy/rules.yml](../../deploy/rules.yml)", PATH), paragraph("deploy/rules.yml"));
});

test("pages that a message names become links, without the punctuation around them", () => {
  assert.deepEqual(splitAtMentions("see docs/manual/troubleshooting.md#log-missing. Or (docs/manual/README.md)"), [
    { text: "see " },
    { text: "docs/manual/troubleshooting.md#log-missing", href: "docs?page=troubleshooting#log-missing" },
    { text: ". Or (" },
    { text: "docs/manual/README.md", href: "docs" },
    { text: ")" },
  ]);
});

test("other paths and URLs in a message stay text", () => {
  for (const text of ["docs/adr/1.md", "docs/manual/a.mdx", "https://example.org/docs/manual/a.md"]) {
    assert.deepEqual(splitAtMentions(text), [{ text }]);
  }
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

test("every page can be shown, and has a title", () => {
  const paths = ["docs", "docs/adr", "docs/format", "docs/manual"].flatMap((folder) => readdirSync(`../${folder}`).map((name) => `${folder}/${name}`));
  for (const path of paths.filter((name) => name.endsWith(".md"))) {
    assert.match(JSON.stringify(convert(readFileSync(`../${path}`, "utf8"), path)), /"tag":"h1"/, path);
  }
});

test("a search needs all words, and prefers headings", () => {
  const sections = sectionsOf("backup", convert("# Backup\n\nA disk can be restored.\n\n## Restore a disk\n\n| a |\n|---|\n| b |\n\n## Other\n\nA disk.", PATH));
  assert.deepEqual(search(sections, " Disk  restore"), [
    { href: "docs?page=backup#restore-a-disk", page: "Backup", heading: "Restore a disk", text: "a b" },
    { href: "docs?page=backup#backup", page: "Backup", heading: "Backup", text: "A disk can be restored." },
  ]);
});
