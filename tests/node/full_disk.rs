//! Tests with a full disk: writes are rejected, queries keep working, and writes resume when space is freed.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use pharos_test_skip::skip;

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, eventually, exchange, now_ms, write_request};

/// Next to the filler, the disk has room for the node's first WAL segment (8 MiB) but not for one of full size (64 MiB).
const DISK: &str = "size=256m";
const FILLER_BYTES: usize = 228 << 20;
/// An upper bound on the number of requests that fit into the first segment.
const REQUESTS_MAX: usize = 100;

/// A separate in-memory file system, which is unmounted when this value is dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the file system. If this process may not mount one, prints the reason and returns `None`.
    fn mount(at: &Path) -> Option<Self> {
        std::fs::create_dir_all(at).unwrap();
        let output = Command::new("mount").args(["-t", "tmpfs", "-o", DISK, "tmpfs"]).arg(at).output();
        if output.is_ok_and(|output| output.status.success()) {
            return Some(Self(at.to_owned()));
        }
        skip("a small file system cannot be mounted here; it takes root");
        None
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

/// Starts a node whose disk has little room until the filler is removed.
fn start(folder: &Path, config: &str, flags: &[&str]) -> Option<(SmallDisk, PathBuf, Node)> {
    let (disk, filler) = nearly_full_disk(folder)?;
    Some((disk, filler, Node::start_in(folder, config, flags)))
}

/// Mounts the data folder of a node on a disk that has little room. Also returns the path of the filler.
pub fn nearly_full_disk(folder: &Path) -> Option<(SmallDisk, PathBuf)> {
    let data = folder.join("data");
    let disk = SmallDisk::mount(&data)?;
    let filler = data.join("filler");
    std::fs::File::create(&filler).unwrap().write_all(&vec![1; FILLER_BYTES]).unwrap();
    Some((disk, filler))
}

/// Writes until the node rejects a request, and returns that response.
fn fill(node: &Node, series: usize) -> (String, Vec<u8>) {
    let write = |number| {
        let body = large_request(number, series);
        exchange("POST /api/v1/write HTTP/1.1", &node.address, &WRITE_HEADERS, &body).expect("the node answers")
    };
    let refused = (0..REQUESTS_MAX).map(write).find(|(head, _)| !head.starts_with("http/1.1 204"));
    refused.expect("the disk fills up")
}

/// Leaves no room even for the writes of a rule. They are small, and still succeed after a large request has failed.
fn fill_completely(node: &Node) {
    [1000, 100, 10, 1].into_iter().for_each(|series| drop(fill(node, series)));
}

/// Returns a request of new series, each with a kilobyte of incompressible labels.
pub fn large_request(number: usize, series: usize) -> Vec<u8> {
    let mut state = (number * 1024 + series) as u64;
    let mut noise = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        format!("{state:016x}")
    };
    let values: Vec<String> = (0..series).map(|_| (0..64).map(|_| noise()).collect()).collect();
    let sample = [(now_ms(), 1.0)];
    let labels: Vec<_> = values.iter().map(|value| [("__name__", "filling"), ("noise", value.as_str())]).collect();
    let series: Vec<_> = labels.iter().map(|labels| (labels.as_slice(), sample.as_slice())).collect();
    write_request(&series)
}

#[test]
fn a_full_disk_rejects_writes_until_there_is_space() {
    let folder = tempfile::tempdir().unwrap();
    let Some((_disk, filler, node)) = start(folder.path(), NO_SCRAPES, &[]) else { return };
    assert_eq!(node.write(&[(&[("__name__", "witness")], &[(now_ms(), 1.0)])]).0, 204);

    let (head, body) = fill(&node, 1000);
    assert!(head.starts_with("http/1.1 503") && head.contains("retry-after: "), "{head} {body:?}");
    assert_eq!(node.number("witness", None), Some(1.0), "queries go on");

    std::fs::remove_file(&filler).unwrap();
    eventually("writes resume", || node.write(&[(&[("__name__", "after")], &[(now_ms(), 2.0)])]).0 == 204);
    assert_eq!(node.number("after", None), Some(2.0));
    assert_eq!(node.number("witness", None), Some(1.0));
}

#[test]
fn an_alert_begins_to_fire_while_the_disk_is_full() {
    let folder = tempfile::tempdir().unwrap();
    let rules = folder.path().join("my.rules");
    std::fs::write(&rules, "").unwrap();
    let config = "global: {evaluation_interval: 1s}\nrule_files: [my.rules]\n";
    let Some((_disk, _, node)) = start(folder.path(), config, &["--web.enable-lifecycle"]) else { return };
    fill_completely(&node);
    let write = |_| node.write(&[(&[("__name__", "witness")], &[(now_ms(), 1.0)])]).0;
    assert!((0..REQUESTS_MAX).map(write).any(|status| status == 503));

    std::fs::write(&rules, "groups: [{name: g, rules: [{alert: Full, expr: vector(1)}]}]").unwrap();
    assert_eq!(node.post("/-/reload", &[], b"").0, 200);
    eventually("the alert fires", || node.data("/api/v1/alerts")["alerts"][0]["state"] == "firing");
}

#[test]
fn no_alert_is_resolved_while_the_disk_is_full() {
    let folder = tempfile::tempdir().unwrap();
    let write_rules = |expression: &str| {
        let rules = format!("groups: [{{name: g, interval: 1s, rules: [{{alert: A, expr: '{expression}'}}]}}]");
        std::fs::write(folder.path().join("my.rules"), rules).unwrap();
    };
    write_rules("vector(1)");
    let config = "rule_files: [my.rules]\n";
    let flags = ["--web.enable-lifecycle"];
    let Some((_disk, filler, node)) = start(folder.path(), config, &flags) else { return };
    let rule = || node.data("/api/v1/rules")["groups"][0]["rules"][0].take();
    eventually("the alert fires", || rule()["state"] == "firing");
    fill_completely(&node);
    eventually("the stall is noticed", || node.get("/metrics").1.contains("\npharos_rule_alerts_held 1\n"));

    // The expression returns nothing from now on, as when its samples have left the lookback.
    write_rules("missing");
    assert_eq!(node.post("/-/reload", &[], b"").0, 200);
    for _ in 0..2 {
        let before = rule()["lastEvaluation"].take();
        eventually("the rule is evaluated again", || rule()["lastEvaluation"] != before);
    }
    assert_eq!(rule()["state"], "firing");

    std::fs::remove_file(&filler).unwrap();
    eventually("writes resume", || node.post("/api/v1/write", &WRITE_HEADERS, &large_request(0, 1000)).0 == 204);
    eventually("the alert is resolved", || rule()["state"] == "inactive");
}
