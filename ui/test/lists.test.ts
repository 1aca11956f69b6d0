import assert from "node:assert/strict";
import { test } from "node:test";
import { seriesName } from "../src/lib/series";
import { linkTarget } from "../src/alerts/annotations";
import { matcherText } from "../src/alerts/matchers";
import { parseFilter } from "../src/lib/filter";
import { formatDuration, parseDuration } from "../src/lib/duration";
import { ago, parseShown, shownTime, until } from "../src/lib/time";
import { labelUses } from "../src/metrics/api";
import { clockWarning } from "../src/shell/clock";
import { adviceFor } from "../src/targets/advice";
import { changes } from "../src/targets/relabel_steps";

test("a filter reads the text of a matcher back, and keeps the backslashes of a pattern", () => {
  const matcher = { name: "a b", value: 'C:\\new\t"\n\u0001', isRegex: false, isEqual: true };
  assert.deepEqual(parseFilter(matcherText(matcher)).matchers, [matcher]);
  for (const text of [String.raw`a=~"\b10\.\d"`, String.raw`a=~"\\b10\\.\\d"`, String.raw`a=~\b10\.\d`]) {
    assert.equal(parseFilter(text).matchers[0]?.value, String.raw`\b10\.\d`, text);
  }
});

test("only HTTP URLs and paths under $externalURL become links", () => {
  assert.equal(linkTarget("https://runbooks.example.org/Down"), "https://runbooks.example.org/Down");
  assert.equal(linkTarget("{{ $externalURL }}/runbooks#pharosdown"), "./runbooks#pharosdown");
  for (const text of ["javascript:alert(1)", "see https://example.org", "{{ $externalURL }}/{{$labels.job}}"]) assert.equal(linkTarget(text), undefined);
});

test("a scrape error comes with a suggested fix", () => {
  assert.match(adviceFor('Get "http://a:1/metrics": dial tcp 10.0.0.1:1: connect: connection refused') ?? "", /Nothing is listening/);
  assert.match(adviceFor("server returned HTTP status 401 Unauthorized") ?? "", /credentials/);
  assert.equal(adviceFor("something new"), undefined);
});

test("a relabelling step reports what it changed", () => {
  assert.deepEqual(changes({ a: "1", b: "2" }, { a: "3", c: "4" }), { set: { a: "3", c: "4" }, removed: ["b"] });
});

test("labels with the most values come first", () => {
  const found = labelUses([{ __name__: "m", job: "a", pod: "1" }, { __name__: "m", job: "a", pod: "2" }]);
  assert.deepEqual(found, [{ name: "pod", values: 2, examples: ["1", "2"] }, { name: "job", values: 1, examples: ["a"] }]);
});

test("durations and times are parsed and formatted", () => {
  assert.equal(parseDuration("1h30m"), 5400);
  assert.equal(parseDuration("soon"), undefined);
  assert.equal(formatDuration(90_061.5), "1d1h1m1s500ms");
  const now = Date.parse("2026-01-31T12:00:00Z");
  assert.equal(ago("2026-01-31T11:50:00Z", now), "10 min ago");
  assert.equal(ago("0001-01-01T00:00:00Z", now), "never");
  assert.equal(parseShown(shownTime(now / 1000)), now / 1000);
  assert.equal(parseShown("2026-01-31T13:00:00+01:00"), now / 1000);
  assert.equal(until("2026-01-31T14:00:00Z", now), "in 2 h");
});

test("a Unix time may be in seconds, milliseconds, microseconds or nanoseconds", () => {
  for (const zeros of ["", ".0", "000", "000000", "000000000"]) assert.equal(parseShown(`1800000000${zeros}`), 1_800_000_000, zeros);
  assert.equal(parseShown("9".repeat(30)), undefined);
});

test("clock skew is reported, but a slow response is not", () => {
  assert.match(clockWarning(0, 90_000, 90_100) ?? "", /is 1m30s ahead of the node's/);
  assert.match(clockWarning(60_100, 0, 100) ?? "", /is 1m behind the node's/);
  assert.equal(clockWarning(20_000, 0, 100), undefined);
  assert.equal(clockWarning(50_000, 0, 100_000), undefined);
});

test("a series name is a valid selector for any metric name", () => {
  assert.equal(seriesName({ __name__: "job:up", a: "b" }), 'job:up{a="b"}');
  assert.equal(seriesName({ __name__: "http.requests", a: "b" }), '{__name__="http.requests", a="b"}');
});
