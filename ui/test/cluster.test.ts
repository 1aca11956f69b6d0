import assert from "node:assert/strict";
import { test } from "node:test";
import { RequestError } from "../src/api/client";
import type { Cluster, Node, PartitionState } from "../src/cluster/api";
import { healthBanner } from "../src/cluster/health";
import { memoryOf, withGossip } from "../src/cluster/memory";
import { nodeNames, withNodeNames } from "../src/cluster/names";
import { allWell, problems } from "../src/cluster/problems";
import { sorted, type ActiveQuery } from "../src/cluster/queries";

const NODE: Node = {
  id: "0f08feab2f21d1c4", state: "active", zone: "", peer: "a:9095", http: "a:9090", alive: true, silence_ms: 0,
  leaders: 1, replicas: 1, coming: 0, clock_ahead_ms: null,
};
const NO_LEADER = { metadata: { leader: null, voters: [] } };

function status(nodes: Partial<Node>[], states: PartitionState[] = ["ok"], overrides: Partial<Cluster> = {}): Cluster {
  return {
    cluster: { id: "1" }, revision: 1, metadata: { leader: NODE.id, voters: [NODE.id] }, nodes_removed: 0, drains: [], left: { replicas: 0, leaders: 0 },
    nodes: nodes.map((node) => ({ ...NODE, ...node })),
    partitions: states.map((state, partition) => ({ partition, state, replicas: [], leader: null, move: null })),
    ...overrides,
  };
}

const line = ({ kind, text }: { kind: string; text: string }) => `${kind}: ${text}`;

test("a healthy cluster has no banner, even while it rebalances", () => {
  assert.equal(healthBanner(status([{}])), undefined);
  assert.equal(healthBanner(status([{ state: "draining", disk_error: null, object_store_error: null }], ["ok"], { left: { replicas: 3, leaders: 1 } })), undefined);
  assert.deepEqual(problems(status([{}])), []);
});

test("the banner names each problem, and the cluster page lists it too", () => {
  const cases: [Cluster, string][] = [
    [status([{}], ["lost", "ok"]), "error: 1 partition has permanently lost its quorum."],
    [status([{}], ["no_leader", "no_leader"]), "error: 2 partitions have no quorum and cannot accept writes."],
    [status([{}], ["ok"], NO_LEADER), "error: The metadata group has no quorum."],
    [status([{}, { disk_error: "no space left" }]), "error: 1 node has a full or unwritable disk."],
    [status([{ problems: { overload: ["sheds queries"] } }]), "warning: 1 node is overloaded."],
    [status([{ problems: { scrapes: ["fails the scrapes of 1 target"] } }]), "warning: 1 node causes failed scrapes."],
    [status([{ problems: { senders: ["is near its limit of 9 connections"] } }]), "warning: 1 node is too small for its senders."],
    [status([{}], ["ok"], { retention_problems: ["The retention changes."] }), "warning: The retention changes."],
    [status([{ alive: false }, { alive: false }, {}]), "warning: 2 nodes are down."],
    [status([{ unresponsive: true }]), "warning: 1 node does not report its status."],
    [status([{ disk_slow: true, disk_latency_ms: 900 }]), "warning: 1 node has a slow disk."],
    [status([{ network_slow: true }]), "warning: 1 node has a slow or lossy network."],
    [status([{ replicas_damaged: 1 }]), "warning: 1 node has damaged replicas."],
    [status([{ replicas_stalled: 3 }]), "warning: 1 node has replicas that make no progress."],
    [status([{ replicas_catching_up: 3 }]), "warning: 1 node is catching up."],
    [status([{ object_store_error: "timeout" }]), "warning: 1 node cannot reach the object store."],
    [status([{ certificate_error: "it has expired" }]), "warning: 1 node has unusable certificate files."],
    [status([{}], ["degraded"]), "warning: 1 partition is degraded."],
    [status([], [], { ...NO_LEADER, cluster: null }), "warning: The cluster has not been bootstrapped yet."],
  ];
  for (const [cluster, expected] of cases) {
    const banner = healthBanner(cluster);
    assert.equal(banner && line(banner), expected);
    assert.equal(problems(cluster).map(line)[0], expected);
  }
});

test("the most severe problem comes first and sets the banner's kind", () => {
  assert.deepEqual(healthBanner(status([{ alive: false }, { disk_error: "no space left" }], ["degraded"])), {
    kind: "error", text: "1 node has a full or unwritable disk. 1 node is down. 1 partition is degraded.",
  });
});

test("a forbidden request shows no banner, but any other failure does", () => {
  for (const code of [401, 403]) assert.equal(healthBanner(new RequestError("denied", code)), undefined);
  for (const error of [new RequestError("unavailable", 503), new Error("unreachable")]) assert.match(healthBanner(error)?.text ?? "", /cannot be loaded/);
});

test("the cluster page shows details for each node, errors first", () => {
  const down = { alive: false, silence_ms: 42_000, clock_ahead_ms: -6000 };
  const failing = { id: "77aa00112233bbcc", peer: "b:9095", http: "b:9090", disk_error: "no space left", object_store_error: "timeout" };
  assert.deepEqual(problems(status([down, failing], ["degraded"], NO_LEADER)).map(line), [
    "error: The metadata group has no quorum. 1 node is down. 1 partition is degraded. Members, configuration and silences cannot be changed. \n"
      + "Node a is not responding. Restart it. \nIf too many disks are lost for a quorum, stop all nodes and run this on one of them: pharos cluster recover",
    "error: 1 node has a full or unwritable disk.",
    "error: Disk error on node b: no space left",
    "warning: 1 node cannot reach the object store.",
    "warning: Object store error on node b: timeout",
    "warning: The clock of node a is 6 s behind. The node uses the time of the other nodes until you correct it.",
  ]);
});

test("the advice for a lost disk depends on the quorums that are left", () => {
  const advice = (state: PartitionState) => {
    const partitions = [{ partition: 0, state, replicas: [{ node: NODE.id, lag: null }], leader: null, move: null }];
    return problems(status([{ alive: false, silence_ms: 42_000 }], [], { partitions })).map(line).join("\n");
  };
  assert.match(advice("degraded"), /start an empty node at the same address/);
  assert.match(advice("no_leader"), /remove --force 0f08feab, and then pharos cluster restart-partitions/);
  assert.match(advice("lost"), /Restart the lost partitions: pharos cluster restart-partitions/);
});

test("a cluster that is still adding replicas is not reported as having all of them", () => {
  const message = (replicas: number) => allWell(status([{}], ["ok"], { left: { replicas, leaders: 1 } }));
  assert.match(message(0), /all of their replicas/);
  assert.match(message(14), /still being added/);
});

test("a node has the shortest name that tells it from the others", () => {
  const names = (...addresses: string[]) => {
    const nodes = addresses.map((http, at) => ({ id: `${at}f08feab2f21d1c4`, http, peer: "" }));
    return nodes.map(({ id }) => nodeNames(nodes)(id));
  };
  assert.deepEqual(names("pharos-0.pharos.svc:9090", "10.0.0.1:9090", "[::1]:9090"), ["pharos-0", "10.0.0.1", "[::1]"]);
  assert.deepEqual(names("db.eu:9090", "db.us:9090", "a:1", "a:2"), ["db.eu", "db.us", "a:1", "a:2"]);
  assert.deepEqual(names("", "a:1", "a:1"), ["0f08feab", "1f08feab", "2f08feab"]);
  assert.equal(nodeNames([{ ...NODE, http: "", peer: "", host: "db.eu" }])(NODE.id), "db");
});

test("a message names the known nodes, and keeps other IDs", () => {
  assert.equal(withNodeNames(`node ${NODE.id} of cluster 77aa00112233bbcc`, [NODE]), "node a of cluster 77aa00112233bbcc");
});

test("the memory of a node is unknown without its metrics", () => {
  const sample = (name: string, value: number, labels = {}) => ({ name, labels, value });
  const samples = [
    sample("process_resident_memory_bytes", 30), sample("pharos_memory_limit_bytes", 100), sample("pharos_memory_head_bytes", 10),
    sample("pharos_memory_budget_bytes", 40, { use: "heads" }), sample("pharos_memory_budget_bytes", 25, { use: "queries" }),
  ];
  assert.deepEqual([memoryOf(samples), memoryOf([])], [{ residentBytes: 30, limitBytes: 100, headShare: 0.25 }, undefined]);
});

test("the memory of a node that is not scraped comes from gossip", () => {
  const load = { cpu: 0, samples: 0, series: 0, memory: { resident_bytes: 20, limit_bytes: 90 } };
  assert.deepEqual(withGossip({ ...NODE, gossip: { heard_ms: 0, load } }, undefined), { residentBytes: 20, limitBytes: 90 });
  assert.equal(withGossip(NODE, undefined), undefined);
});

test("slow queries are sorted by their end, duration or samples", () => {
  const all = [{ id: "a", ended: 3, duration: "9.5s" }, { id: "b", ended: 1, duration: "10s", samples: 0 }, { id: "c", ended: 2, duration: "1s", samples: 7 }] as ActiveQuery[];
  assert.deepEqual((["newest", "duration", "samples"] as const).map((order) => sorted(all, order).map(({ id }) => id).join("")), ["acb", "bac", "cba"]);
});
