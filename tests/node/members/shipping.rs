//! Tests of WAL shipping in a cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use serde_json::Value;

use super::{Cluster, PARTITIONS, write};
use crate::harness::{
    NO_SCRAPES, Node, POLL, TIMEOUT, WRITE_HEADERS, aligned_past_ms, binary, eventually, eventually_within, now_ms,
    send, write_request,
};
use crate::restore::Store;

fn shipping_cluster() -> Cluster {
    Cluster::with(tempfile::tempdir().unwrap(), 3, NO_SCRAPES, |_| vec!["--object-store.ship-interval=1s".to_owned()])
}

fn partitions(node: &Node) -> Vec<Value> {
    node.data("/api/v1/status/shipping")["partitions"].as_array().unwrap().clone()
}

/// Waits until every partition has shipped what it had acknowledged at `since_ms`.
pub(super) fn wait_shipped(node: &Node, since_ms: i64) {
    eventually("all partitions are shipped", || {
        let requested_ms = now_ms();
        let is_shipped = |led: &Value| {
            let age_ms = (led["unshipped_age_seconds"].as_f64().unwrap() * 1000.0) as i64;
            led["error"].is_null() && (age_ms == 0 || requested_ms - age_ms > since_ms)
        };
        let partitions = partitions(node);
        partitions.len() == PARTITIONS && partitions.iter().all(is_shipped)
    });
}

fn bases(objects: &Path) -> usize {
    let folders = std::fs::read_dir(objects.join("wal-v1")).unwrap();
    let files = folders.flat_map(|folder| std::fs::read_dir(folder.unwrap().path()).unwrap());
    files.filter(|file| file.as_ref().unwrap().path().extension().is_some_and(|suffix| suffix == "base")).count()
}

#[test]
fn a_failing_store_is_reported_across_a_failover_and_caught_up_afterwards() {
    let mut cluster = shipping_cluster();
    let objects = cluster.own.path().join("objects");
    write(&cluster.nodes[0], "before", now_ms());
    wait_shipped(&cluster.nodes[1], now_ms());

    // A file in place of the folder makes all writes below it fail.
    let folder = objects.join("wal-v1");
    let aside = cluster.own.path().join("aside");
    std::fs::rename(&folder, &aside).unwrap();
    std::fs::write(&folder, "").unwrap();
    write(&cluster.nodes[0], "during", now_ms());
    let written_ms = now_ms();
    cluster.nodes[0].kill();
    eventually("every leader reports the failure and the full age", || {
        let age_min = (now_ms() - written_ms) as f64 / 1000.0;
        let is_behind =
            |led: &Value| led["error"].is_string() && led["unshipped_age_seconds"].as_f64() >= Some(age_min);
        let partitions = partitions(&cluster.nodes[1]);
        partitions.len() == PARTITIONS && partitions.iter().all(is_behind)
    });
    eventually("the metric shows the age", || {
        let is_behind =
            |line: &str| line.strip_prefix("pharos_storage_unshipped_age_seconds ").is_some_and(|age| age != "0");
        cluster.nodes[1..].iter().any(|node| node.get("/metrics").1.lines().any(is_behind))
    });

    std::fs::remove_file(&folder).unwrap();
    std::fs::rename(&aside, &folder).unwrap();
    wait_shipped(&cluster.nodes[1], now_ms());
    eventually("each partition has one chain left", || bases(&objects) == PARTITIONS);
    let url = format!("file://{}", objects.display());
    let checked = binary().args(["store", "check", &url, "--json"]).output().unwrap();
    let checked: Value = serde_json::from_slice(&checked.stdout).unwrap();
    assert_eq!((&checked["problems"], &checked["unnamed"]["objects"]), (&serde_json::json!([]), &0.into()));
}

const MINUTE_MS: i64 = 60_000;
const SERIES: usize = 12;

/// Writes samples to all series of a metric, with each sample's offset from `start_ms` as its value. Returns whether
/// they were acknowledged.
fn try_write(address: &str, tenant: &str, metric: &str, start_ms: i64, offsets_ms: &[i64]) -> bool {
    let samples: Vec<_> = offsets_ms.iter().map(|offset_ms| (start_ms + offset_ms, *offset_ms as f64)).collect();
    let instances: Vec<_> = (0..SERIES).map(|at| format!("i{at}")).collect();
    let labels: Vec<_> =
        instances.iter().map(|name| [("__name__", metric), ("instance", name.as_str()), ("job", "j")]).collect();
    let series: Vec<_> = labels.iter().map(|labels| (&labels[..], &samples[..])).collect();
    let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
    let response = send("POST /api/v1/write HTTP/1.1", address, &headers, &write_request(&series));
    assert!(response.as_ref().is_none_or(|(status, _)| *status != 400), "{response:?}");
    response.is_some_and(|(status, _)| status == 204)
}

/// Returns the offsets of the samples of each series of a metric, and asserts that each has its offset as its value.
fn stored(node: &Node, tenant: &str, metric: &str, start_ms: i64) -> BTreeMap<String, Vec<i64>> {
    let line = format!("GET /api/v1/query?query={metric}%5B5h%5D&time={} HTTP/1.1", start_ms / 1000 + 4 * 3600);
    let (status, body) = send(&line, &node.address, &[("x-scope-orgid", tenant)], b"").unwrap();
    assert_eq!(status, 200, "{body}");
    let offset_ms = |sample: &Value| {
        let offset_ms = (sample[0].as_f64().unwrap() * 1000.0).round() as i64 - start_ms;
        assert_eq!(sample[1].as_str().unwrap().parse::<f64>(), Ok(offset_ms as f64));
        offset_ms
    };
    let of_series = |series: &Value| {
        let offsets_ms = series["values"].as_array().unwrap().iter().map(offset_ms).collect();
        (series["metric"]["instance"].as_str().unwrap().to_owned(), offsets_ms)
    };
    serde_json::from_str::<Value>(&body).unwrap()["data"]["result"].as_array().unwrap().iter().map(of_series).collect()
}

/// Stops the writer of a test when it is dropped, so that a failed assertion does not leave the test waiting for it.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn losing_all_disks_under_load_loses_no_shipped_sample_and_undoes_no_deletion() {
    let own = tempfile::tempdir().unwrap();
    let store = Store::in_folder(own.path());
    let start_ms = aligned_past_ms(6);
    let mut flags = vec!["--storage.seal-interval=1m".to_owned(), "--object-store.ship-interval=1s".to_owned()];
    let mut old = Cluster::with(own, 3, NO_SCRAPES, |_| flags.clone());
    let write = |node: &Node, tenant: &str, metric: &str, offsets_ms: &[i64]| {
        eventually("samples are accepted", || try_write(&node.address, tenant, metric, start_ms, offsets_ms));
    };
    // The sample at 72 minutes closes the first block. Those at 13 and 14 minutes are out of order.
    for minutes in [&[0_i64, 1][..], &[72], &[14, 13]] {
        minutes.iter().for_each(|minute| write(&old.nodes[0], "anonymous", "fed", &[minute * MINUTE_MS]));
    }
    write(&old.nodes[1], "team-a", "fed", &[7]);
    eventually("there are data files", || !store.files().is_empty());

    let address = old.nodes[1].address.clone();
    let load_ms = 60 * MINUTE_MS;
    let acknowledged = AtomicI64::new(0);
    let stop = AtomicBool::new(false);
    let shipped = std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        scope.spawn(|| {
            while !stop.load(Ordering::SeqCst) {
                let offset_ms = load_ms + acknowledged.load(Ordering::SeqCst);
                let is_acknowledged = try_write(&address, "anonymous", "load", start_ms, &[offset_ms]);
                acknowledged.fetch_add(i64::from(is_acknowledged), Ordering::SeqCst);
                std::thread::sleep(POLL);
            }
        });
        eventually("the load is running", || acknowledged.load(Ordering::SeqCst) >= 5);
        old.nodes[0].kill();
        let before = acknowledged.load(Ordering::SeqCst);
        eventually("the load continues after a failover", || acknowledged.load(Ordering::SeqCst) >= before + 5);
        let shipped = acknowledged.load(Ordering::SeqCst);
        wait_shipped(&old.nodes[2], now_ms());
        // Nothing waits for the next interval after this deletion.
        let delete = "/api/v1/admin/tsdb/delete_series?match%5B%5D=fed%7Binstance=~%22i0%7Ci1%7Ci2%22%7D";
        eventually("the deletion is acknowledged", || old.nodes[2].post(delete, &[], b"").0 == 204);
        old.nodes[1..].iter_mut().for_each(Node::kill);
        shipped
    });

    let Cluster { own, nodes, .. } = old;
    drop(nodes);
    (0..3).for_each(|at| std::fs::remove_dir_all(own.path().join(at.to_string())).unwrap());
    flags.extend(store.documented_flags("Restore from the object store"));
    let mut new = Cluster::launch(own, 3, NO_SCRAPES, |_| flags.clone());
    let assert_all_is_back = |node: &Node| {
        let fed =
            (3..SERIES).map(|at| (format!("i{at}"), [0, 1, 13, 14, 72].map(|minute| minute * MINUTE_MS).to_vec()));
        assert_eq!(stored(node, "anonymous", "fed", start_ms), fed.collect::<BTreeMap<_, _>>());
        assert_eq!(Vec::from_iter(stored(node, "team-a", "fed", start_ms).into_values()), vec![vec![7]; SERIES]);
        let load = stored(node, "anonymous", "load", start_ms);
        let expected = Vec::from_iter(load_ms..load_ms + shipped);
        assert!(load.len() == SERIES && load.values().all(|offsets_ms| offsets_ms.starts_with(&expected)), "{load:?}");
    };
    new.nodes.iter().for_each(assert_all_is_back);

    // Restarting all nodes gives every partition a new term, and the late sample seals what was replayed.
    new.nodes.iter_mut().for_each(Node::kill);
    new.nodes.iter_mut().for_each(Node::relaunch);
    new.nodes.iter().for_each(|node| new.wait_ready(node));
    write(&new.nodes[0], "anonymous", "late", &[91 * MINUTE_MS]);
    eventually_within(3 * TIMEOUT, "replayed samples are compacted", || {
        let is_replayed = |file: &Value| file["max_time_ms"].as_i64() >= Some(start_ms + 13 * MINUTE_MS);
        store.files().iter().any(|file| is_replayed(file) && file["level"] != 0)
    });
    new.nodes.iter().for_each(assert_all_is_back);
    wait_shipped(&new.nodes[0], now_ms());
    eventually("the chains of the old cluster are deleted", || bases(&store.path) == PARTITIONS);
}
