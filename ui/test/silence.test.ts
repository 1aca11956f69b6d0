import assert from "node:assert/strict";
import { test } from "node:test";
import type { Listed } from "../src/alerts/listed";
import { matcherText } from "../src/alerts/matchers";
import { editedSilence, fieldsOf, newSilence, type Fields, type Silence } from "../src/alerts/silence";
import { silenceScope } from "../src/alerts/silence_scope";

process.env.TZ = "UTC";

const at = (time: string) => `2030-01-01T${time}.000Z`;
const seconds = (time: string) => Date.parse(at(time)) / 1000;
const POSTED = {
  id: "1", matchers: [{ name: "a", value: "b", isRegex: false, isEqual: true }], createdBy: "ann", comment: "known", annotations: { ticket: "7" },
  startsAt: at("12:00:20"), endsAt: at("20:00:45"),
};

/** Opens the form at a time, and saves it ten minutes later. */
function edit(opened: string, change: Partial<Fields>, meanwhile: Partial<Silence> = {}) {
  const silence: Silence = { ...POSTED, status: { state: at(opened) < POSTED.startsAt ? "pending" : "active" } };
  const before = fieldsOf(silence, seconds(opened));
  return editedSilence({ ...silence, ...meanwhile }, before, { ...before, ...change, parsed: [] }, seconds(opened) + 600);
}

test("an edit changes only what was edited", () => {
  for (const opened of ["10:00:00", "11:55:00", "13:00:00"]) assert.deepEqual(edit(opened, { comment: "new" }), { ...POSTED, comment: "new" });
  assert.deepEqual(edit("13:00:00", { length: "1h" }), { ...POSTED, endsAt: at("14:10:00") });
  assert.deepEqual(edit("10:00:00", { length: "1h" }), { ...POSTED, endsAt: at("13:00:20") });
  assert.deepEqual(edit("10:00:00", { start: "2030-01-01T11:00" }), { ...POSTED, startsAt: at("11:00:00"), endsAt: at("19:00:00") });
});

test("an edit keeps what somebody else has changed meanwhile", () => {
  assert.deepEqual(edit("13:00:00", { comment: "new" }, { endsAt: at("23:00:00") }), { ...POSTED, comment: "new", endsAt: at("23:00:00") });
});

test("a silence that has expired meanwhile is not saved", () => {
  assert.throws(() => edit("13:00:00", { comment: "new" }, { status: { state: "expired" } }), /has expired meanwhile/);
});

test("a silence needs a matcher", () => {
  assert.throws(() => newSilence({ matchers: "{}", parsed: [], start: "", length: "1h", createdBy: "ann", comment: "known" }, 0), /needs a matcher/);
});

test("silencing a group takes the matchers of the filter, and is refused if it would mute a hidden alert", () => {
  const alert = (alertname: string, job: string): Listed => ({ key: "", labels: { alertname, job }, annotations: {}, state: "firing", since: "" });
  const all = [alert("Down", "api"), alert("Slow", "api"), alert("Down", "db")];
  const scope = (filter: string) => {
    const { matchers, tooWide } = silenceScope(all, all.slice(0, 2), { filter, by: "alertname" });
    return [matchers.map(matcherText), [...tooWide]];
  };
  assert.deepEqual(scope("job=~a.*"), [['job=~"a.*"'], []]);
  assert.deepEqual(scope("api"), [[], ["Down"]]);
});
