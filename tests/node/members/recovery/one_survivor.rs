//! `pharos cluster recover`.

use std::process::Command;

use serde_json::{Value, json};

use super::super::shipping::wait_shipped;
use super::super::{Cluster, PARTITIONS, put};
use super::{MINUTE_MS, SERIES, count, id, pharos, sealing_cluster, status, try_write, wait_sealed, write};
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, eventually, eventually_some, now_ms};
use crate::late_samples::metric;

const LIMITS: &str = "/api/v1/config/documents/limits.yml";
const RULES: &str = "groups: [{name: g, interval: 1s, rules: [{alert: Waiting, expr: vector(1), for: 1h}]}]";

fn recover(cluster: &Cluster, node: usize, flags: &[&str]) -> (bool, String) {
    let path = format!("--storage.path={}", cluster.nodes[node].folder.join("data").display());
    let store = format!("--object-store=file://{}", cluster.own.path().join("objects").display());
    pharos(&[&["cluster", "recover", &path, &store], flags].concat())
}

#[track_caller]
fn assert_refused((succeeded, printed): (bool, String), reason: &str) {
    assert!(!succeeded && printed.contains(reason), "{printed}");
}

#[track_caller]
fn assert_does_not_start(node: &mut Node, reason: &str) {
    node.relaunch();
    assert_ne!(node.wait(), 0);
    assert!(node.logged().contains(reason), "{}", node.logged());
}

/// Starts the nodes again with empty storage paths.
fn replace(cluster: &mut Cluster, nodes: &[usize]) {
    for &node in nodes {
        std::fs::remove_dir_all(cluster.nodes[node].folder.join("data")).unwrap();
        cluster.nodes[node].relaunch();
    }
    nodes.iter().for_each(|&node| cluster.wait_ready(&cluster.nodes[node]));
    let queried = &cluster.nodes[nodes[0]];
    cluster.wait_at_rest(queried, 3);
    eventually("the metadata has three voters", || {
        status(queried)["metadata"]["voters"].as_array().unwrap().len() == 3
    });
}

fn is_backed_up(cluster: &Cluster, document: &str) -> bool {
    let backups = std::fs::read_dir(cluster.own.path().join("objects/state")).into_iter().flatten().flatten();
    let finished = backups.map(|entry| entry.path()).filter(|path| path.extension().is_some_and(|it| it == "jsonl"));
    finished.filter_map(|path| std::fs::read_to_string(path).ok()).any(|backup| backup.contains(document))
}

fn alert_active_at(node: &Node) -> Value {
    eventually_some("the alert is pending", || {
        let mut response: Value = serde_json::from_str(&node.get("/api/v1/alerts").1).ok()?;
        response.pointer_mut("/data/alerts/0/activeAt").map(Value::take)
    })
}

#[test]
fn one_node_of_three_recovers_the_cluster_and_locks_out_the_others() {
    let own = tempfile::tempdir().unwrap();
    std::fs::write(own.path().join("my.rules"), RULES).unwrap();
    let file = own.path().join("alertmanager.yml");
    std::fs::write(&file, "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n").unwrap();
    let flag = format!("--alertmanager.config.file={}", file.display());
    let mut cluster = Cluster::with(own, 3, "rule_files: [../my.rules]\n", |_| vec![flag.clone()]);
    let silence = json!({
        "matchers": [{"name": "job", "value": "api", "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": "kept silence"
    });
    let headers = [("content-type", "application/json")];
    let silence = silence.to_string();
    eventually("it is silenced", || cluster.nodes[0].post("/api/v2/silences", &headers, silence.as_bytes()).0 == 200);
    assert_eq!(put(&cluster.nodes[0], &format!("{LIMITS}?expected=0"), b"default: {series_limit: 4321}").0, 200);
    let active_at = alert_active_at(&cluster.nodes[0]);
    eventually("the alert is stored", || {
        cluster.nodes[0].number("count(count_over_time(ALERTS[1m]) > 1)", None).is_some()
    });
    let ts = now_ms();
    write(&cluster.nodes[0], "before", ts);
    // The query waits until the survivor has everything that was acknowledged.
    assert_eq!(count(&cluster.nodes[2], "before", ts), SERIES);

    assert_refused(recover(&cluster, 2, &["--yes"]), "the node is running");
    cluster.nodes.iter_mut().for_each(Node::kill);
    let path = format!("--storage.path={}", cluster.nodes[2].folder.join("data").display());
    assert_refused(pharos(&["cluster", "recover", &path, "--yes"]), "is not the object store of cluster");
    assert_refused(recover(&cluster, 2, &[]), "not confirmed");
    let (succeeded, plan) = recover(&cluster, 2, &["--dry-run"]);
    assert!(succeeded && plan.contains("4 of 4 partitions") && plan.contains("1 document and 1 silence"), "{plan}");

    // A partition that cannot be opened interrupts the recovery halfway.
    let head = cluster.nodes[2].folder.join("data/head/0002");
    let aside = cluster.own.path().join("aside");
    std::fs::rename(&head, &aside).unwrap();
    std::fs::write(&head, "not a directory").unwrap();
    assert_refused(recover(&cluster, 2, &["--yes"]), "run it again");
    assert_does_not_start(&mut cluster.nodes[2], "run `pharos cluster recover` again");
    std::fs::remove_file(&head).unwrap();
    std::fs::rename(&aside, &head).unwrap();
    let (succeeded, printed) = recover(&cluster, 2, &["--yes"]);
    assert!(succeeded, "{printed}");

    // The old members would have a quorum of their own.
    assert_refused(recover(&cluster, 0, &["--yes"]), "already recovered from another node");
    assert_does_not_start(&mut cluster.nodes[0], "which was recovered without this node");
    cluster.nodes[2].restart();
    assert_does_not_start(&mut cluster.nodes[1], "was recovered without this node");

    write(&cluster.nodes[2], "alone", ts);
    cluster.nodes[2].kill();
    cluster.nodes[2].restart();
    replace(&mut cluster, &[0, 1]);
    cluster.nodes[2].kill();
    write(&cluster.nodes[0], "after", ts);
    for metric in ["before", "alone", "after"] {
        assert_eq!(count(&cluster.nodes[1], metric, ts), SERIES, "{metric}");
    }
    assert!(cluster.nodes[1].get("/api/v2/silences").1.contains("kept silence"));
    assert!(cluster.nodes[1].get(LIMITS).1.contains("4321"));
    assert_eq!(alert_active_at(&cluster.nodes[1]), active_at);
}

#[test]
fn a_learner_that_lagged_and_lacks_a_partition_keeps_all_that_is_in_the_object_store() {
    let (mut cluster, start_ms) = sealing_cluster(4);
    let at = |minutes: i64| start_ms + minutes * MINUTE_MS;
    let voters = status(&cluster.nodes[0])["metadata"]["voters"].take();
    let is_learner = |node: &Node| !voters.as_array().unwrap().contains(&id(node).into());
    let survivor = cluster.nodes.iter().position(is_learner).unwrap();
    let others: Vec<usize> = (0..4).filter(|node| *node != survivor).collect();
    write(&cluster.nodes[survivor], "first", at(0));
    write(&cluster.nodes[survivor], "second", at(67));
    wait_sealed(cluster.own.path(), 1);

    cluster.nodes[survivor].kill();
    write(&cluster.nodes[others[0]], "missed", at(8));
    write(&cluster.nodes[others[0]], "shipped", at(75));
    let push = || put(&cluster.nodes[others[0]], &format!("{LIMITS}?expected=0"), b"default: {series_limit: 4321}");
    eventually("the document is pushed", || push().0 == 200);
    eventually("the document is backed up", || is_backed_up(&cluster, "limits.yml"));
    wait_sealed(cluster.own.path(), 2);
    wait_shipped(&cluster.nodes[others[0]], now_ms());
    others.iter().for_each(|&node| cluster.nodes[node].kill());

    let (succeeded, printed) = recover(&cluster, survivor, &["--yes"]);
    assert!(succeeded && printed.contains("3 of 4 partitions") && printed.contains("NOT ON THIS DISK"), "{printed}");
    assert!(printed.contains(&format!("{PARTITIONS} manifests newer")), "{printed}");
    cluster.nodes[survivor].restart();
    eventually("the missed document is back", || cluster.nodes[survivor].get(LIMITS).1.contains("4321"));

    // New leaders are not fenced by the manifests, and collect no file that is in use.
    replace(&mut cluster, &others[..2]);
    cluster.nodes[survivor].kill();
    let node = &cluster.nodes[others[0]];
    write(node, "later", at(16));
    write(node, "last", at(83));
    wait_sealed(cluster.own.path(), 3);
    for (metric, minutes) in [("first", 0), ("second", 67), ("missed", 8), ("shipped", 75), ("later", 16)] {
        assert_eq!(count(node, metric, at(minutes)), SERIES, "{metric}");
    }
}

/// In the head itself, such samples would be acknowledged, and later dropped because their block counts as sealed.
#[test]
fn a_head_that_missed_a_seal_stores_samples_of_the_sealed_block_as_late_samples() {
    let mut node = Node::start(NO_SCRAPES, &["--cluster.partitions=1", "--storage.seal-interval=1m"]);
    let data = node.folder.join("data");
    let copy = node.folder.join("copy");
    let start_ms = aligned_past_ms(12);
    node.kill();
    assert!(Command::new("cp").arg("--archive").args([&data, &copy]).status().unwrap().success());
    node.restart();
    write(&node, "sealed", start_ms);
    write(&node, "unsealed", start_ms + 67 * MINUTE_MS);
    wait_sealed(&data, 1);
    node.kill();

    for part in ["cluster", "head"] {
        std::fs::remove_dir_all(data.join(part)).unwrap();
        std::fs::rename(copy.join(part), data.join(part)).unwrap();
    }
    let (succeeded, printed) = pharos(&["cluster", "recover", "--yes", &format!("--storage.path={}", data.display())]);
    assert!(succeeded, "{printed}");
    node.restart();
    assert_eq!(count(&node, "sealed", start_ms), SERIES);
    assert_eq!(try_write(&node, "late", start_ms + 1000).0, 204);
    assert_eq!(try_write(&node, "on_time", start_ms + MINUTE_MS).0, 204);
    assert_eq!(metric(&node, "pharos_storage_late_samples_total"), SERIES as f64);

    write(&node, "unsealed", start_ms + 69 * MINUTE_MS);
    eventually("all but the newest series have left the head", || {
        metric(&node, "prometheus_tsdb_head_series") == SERIES as f64
    });
    assert_eq!(count(&node, "late", start_ms + 1000), SERIES);
}
