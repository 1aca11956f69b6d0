import assert from "node:assert/strict";
import { test } from "node:test";
import { basic } from "../src/access/credentials";
import { initialTenant, obstacle, parseTenants, type Identity, type Need } from "../src/access/grants";
import { byUrgency, type Usage } from "../src/tenants/usage";

const reader = (...tenants: string[]): Identity => ({ name: "r", grants: tenants.map((tenant) => ({ role: "read", tenant })) });
const OPERATOR: Identity = { name: "o", grants: [{ role: "operator", tenant: "*" }] };
const NEEDS: Need[] = ["series", "tenant", "alerting", "tenant or cluster", "cluster"];

test("a remembered tenant is used only if the identity may read it", () => {
  assert.deepEqual(["", "b", "a|b", "a|c"].map((tenant) => initialTenant(reader("a", "b"), tenant)), ["a", "b", "a|b", "a"]);
  assert.deepEqual([reader("*"), reader("a", "anonymous"), OPERATOR, null].map((identity) => initialTenant(identity, "c")), ["c", "anonymous", "", "c"]);
  assert.equal(initialTenant(reader("*"), ""), "anonymous");
});

test("a pattern covers the tenants that it matches, but not anonymous", () => {
  const identity: Identity = { name: "r", grants: [{ role: "read", tenant: "a*s", pattern: true }] };
  assert.deepEqual(["apps", "as|apps", "a", "anonymous", ""].map((tenant) => initialTenant(identity, tenant)), ["apps", "as|apps", "", "", ""]);
  assert.equal(initialTenant(reader("a*s"), "apps"), "a*s");
});

test("a page is available only if the node would serve its requests", () => {
  const check = (identity: Identity | null, tenant: string, mimirApi = true) => NEEDS.map((need) => obstacle({ identity, tenant, mimirApi }, need) ?? "ok").join();
  assert.equal(check(null, "a", false), "ok,ok,ok,ok,ok");
  assert.equal(check(null, "a|b"), "ok,several tenants,several tenants,ok,ok");
  assert.equal(check(OPERATOR, ""), "read,read,read,ok,ok");
  assert.equal(check(reader("a"), "a"), "ok,ok,ok,ok,operator");
  assert.equal(check(reader("a"), "a", false), "ok,ok,no alerting,ok,operator");
  assert.equal(check({ name: "r", grants: [{ role: "read", tenant: "a", restricted: true }] }, "a"), "ok,restricted,restricted,restricted,operator");
});

test("tenant IDs are those that Mimir accepts", () => {
  assert.equal(parseTenants(" team.a | b(1)!|team.a|"), "team.a|b(1)!");
  for (const text of ["a/b", "a b", "..", "東京", "a".repeat(151)]) assert.throws(() => parseTenants(text), /is not a tenant ID/);
});

test("a password is sent as UTF-8", () => {
  assert.equal(basic("zoë", "€:1"), `Basic ${Buffer.from("zoë:€:1").toString("base64")}`);
});

test("tenants near a limit come before the largest ones", () => {
  const usage = (tenant: string, given: Partial<Usage>): Usage => ({
    tenant, state: "active", series: 1, seriesLimit: 0, largestMetric: "", largestMetricSeries: 0, seriesPerMetricLimit: 0,
    ingestionRate: 9, ingestionRateLimit: 0, ruleGroups: 0, ruleGroupsLimit: 0, ...given,
  });
  const all = [usage("half", { seriesLimit: 2 }), usage("large", { series: 1000 }), usage("near", { ingestionRateLimit: 10 }), usage("full", { seriesLimit: 1 })];
  assert.deepEqual(byUrgency(all).map(({ tenant }) => tenant), ["full", "near", "large", "half"]);
});
