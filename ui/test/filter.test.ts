import assert from "node:assert/strict";
import { test } from "node:test";
import { parseFilter } from "../src/lib/filter";

const LABELS = { alertname: "Down", severity: "critical", instance: "web-1:9100", path: "a, b" };
const accepts = (text: string) => parseFilter(text).accepts(LABELS, "The host is unreachable");

test("a filter accepts matchers and words in every usual spelling", () => {
  for (const text of [
    "", "severity=critical", "path='a, b'", 'severity="critical"', 'instance="web-1:9100"', "instance=web-1:9100", '{severity = "critical", path="a, b"}', "severity=critical web-1",
    "instance=~web-.*", 'alertname=~"(?i)down"', "severity!=info", "team!~.+", 'team=""', "UNREACHABLE down", '{alertname="Down"} instance=~".{10}"',
  ]) assert.ok(accepts(text), text);
});

test("a filter rejects labels that fail any of its parts", () => {
  for (const text of ["severity=crit", "instance=~web", "severity!=critical", "severity=critical web-2", "team=a", 'severity=""']) assert.ok(!accepts(text), text);
});

test("an unfinished or invalid matcher hides nothing", () => {
  for (const text of ["severity=", '{severity="critical', "instance=~(web"]) assert.ok(accepts(text), text);
  assert.match(parseFilter("instance=~(web").error ?? "", /instance=~\(web is ignored/);
});
