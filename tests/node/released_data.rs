//! Tests with the data that earlier releases left behind when they were killed. `tests/compat/keep_release.py` writes the
//! archives.
//!
//! Each archive has data files, a checkpoint and a WAL for two tenants, and the responses that the release gave.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::growth::change_at;
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, binary, eventually, free_port, now_ms, send};

/// The revisions of the releases, which have the protocol versions 1 and 6 to 10.
const RELEASES: [&str; 6] = ["624a2ea", "fe16343", "1bc0052a", "6894342b", "a561847f", "b7aed4fe"];

#[test]
fn a_data_folder_of_each_release_opens_whole() {
    RELEASES.into_iter().for_each(|release| check_node(release, |_| {}));
}

#[test]
fn a_stopped_cluster_of_each_release_opens_whole() {
    RELEASES.into_iter().for_each(check_cluster);
}

#[test]
fn recovering_a_data_folder_of_a_release_keeps_it_whole() {
    let recover = |data: &Path| {
        let output = binary().args(["cluster", "recover", "--yes", "--storage.path"]).arg(data).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    check_node("624a2ea", recover);
    check_node("fe16343", recover);
}

#[test]
fn the_shipped_wal_of_each_release_restores_all_samples() {
    // The first two releases shipped no WAL.
    for release in &RELEASES[2..] {
        let mut kept = Kept::extract(&format!("{release}-cluster.tar.xz"));
        kept.expected.retain(|response| response["path"].as_str().unwrap().starts_with("/api/v1/"));
        let claim: Value =
            serde_json::from_slice(&std::fs::read(kept.path("objects/v1/cluster.json")).unwrap()).unwrap();

        let restore = format!("--object-store.restore-from={}", claim["cluster"].as_str().unwrap());
        let node = kept.launch("restored", &[kept.store_flag(), restore, "--object-store.restore-force".to_owned()]);
        wait_ready(&node);
        kept.compare(&node);
    }
}

/// Opens the data folder of a release, after `prepare` has run on it.
fn check_node(release: &str, prepare: impl Fn(&Path)) {
    let kept = Kept::extract(&format!("{release}.tar.gz"));
    prepare(&kept.path("data"));
    let mut node = kept.launch(".", &[]);
    wait_ready(&node);
    kept.compare(&node);

    // The stored samples are older than the new partitions.
    change_at(&node, aligned_past_ms(1), &["grow", "--partitions=8"]);
    kept.compare(&node);

    write_current_sample(&node);
    assert_eq!(node.terminate(), 0);
    node.restart();
    kept.compare(&node);
    assert_eq!(node.number("temperature", None), Some(21.5));
}

/// Starts three nodes at new addresses. The last one has missed the newest writes, and also misses the upgrade.
fn check_cluster(release: &str) {
    let kept = Kept::extract(&format!("{release}-cluster.tar.xz"));
    let peers = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let launch = |at: usize| {
        let flags = [
            kept.store_flag(),
            "--cluster.name=kept".to_owned(),
            format!("--cluster.listen-address={}", peers[at]),
            format!("--cluster.initial-nodes={}", peers.join(",")),
        ];
        kept.launch(&at.to_string(), &flags)
    };

    let [first, second] = [0, 1].map(launch);
    wait_ready(&first);
    wait_ready(&second);
    kept.compare(&first);
    write_current_sample(&second);

    let third = launch(2);
    wait_ready(&third);
    eventually("all replicas are current and use one protocol", || {
        let status = third.data("/api/v1/status/cluster");
        let is_ok = |partition: &Value| partition["state"] == "ok";
        status["partitions"].as_array().unwrap().iter().all(is_ok)
            && status["protocol"] == status["nodes"][0]["protocol"]
    });

    let mut nodes = [first, second, third];
    nodes.iter_mut().for_each(Node::kill);
    nodes[1..].iter_mut().for_each(Node::relaunch);
    nodes[1..].iter().for_each(wait_ready);
    kept.compare(&nodes[2]);
    assert_eq!(nodes[2].number("temperature", None), Some(21.5));
}

fn wait_ready(node: &Node) {
    eventually("the node is ready", || node.get("/-/ready").0 == 200);
}

/// Lets this version write its own records after those of the release.
fn write_current_sample(node: &Node) {
    let labels = [("__name__", "temperature"), ("instance", "host-0"), ("job", "kept")];
    let sample = [(now_ms(), 21.5)];
    eventually("the sample is acknowledged", || node.write(&[(&labels, &sample)]).0 == 204);
}

/// An extracted archive.
struct Kept {
    folder: TempDir,
    /// The responses of the release.
    expected: Vec<Value>,
}

impl Kept {
    fn extract(name: &str) -> Self {
        println!("opening {name}");
        let folder = tempfile::tempdir().unwrap();
        let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/node/released_data").join(name);
        let mut tar = Command::new("tar");
        tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).current_dir(folder.path());
        assert!(tar.status().unwrap().success());

        let expected = std::fs::read(folder.path().join("expected.json")).unwrap();
        let expected: Vec<Value> = serde_json::from_slice(&expected).unwrap();
        assert!(expected.len() >= 8, "the archive has only {} responses", expected.len());
        std::fs::write(folder.path().join("alertmanager.yml"), "route: {receiver: none}\nreceivers: [{name: none}]\n")
            .unwrap();
        Self { folder, expected }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn store_flag(&self) -> String {
        format!("--object-store=file://{}", self.path("objects").display())
    }

    /// Starts a node whose storage path is `data` in the given folder.
    fn launch(&self, folder: &str, more_flags: &[String]) -> Node {
        let alertmanager = format!("--alertmanager.config.file={}", self.path("alertmanager.yml").display());
        let mut flags = vec![
            "--storage.tsdb.retention.time=100y",
            "--cluster.partitions=2",
            "--web.enable-pushgateway",
            "--web.enable-admin-api",
            &alertmanager,
        ];
        flags.extend(more_flags.iter().map(String::as_str));
        std::fs::create_dir_all(self.path(folder)).unwrap();
        Node::launch_in(&self.path(folder), NO_SCRAPES, &flags)
    }

    /// A cluster may lack a leader at first, but every response that it gives must be right.
    fn compare(&self, node: &Node) {
        for response in &self.expected {
            let tenant = response["tenant"].as_str().unwrap();
            let path = response["path"].as_str().unwrap();
            let request = format!("GET {path} HTTP/1.1");
            eventually(path, || {
                let (status, body) = send(&request, &node.address, &[("X-Scope-OrgID", tenant)], b"").unwrap();
                if status != 503 {
                    assert_eq!(status, 200, "{tenant} {path}: {body}");
                    assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), response["body"], "{tenant} {path}");
                }
                status != 503
            });
        }
    }
}
