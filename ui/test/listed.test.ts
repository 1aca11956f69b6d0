import assert from "node:assert/strict";
import { test } from "node:test";
import type { AlertGroup, Integration, Received } from "../src/alerts/alertmanager";
import type { AlertState, Group, Rule } from "../src/alerts/api";
import { failingReceivers, routingOf } from "../src/alerts/delivery";
import { listAlerts } from "../src/alerts/listed";
import { firingBadge, overviewOf } from "../src/alerts/overview";
import type { Labels } from "../src/lib/series";

const AT = "2030-01-01T00:00:00Z";
const EVALUATED = { evaluationTime: 0, lastEvaluation: AT };

const rule = (state: AlertState, labels: Labels): Rule =>
  ({ ...EVALUATED, type: "alerting", name: labels.alertname ?? "", query: "up", health: "ok", state, alerts: [{ labels, state, activeAt: AT, value: "1" }] });
const groupOf = (...rules: Rule[]): Group[] => [{ ...EVALUATED, name: "g", file: "f", interval: 1, rules }];
const received = (labels: Labels, silencedBy: string[] = []): Received =>
  ({ labels, annotations: {}, startsAt: AT, receivers: [{ name: "pager" }], status: { silencedBy, inhibitedBy: [] } });
const integration = (given: Partial<Integration>): Integration => ({ receiver: "pager", integration: "webhook[0]", told: [], ...given });
const alertGroup = (labels: Labels, receivers: Integration[], quietBy: string[] = []): AlertGroup => ({ key: "", labels, quietBy, receivers, muted: [] });

test("each alert is listed once, by state and severity, whether a rule or a client sent it", () => {
  const groups = groupOf(
    rule("pending", { alertname: "Soon", severity: "critical" }), rule("firing", { alertname: "Watchdog", severity: "none" }),
    rule("firing", { alertname: "Down", severity: "critical" }), rule("firing", { alertname: "Known", severity: "critical" }),
  );
  const alerts = [received({ alertname: "Down", severity: "critical", cluster: "eu" }), received({ alertname: "Posted" }), received({ alertname: "Known", severity: "critical" }, ["1"])];
  assert.deepEqual(listAlerts(groups, { alerts, groups: [] }).map(({ labels, state, source }) => `${labels.alertname} ${state}${source ? "" : " posted"}`),
    ["Down firing", "Posted firing posted", "Watchdog firing", "Soon pending", "Known muted"]);
});

test("a silence of one alert does not mute another that has fewer labels", () => {
  const [few, more] = [{ alertname: "Down" }, { alertname: "Down", job: "a" }];
  const listed = listAlerts(groupOf(rule("firing", few), rule("firing", more)), { alerts: [received(more, ["1"]), received(few)], groups: [] });
  assert.deepEqual(listed.map(({ source, state }) => [source?.alert.labels, state]), [[few, "firing"], [more, "muted"]]);
});

test("an alert is delivered only to the integrations that were told of it", () => {
  const [old, recent] = [{ alertname: "Down", job: "a" }, { alertname: "Down", job: "b" }];
  const told = [{ labels: { job: "a", alertname: "Down" }, startsAt: AT }];
  const others = [{ labels: recent, startsAt: AT }];
  const groups = [
    alertGroup({ alertname: "Down" }, [integration({ told, waiting: others }), integration({ told, failed: others, integration: "email[0]", lastError: "refused" })]),
    alertGroup({ alertname: "Other" }, [integration({ lastError: "timeout" })]),
    alertGroup({}, [integration({ receiver: "chat" })]),
  ];
  const states = (labels: Labels) => routingOf(groups)(received(labels)).deliveries.map(({ state }) => state);
  assert.deepEqual([states(old), states(recent)], [["sent", "sent"], ["not yet sent", "failed"]]);
  assert.deepEqual(failingReceivers(groups).map(({ receiver }) => receiver), ["pager"]);
});

test("a time interval mutes an alert only if it mutes all of its groups", () => {
  const alerts = [{ ...received({ alertname: "Down" }), receivers: [{ name: "pager" }, { name: "chat" }] }];
  const group = (receiver: string, quietBy: string[]) => alertGroup({}, [integration({ receiver, waiting: alerts })], quietBy);
  const state = (ofChat: string[]) => listAlerts([], { alerts, groups: [group("pager", ["night"]), group("chat", ofChat)] })[0]?.state;
  assert.deepEqual([state(["night"]), state([])], ["muted", "firing"]);
});

test("the count of firing alerts is never zero or exact while a source fails", () => {
  const loaded = <T>(data: T) => ({ data, error: undefined });
  const failed = { data: undefined, error: "no quorum" };
  const holding = (...alerts: Received[]) => loaded({ isConfigured: true, alerts, groups: [] });
  const down = groupOf(rule("firing", { alertname: "Down" }));
  assert.equal(firingBadge(overviewOf(loaded([]), holding())), "");
  assert.equal(firingBadge(overviewOf(loaded(down), holding())), "1");
  assert.equal(firingBadge(overviewOf(failed, holding(received({ alertname: "Down" })))), "≥ 1");
  assert.equal(firingBadge(overviewOf(failed, holding())), "?");
  assert.equal(firingBadge(overviewOf(loaded(down), failed)), "≥ 1");
  assert.equal(firingBadge(overviewOf({ ...failed, data: down }, failed)), "?");
});

test("the last alerts of the rules stay listed only if nothing newer is known", () => {
  const stale = { data: groupOf(rule("firing", { alertname: "Down" })), error: "no quorum" };
  const listed = (isConfigured: boolean) => overviewOf(stale, { data: { isConfigured, alerts: [], groups: [] }, error: undefined }).alerts.length;
  assert.deepEqual([listed(true), listed(false)], [0, 1]);
});
