//! Tests of `ingestion_tenant_shard_size`.

use std::collections::BTreeSet;
use std::fs;

use pharos_test_server::{TestServer, metrics};
use serde_json::{Value, json};

use super::shipping::wait_shipped;
use super::{Cluster, PARTITIONS, put};
use crate::harness::{
    NO_SCRAPES, Node, WRITE_HEADERS, aligned_past_ms, binary, eventually, eventually_some, now_ms, send, write_request,
};
use crate::restore::{Store, push};

const LIMITS: &str = "default: {ingestion_tenant_shard_size: 1}\ntenants: {pair: {ingestion_tenant_shard_size: 2}}";
const TARGETS: usize = 8;

fn flags() -> Vec<String> {
    ["--storage.seal-interval=1m", "--object-store.ship-interval=1s"].map(str::to_owned).to_vec()
}

fn set_limits(nodes: &[Node]) {
    push(&nodes[0], "limits.yml", LIMITS);
    for node in nodes {
        node.wait_for_log("using the limits");
    }
}

/// Writes one series for each target, and retries as a sender would.
fn write(node: &Node, tenant: &str, metric: &str, ts: i64) {
    let names: Vec<_> = (0..TARGETS).map(|at| format!("i{at}")).collect();
    let sample = [(ts, 1.0)];
    let labels: Vec<_> =
        names.iter().map(|it| [("__name__", metric), ("instance", it.as_str()), ("job", "j")]).collect();
    let body = write_request(&labels.iter().map(|labels| (&labels[..], &sample[..])).collect::<Vec<_>>());
    let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
    eventually("the samples are accepted", || {
        let (status, text) = node.post("/api/v1/write", &headers, &body);
        assert!(status == 204 || status >= 500, "{status} {text}");
        status == 204
    });
}

fn get(node: &Node, tenant: &str, path: &str, form: &[(&str, &str)]) -> Value {
    let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let line = format!("GET /api/v1/{path}?{form} HTTP/1.1");
    let query = || send(&line, &node.address, &[("x-scope-orgid", tenant)], b"").filter(|(status, _)| *status == 200);
    serde_json::from_str(&eventually_some(&line, query).1).unwrap()
}

fn partitions(node: &Node, tenant: &str) -> Vec<u64> {
    // The lookup brings the node's metadata up to date.
    get(node, tenant, "labels", &[]);
    serde_json::from_value(get(node, tenant, "user_limits", &[])["partitions"].take()).unwrap()
}

/// Asserts that queries and lookups find each series once, whether or not they name its target.
#[track_caller]
fn assert_complete(node: &Node, tenant: &str, metric: &str, ts: i64) {
    let time = (ts / 1000 + 1).to_string();
    let of_targets = (0..TARGETS).map(|at| (format!("{metric}{{job='j',instance='i{at}'}}"), 1));
    for (selector, count) in of_targets.chain([(metric.to_owned(), TARGETS)]) {
        let found = get(node, tenant, "query", &[("query", &format!("count({selector})")), ("time", &time)]);
        assert_eq!(found["data"]["result"][0]["value"][1], count.to_string(), "{tenant} {selector}");
        let series = get(node, tenant, "series", &[("match[]", &selector)]);
        assert_eq!(series["data"].as_array().unwrap().len(), count, "{tenant} {selector}");
    }
}

/// Returns the partition of each data file of a tenant, once the files hold all of its targets.
fn sealed(store: &Store, tenant: &str) -> Vec<u64> {
    eventually_some("the block is sealed", || {
        let mut files = store.files();
        files.retain(|file| file["tenant"] == tenant && file["resolution_ms"] == 0);
        let numbers = |name: &str| files.iter().map(|file| file[name].as_u64().unwrap()).collect::<Vec<_>>();
        (numbers("series").iter().sum::<u64>() == TARGETS as u64).then(|| numbers("partition"))
    })
}

#[test]
fn tenants_keep_their_partitions_through_a_kill_a_restart_and_a_restore() {
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| flags());
    let store = Store::in_folder(cluster.own.path());
    let first_ms = aligned_past_ms(6);
    let tenants = ["old", "a", "b", "pair"];
    let later_ms = first_ms + 70 * 60_000;
    write(&cluster.nodes[0], "old", "sealed", first_ms);
    set_limits(&cluster.nodes);
    std::thread::scope(|scope| {
        for node in &cluster.nodes {
            scope.spawn(move || tenants[1..].iter().for_each(|tenant| write(node, tenant, "sealed", first_ms)));
        }
    });
    let layouts = tenants.map(|tenant| partitions(&cluster.nodes[0], tenant));
    assert_eq!(layouts, [vec![0, 1, 2, 3], vec![0], vec![1], vec![2, 3]]);

    let wider = b"default: {ingestion_tenant_shard_size: 3}";
    assert_eq!(put(&cluster.nodes[1], "/api/v1/config/documents/limits.yml?expected=1", wider).0, 200);
    cluster.nodes[0].kill();
    tenants.iter().for_each(|tenant| write(&cluster.nodes[1], tenant, "head", later_ms));
    assert_eq!([sealed(&store, "a"), sealed(&store, "b")], layouts[1..3]);
    cluster.nodes[0].restart();
    tenants.iter().for_each(|tenant| assert_complete(&cluster.nodes[0], tenant, "head", later_ms));

    let backups = || fs::read_dir(store.path.join("state")).unwrap().map(|entry| entry.unwrap().path());
    store.wait_for_state("\"pair\":[");
    write(&cluster.nodes[0], "unsaved", "head", later_ms);
    assert_eq!(partitions(&cluster.nodes[0], "unsaved").len(), 3);
    wait_shipped(&cluster.nodes[0], now_ms());
    let Cluster { own, nodes, .. } = cluster;
    drop(nodes);
    (0..3).for_each(|at| fs::remove_dir_all(own.path().join(at.to_string())).unwrap());
    // The last registration is lost, as if the cluster had failed before its next backup.
    let newest = backups().filter(|path| fs::read_to_string(path).is_ok_and(|text| text.contains("unsaved")));
    let receipts = ["state/receipt.json", "v1/@receipt.json"].map(|key| store.path.join(key));
    newest.chain(receipts).for_each(|path| fs::remove_file(path).unwrap());
    fs::remove_dir_all(store.path.join("state/receipts/store")).unwrap();

    let restoring = [flags(), store.documented_flags("Restore from the object store")].concat();
    let restored = Cluster::launch(own, 3, NO_SCRAPES, |_| restoring.clone());
    assert_complete(&restored.nodes[0], "unsaved", "head", later_ms);
    for tenant in tenants.into_iter().chain(["unsaved"]) {
        write(&restored.nodes[1], tenant, "head", later_ms + 1);
        assert_complete(&restored.nodes[2], tenant, "head", later_ms);
    }
    tenants.iter().for_each(|tenant| assert_complete(&restored.nodes[0], tenant, "sealed", first_ms));
    assert_eq!(tenants.map(|tenant| partitions(&restored.nodes[0], tenant)), layouts);
}

#[test]
fn a_survivor_that_missed_the_registry_recovers_it() {
    let mut cluster = Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| flags());
    assert_eq!(cluster.nodes[2].terminate(), 0);
    set_limits(&cluster.nodes[..2]);
    let ts = now_ms();
    write(&cluster.nodes[0], "pair", "m", ts);
    wait_shipped(&cluster.nodes[0], now_ms());
    cluster.nodes[..2].iter_mut().for_each(Node::kill);
    let path = format!("--storage.path={}", cluster.nodes[2].folder.join("data").display());
    let store = format!("--object-store=file://{}", cluster.own.path().join("objects").display());
    let output = binary().args(["cluster", "recover", &path, &store, "--yes"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.nodes[2].restart();
    write(&cluster.nodes[2], "pair", "m", ts + 1);
    assert_complete(&cluster.nodes[2], "pair", "m", ts);
    assert_eq!(partitions(&cluster.nodes[2], "pair"), [0, 1]);
}

/// With four nodes, each lacks a partition, and reads it through a worker.
#[test]
fn a_node_that_was_paused_while_tenants_registered_reads_and_writes_their_partitions() {
    let cluster = Cluster::of(4);
    let paused = &cluster.nodes[3];
    let ts = now_ms();
    let tenants = ["a", "b", "c", "d"];
    set_limits(&cluster.nodes);
    paused.signal("STOP");
    // The lookup waits for the elections, which the census would otherwise have to outlast.
    get(&cluster.nodes[0], "a", "labels", &[]);
    tenants.iter().for_each(|tenant| write(&cluster.nodes[0], tenant, "m", ts));
    std::thread::scope(|scope| {
        for tenant in tenants {
            scope.spawn(move || assert_complete(paused, tenant, "m", ts));
            scope.spawn(move || write(paused, tenant, "m", ts));
        }
        paused.signal("CONT");
    });
    let series = |tenant| get(paused, tenant, "status/tsdb", &[])["data"]["headStats"]["numSeries"].take();
    assert!(tenants.into_iter().all(|tenant| series(tenant) == TARGETS));
    let used: BTreeSet<_> = tenants.iter().flat_map(|tenant| partitions(&cluster.nodes[0], tenant)).collect();
    assert_eq!(used.len(), PARTITIONS);
}

#[test]
fn imports_scrapes_rules_and_deletions_follow_the_layout() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let exporter = runtime.block_on(TestServer::start(|_| metrics("scraped 1\n".to_owned())));
    let node = Node::start(NO_SCRAPES, &["--web.enable-lifecycle", "--web.enable-admin-api", crate::import::CENTURY]);
    set_limits(std::slice::from_ref(&node));
    let imported = crate::import::import(crate::import::blocks(4).path(), &node, &[]);
    assert!(imported.status.success(), "{imported:?}");
    assert_eq!((crate::import::counts(&node).len(), partitions(&node, "anonymous")), (4, vec![0]));

    let rules = "groups: [{name: g, interval: 1s, rules: [{record: recorded, expr: scraped}]}]";
    fs::write(node.folder.join("my.rules"), rules).unwrap();
    let target = |at| json!({"targets": [exporter.address], "labels": {"instance": format!("i{at}")}});
    let targets: Vec<_> = (0..TARGETS).map(target).collect();
    let job = json!({"job_name": "j", "scrape_interval": "1s", "static_configs": targets});
    node.reconfigure(&json!({"rule_files": ["my.rules"], "scrape_configs": [job]}).to_string());
    eventually("all targets are recorded", || node.number("count(recorded)", None) == Some(TARGETS as f64));

    write(&node, "anonymous", "deleted", now_ms());
    assert_eq!(node.post("/api/v1/admin/tsdb/delete_series?match%5B%5D=deleted", &[], b"").0, 204);
    assert_eq!(node.number("count(deleted)", None), None);
    let checked = binary().args(["store", "check"]).arg(node.folder.join("data/objects")).output().unwrap();
    assert!(checked.status.success(), "{checked:?}");
}

#[test]
fn a_deleted_tenant_gets_a_new_layout() {
    let node =
        Node::start(NO_SCRAPES, &["--web.enable-admin-api", "--query.timeout=2s", "--object-store.delete-delay=3s"]);
    let ts = now_ms();
    let header = [("x-scope-orgid", "a")];
    write(&node, "a", "m", ts);
    set_limits(std::slice::from_ref(&node));
    write(&node, "a", "m", ts + 1);
    assert!(partitions(&node, "a").len() > 1);
    assert_eq!(node.post("/compactor/delete_tenant", &header, b"").0, 200);
    let status = || send("GET /compactor/delete_tenant_status HTTP/1.1", &node.address, &header, b"").unwrap().1;
    eventually("the tenant is deleted", || status().contains("\"deleted\""));
    // The receiver still has handles of series in the former partitions.
    write(&node, "a", "m", ts + 2);
    assert_eq!(partitions(&node, "a"), [0]);
    assert_complete(&node, "a", "m", ts + 2);
}
