//! Tests that a deleted tenant is gone for good: through a crash, a restore, a recovery and the reuse of its name.

use std::fs;

use serde_json::{Value, json};

use super::Cluster;
use super::series_limits::write;
use super::shipping::wait_shipped;
use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, binary, eventually, eventually_some, now_ms, send};
use crate::mimir::{MIMIR_API, RULES, Tenant, alerting_group, set_limits};
use crate::restore::Store;

const MINUTE_MS: i64 = 60_000;
const ALERTMANAGER: &str = "{route: {receiver: r}, receivers: [name: r]}";

/// The delete delay is the least time that a deletion takes, and must exceed the query timeout.
fn flags(more: &[String]) -> Vec<String> {
    let timing = "--storage.seal-interval=1m --object-store.ship-interval=1s --query.timeout=2s \
                  --object-store.delete-delay=3s";
    timing.split(' ').chain([MIMIR_API]).map(str::to_owned).chain(more.iter().cloned()).collect()
}

fn request(node: &Node, tenant: &str, line: &str) -> (u16, String) {
    send(&format!("{line} HTTP/1.1"), &node.address, &[("x-scope-orgid", tenant)], b"").unwrap()
}

fn get(node: &Node, tenant: &str, path: &str) -> Value {
    eventually_some(path, || {
        let (status, body) = request(node, tenant, &format!("GET {path}"));
        assert!(matches!(status, 200 | 503), "{path}: {status} {body}");
        (status == 200).then(|| serde_json::from_str(&body).unwrap())
    })
}

fn metrics(node: &Node, tenant: &str) -> Value {
    get(node, tenant, "/api/v1/label/__name__/values")["data"].take()
}

fn wait_deleted(node: &Node, tenant: &str) {
    eventually("the tenant is deleted", || get(node, tenant, "/compactor/delete_tenant_status")["state"] == "deleted");
}

fn store_samples(node: &Node, tenant: &str, metric: &str, series: u32, ts: i64) {
    eventually("the samples are stored", || {
        let (status, body) = write(node, tenant, metric, 0..series, series, ts);
        assert!(matches!(status, 204 | 503), "{status} {body}");
        status == 204
    });
}

/// Gives each series of `m` one sample in a data file, at `start_ms`, and one in the head.
fn fill(node: &Node, store: &Store, tenant: &str, series: u32, start_ms: i64) {
    store_samples(node, tenant, "m", series, start_ms);
    store_samples(node, tenant, "m", series, start_ms + 70 * MINUTE_MS);
    eventually("the first samples are sealed", || {
        let files = store.files().into_iter().filter(|file| file["tenant"] == tenant && file["resolution_ms"] == 0);
        files.filter_map(|file| file["series"].as_u64()).sum::<u64>() >= u64::from(series)
    });
}

/// Counts the series of `m` at the two times of [`fill`], with a range query that the results cache keeps.
fn counts(node: &Node, tenant: &str, start_ms: i64) -> Vec<String> {
    let start = start_ms / 1000;
    let found =
        get(node, tenant, &format!("/api/v1/query_range?query=count(m)&start={start}&end={}&step=600", start + 4800));
    let points = found["data"]["result"][0]["values"].as_array().into_iter().flatten();
    points.map(|point| point[1].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_deletion_survives_the_death_of_its_leader_and_leaves_nothing_to_the_next_owner_of_the_name() {
    let own = tempfile::tempdir().unwrap();
    let store = Store::in_folder(own.path());
    let start_ms = aligned_past_ms(6);
    let mut cluster = Cluster::with(own, 3, NO_SCRAPES, |_| flags(&[]));
    set_limits(&cluster.nodes, "  out_of_order_time_window: 1d\n");
    let first = &cluster.nodes[0];
    let a = Tenant(&cluster.nodes[0], "a");
    fill(first, &store, "a", 8, start_ms);
    fill(first, &store, "ab", 5, start_ms);
    store_samples(first, "a", "late", 8, start_ms);
    assert_eq!(
        (a.set_alertmanager(ALERTMANAGER).0, a.set_group("n", &alerting_group("Old", "vector(1)")).0),
        (201, 202)
    );
    assert_eq!((a.silence("Old").0, a.post_alert("OldPosted").0), (200, 200));
    eventually("the alert fires", || metrics(first, "a")[0] == "ALERTS");
    cluster.nodes.iter().for_each(|node| assert_eq!(counts(node, "a", start_ms), ["8", "8"]));
    assert_eq!(request(first, "", "POST /compactor/delete_tenant").0, 400);

    // A file in place of the markers' folder holds the deletion up.
    let obstacle = store.path.join("deleted-tenants-v1");
    fs::write(&obstacle, "").unwrap();
    let (status, body) = request(first, "a", "POST /compactor/delete_tenant");
    assert!(status == 503 && body.contains("the deletion has begun"), "{body}");
    assert_eq!(
        (write(first, "a", "m", 0..1, 1, now_ms()).0, request(first, "ab|a", "GET /api/v1/labels").0),
        (403, 403)
    );
    assert_eq!(first.data("/api/v1/status/tenants")[0]["state"], "deleting");
    let is_working = |node: &Node| node.logged().contains("cannot finish deleting a tenant");
    let leader = eventually_some("a node works on the deletion", || cluster.nodes.iter().position(is_working));
    cluster.nodes[leader].kill();
    fs::remove_file(obstacle).unwrap();

    let survivor = &cluster.nodes[(leader + 1) % 3];
    wait_deleted(survivor, "a");
    assert!(!store.path.join("v1/a").exists());
    assert_eq!((metrics(survivor, "a"), counts(survivor, "a", start_ms).len()), (json!([]), 0));
    fill(survivor, &store, "a", 3, start_ms);
    assert_eq!(Tenant(survivor, "a").set_alertmanager(ALERTMANAGER).0, 201);

    cluster.nodes[leader].relaunch();
    cluster.wait_ready(&cluster.nodes[leader]);
    for node in &cluster.nodes {
        assert_eq!([counts(node, "a", start_ms), counts(node, "ab", start_ms)], [["3", "3"], ["5", "5"]]);
        assert_eq!(metrics(node, "a"), json!(["m"]));
        assert!(!Tenant(node, "a").get(RULES).contains("Old"));
        for list in ["alerts", "silences"] {
            assert_eq!(get(node, "a", &format!("/mimir/alertmanager/api/v2/{list}")), json!([]));
        }
    }
}

#[test]
fn a_restore_finishes_a_deletion_and_keeps_a_tenant_that_reused_a_name() {
    let own = tempfile::tempdir().unwrap();
    let store = Store::in_folder(own.path());
    let start_ms = aligned_past_ms(6);
    let old = Cluster::with(own, 1, NO_SCRAPES, |_| flags(&[]));
    set_limits(&old.nodes, "  ingestion_tenant_shard_size: 2\n");
    let node = &old.nodes[0];
    fill(node, &store, "reused", 8, start_ms);
    fill(node, &store, "doomed", 8, start_ms);
    assert_eq!(Tenant(node, "doomed").set_group("n", &alerting_group("Old", "vector(1)")).0, 202);

    let run =
        |arguments: &[&str]| binary().arg("tenant").args(arguments).args(["--url", &node.address]).output().unwrap();
    assert!(!run(&["delete", "reused"]).status.success(), "it needs a confirmation");
    let deleted = run(&["delete", "reused", "--yes"]);
    assert!(deleted.status.success(), "{deleted:?}");
    let listed = run(&["list"]);
    assert!(text(&listed.stdout).contains("doomed") && !text(&listed.stdout).contains("reused"), "{listed:?}");
    fill(node, &store, "reused", 3, start_ms);
    wait_shipped(node, now_ms());
    store.wait_for_state("Old");

    assert_eq!(request(node, "doomed", "POST /compactor/delete_tenant").0, 200);
    let Cluster { own, nodes, .. } = old;
    drop(nodes);
    fs::remove_dir_all(own.path().join("0")).unwrap();
    let restoring = flags(&store.documented_flags("Restore from the object store"));
    let new = Cluster::launch(own, 1, NO_SCRAPES, |_| restoring.clone());
    let node = &new.nodes[0];
    assert_eq!(counts(node, "reused", start_ms), ["3", "3"]);
    wait_deleted(node, "doomed");
    assert_eq!(metrics(node, "doomed"), json!([]));
    assert!(!Tenant(node, "doomed").get(RULES).contains("Old") && !store.path.join("v1/doomed").exists());
}

#[test]
fn a_recovery_from_a_node_that_missed_a_deletion_does_not_revive_the_tenant() {
    let own = tempfile::tempdir().unwrap();
    let store = Store::in_folder(own.path());
    let start_ms = aligned_past_ms(6);
    let mut cluster = Cluster::with(own, 3, NO_SCRAPES, |_| flags(&[]));
    fill(&cluster.nodes[2], &store, "a", 8, start_ms);
    assert_eq!(counts(&cluster.nodes[2], "a", start_ms), ["8", "8"]);
    cluster.nodes[2].terminate();

    let node = &cluster.nodes[0];
    eventually("the deletion begins", || request(node, "a", "POST /compactor/delete_tenant").0 == 200);
    wait_deleted(node, "a");
    fill(node, &store, "a", 1, start_ms);
    wait_shipped(node, now_ms());
    cluster.nodes[..2].iter_mut().for_each(Node::kill);

    let path = format!("--storage.path={}", cluster.nodes[2].folder.join("data").display());
    let url = format!("--object-store=file://{}", store.path.display());
    let recovered = binary().args(["cluster", "recover", "--yes", &path, &url]).output().unwrap();
    assert!(recovered.status.success(), "{recovered:?}");
    cluster.nodes[2].restart();
    assert_eq!(counts(&cluster.nodes[2], "a", start_ms), ["1", "1"]);
    wait_deleted(&cluster.nodes[2], "a");
    assert_eq!(counts(&cluster.nodes[2], "a", start_ms), ["1", "1"]);
}
