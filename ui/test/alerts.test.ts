import assert from "node:assert/strict";
import { test } from "node:test";
import { parseSchedule, scheduleOf } from "../src/alerts/schedule";
import { alertLanes, labelChanges } from "../src/backtest/api";
import { alertLanes as historyLanes, hasFired, matchOf } from "../src/history/api";
import { placed, type Mark } from "../src/history/lanes";

process.env.TZ = "America/New_York";

const seconds = (time: string) => Date.parse(time) / 1000;

test("a silence starts at the local time that was entered, also just after a change of the clocks", () => {
  const start = seconds("2030-03-10T08:00:00Z");
  assert.deepEqual(parseSchedule({ start: "2030-03-10T04:00", length: "1h" }, 0), { start, end: start + 3600 });
  assert.deepEqual(parseSchedule({ start: "", length: "1m" }, 5), { start: 5, end: 65 });
  assert.throws(() => parseSchedule({ start: "2030-03-10T03:50", length: "1h" }, start), /in the past/);
  assert.throws(() => parseSchedule({ start: "", length: "long" }, 0), /Invalid duration/);
  assert.throws(() => parseSchedule({ start: "", length: "2" }, 0), /needs a unit, as in 2h/);
});

test("editing a silence keeps its times", () => {
  const at = (time: string) => scheduleOf({ startsAt: "2030-01-01T12:00:00Z", endsAt: "2030-01-01T20:00:00Z" }, seconds(`2030-01-01T${time}Z`));
  assert.deepEqual(["10:00", "13:00", "21:00"].map(at), [{ start: "2030-01-01T07:00", length: "8h" }, { start: "", length: "7h" }, { start: "", length: "8h" }]);
});

test("a timeline cuts periods to its span and draws marks at one place once", () => {
  const mark = (kind: Mark["kind"], start: number, end = start): Mark => ({ kind, start, end });
  const marks = [mark("firing", -9, -1), mark("firing", -9, 25), mark("notification", 49.99), mark("failed notification", 50), mark("notification", 50), mark("silence", 75, 900)];
  assert.deepEqual(placed(marks, { start: 0, end: 100 }).map((one) => [one.mark.kind, one.from, one.to]),
    [["firing", 0, 0.25], ["notification", 0.5, 0.5], ["failed notification", 0.5, 0.5], ["silence", 0.75, 1]]);
});

test("the history is filtered by a name or by matchers", () => {
  assert.deepEqual([" ", "Down", "severity=page, job!~a.*"].map(matchOf), ["", '{alertname=~"(?i).*Down.*"}', '{severity="page", job!~"a.*"}']);
});

test("the history has one lane for each name, the most severe first, and can leave out what never fired", () => {
  const alert = (alertname: string, severity: string, job: string, state: "pending" | "firing") =>
    ({ labels: { alertname, severity, job }, periods: [{ state, start: 0, end: 1, ongoing: false }], notifications: [] });
  const all = [alert("Slow", "info", "a", "firing"), alert("Down", "critical", "a", "firing"), alert("Down", "critical", "b", "firing"), alert("Soon", "critical", "a", "pending")];
  assert.deepEqual(historyLanes(all.filter(hasFired)).map(({ name, labels, members }) => [name, labels, members?.length]),
    [["Down", { severity: "critical" }, 2], ["Slow", { severity: "info", job: "a" }, undefined]]);
});

test("the history claims no state during an outage", () => {
  const alerts = [{ labels: { alertname: "Down" }, periods: [{ state: "firing" as const, start: 0, end: 9, ongoing: true }], notifications: [] }];
  const marks = historyLanes(alerts, [{ start: 2, end: 5 }])[0]?.marks.map(({ kind, start, end, detail }) => `${kind} ${start}-${end} ${detail}`);
  assert.deepEqual(marks, ["not known 2-5 during an outage", "firing 0-2 ", "firing 5-9 ongoing"]);
});

test("the firings of one alert in a backtest share a lane", () => {
  const labels = { alertname: "Down" };
  const lanes = alertLanes({ end: 9, alerts: [{ labels, activeAt: 1, firedAt: 2, resolvedAt: 3 }, { labels, activeAt: 5, firedAt: 5, resolvedAt: null }] });
  assert.deepEqual(lanes.map(({ marks }) => marks.map(({ kind, start, end }) => `${kind} ${start}-${end}`)), [["pending 1-2", "firing 2-3", "firing 5-9"]]);
});

test("each label of a backtest is a parameter, and so is each that was removed", () => {
  const label = (name: string, value: string, isEqual = true) => ({ name, value, isRegex: false, isEqual });
  assert.deepEqual(labelChanges([label("a", "0"), label("c", "4")], [label("a", "1"), label("b", "2,3")]), ["a=1", "b=2,3", "c="]);
  assert.throws(() => labelChanges([], [label("a", "1", false)]), /Invalid label/);
});
