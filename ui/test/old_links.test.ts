import assert from "node:assert/strict";
import { test } from "node:test";
import { pageOfOldLink, searchOfOldLink } from "../src/shell/old_links";

test("links in Alertmanager notifications map to pages of the web UI", () => {
  assert.equal(pageOfOldLink("#/alerts?receiver=night"), "alerts?receiver=night");
  assert.equal(pageOfOldLink('#/silences/new?filter=%7Bjob%3D%22api%22%7D'), "silences?filter=%7Bjob%3D%22api%22%7D");
  assert.equal(pageOfOldLink("#/silences/1234"), "silences#1234");
  assert.equal(pageOfOldLink("#/status"), "status");
  assert.equal(pageOfOldLink("#page"), undefined);
});

test("links to Prometheus list pages keep their filters", () => {
  assert.equal(searchOfOldLink("targets", "?pool=node&health=down&health=unknown&search=db"), "?filter=db&job=node&failing=1");
  assert.equal(searchOfOldLink("targets", "?health=down&health=up&search="), "");
  assert.equal(searchOfOldLink("rules", "?health=err"), "?failing=1");
  assert.equal(searchOfOldLink("alerts", "?state=firing&state=inactive"), "?hide=pending");
  assert.equal(searchOfOldLink("service-discovery", "?pool=node&state=dropped"), "?filter=node&dropped=1");
  assert.equal(searchOfOldLink("query", "?g0.expr=a%20b"), "?g0.expr=a%20b");
});
