//! Tests that a cluster whose disks are all lost is restored from its object store.

use serde_json::Value;

use super::{Cluster, write};
use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, binary, eventually, eventually_some, now_ms};
use crate::restore::{ALERTMANAGER, RETENTION, SERIES, Store, delete_first_series, document, push, silence};

#[test]
fn a_cluster_is_restored_from_its_store_and_loses_nothing_to_elections_and_compaction() {
    let own = tempfile::tempdir().unwrap();
    let store = Store::in_folder(own.path());
    let key = own.path().join("state.key");
    std::fs::write(&key, "5a".repeat(32)).unwrap();
    let mut flags =
        vec!["--storage.seal-interval=1m".to_owned(), format!("--object-store.state-key-file={}", key.display())];
    let old = Cluster::with(own, 3, NO_SCRAPES, |_| flags.clone());
    store.seal(&old.nodes[0], 0..3);
    assert_eq!(delete_first_series(&old.nodes[1]).0, 204);
    push(&old.nodes[0], "retention.yml", RETENTION);
    push(&old.nodes[0], "alertmanager.yml", ALERTMANAGER);
    silence(&old.nodes[2], "maintenance");
    assert!(!store.wait_for_state("maintenance").contains("secret-name"));

    let Cluster { own, nodes, .. } = old;
    drop(nodes);
    (0..3).for_each(|at| std::fs::remove_dir_all(own.path().join(at.to_string())).unwrap());
    flags.extend(store.documented_flags("Restore from the object store"));
    let mut new = Cluster::launch(own, 3, NO_SCRAPES, |_| flags.clone());
    for node in &new.nodes {
        assert_eq!(store.count(node), 3 * (SERIES - 1));
        assert_eq!(document(node, "retention.yml"), RETENTION);
        assert_eq!(document(node, "alertmanager.yml"), ALERTMANAGER);
        assert!(node.get("/api/v2/silences").1.contains("maintenance"));
    }

    // Restarting all nodes, with the flag still set, gives every partition a new term.
    new.nodes.iter_mut().for_each(Node::kill);
    new.nodes.iter_mut().for_each(Node::relaunch);
    new.nodes.iter().for_each(|node| new.wait_ready(node));
    store.seal(&new.nodes[0], 24..25);
    eventually("the restored files are compacted", || {
        let files = store.files();
        let first_ms = files.iter().filter_map(|file| file["min_time_ms"].as_i64()).min();
        let mut oldest = files.iter().filter(|file| file["min_time_ms"].as_i64() == first_ms);
        first_ms.is_some() && oldest.all(|file| file["level"] != 0)
    });
    for node in &new.nodes {
        assert_eq!(store.count(node), 3 * (SERIES - 1) + SERIES);
    }
}

#[test]
fn the_snapshot_of_a_lagging_node_has_all_acknowledged_samples() {
    let cluster = Cluster::of(3);
    let lagging = &cluster.nodes[2];
    lagging.signal("STOP");
    write(&cluster.nodes[0], "missed", now_ms());
    lagging.signal("CONT");
    let name = eventually_some("the node takes a snapshot", || {
        let response: Value = serde_json::from_str(&lagging.post("/api/v1/admin/tsdb/snapshot", &[], b"").1).unwrap();
        response["data"]["name"].as_str().map(str::to_owned)
    });
    let snapshot = format!("file://{}/data/snapshots/{name}", lagging.folder.display());
    let output = binary().args(["store", "export", &snapshot]).arg(cluster.own.path().join("blocks")).output().unwrap();
    assert!(text(&output.stdout).contains("exported 12 samples"), "{output:?}");
}
