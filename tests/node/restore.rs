//! Tests of restoring a single node from its object store, from a snapshot and from an old copy of its disk. They take
//! their commands from the manual's page on backups.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::{BINARY, NO_SCRAPES, Node, aligned_past_ms, binary, eventually, now_ms, send};

const MINUTE_MS: i64 = 60_000;
pub const SERIES: i64 = 8;
pub const RETENTION: &str = "retention: [{tenant: team-a, keep: 5y}]\n";
pub const ALERTMANAGER: &str = "route: {receiver: secret-name}\nreceivers: [{name: secret-name}]\n";

/// An object store in a directory, and the samples that tests write to it.
pub struct Store {
    pub path: PathBuf,
    start_ms: i64,
}

impl Store {
    pub fn in_folder(folder: &Path) -> Self {
        Self { path: folder.join("objects"), start_ms: aligned_past_ms(6) }
    }

    pub fn cluster_id(&self) -> String {
        let claim: Value = serde_json::from_slice(&fs::read(self.path.join("v1/cluster.json")).unwrap()).unwrap();
        claim["cluster"].as_str().unwrap().to_owned()
    }

    /// Writes one sample per minute to each series.
    fn write(&self, node: &Node, metric: &str, minutes: Range<i64>) {
        let samples: Vec<_> = minutes.map(|minute| (self.start_ms + minute * MINUTE_MS, 1.0)).collect();
        for at in 0..SERIES {
            let labels = [("__name__", metric), ("instance", &format!("i{at}")), ("job", "j")];
            eventually("samples are accepted", || {
                let (status, body) = node.write(&[(&labels, &samples)]);
                assert_ne!(status, 400, "{body}");
                status == 204
            });
        }
    }

    /// Writes `minutes` of the metric `fed`, and waits until they are in data files. The seal interval must be 1m.
    pub fn seal(&self, node: &Node, minutes: Range<i64>) {
        self.write(node, "fed", minutes.clone());
        self.write(node, "late", minutes.end + 70..minutes.end + 71);
        let last_ms = self.start_ms + (minutes.end - 1) * MINUTE_MS;
        eventually("the last minute is sealed", || {
            let files = self.files();
            let last = files.iter().filter(|file| file["max_time_ms"] == last_ms && file["resolution_ms"] == 0);
            last.map(|file| file["series"].as_i64().unwrap()).sum::<i64>() >= SERIES
        });
    }

    pub fn files(&self) -> Vec<Value> {
        let listed = binary().args(["store", "ls", "--json"]).arg(&self.path).output().unwrap();
        let listed: Value = serde_json::from_slice(&listed.stdout).unwrap_or_default();
        listed["files"].as_array().cloned().unwrap_or_default()
    }

    /// Returns the number of samples of `fed`.
    pub fn count(&self, node: &Node) -> i64 {
        let end = (self.start_ms + 300 * MINUTE_MS) as f64 / 1000.0;
        node.number("sum(count_over_time(fed[6h]))", Some(end)).unwrap_or_default() as i64
    }

    /// Waits until the newest backup of the cluster's state contains `text`, and returns the backup.
    pub fn wait_for_state(&self, text: &str) -> String {
        let newest = || {
            let paths = fs::read_dir(self.path.join("state")).ok()?.flatten().map(|entry| entry.path());
            fs::read_to_string(paths.filter(|path| path.extension().is_some_and(|end| end == "jsonl")).max()?).ok()
        };
        crate::harness::eventually_some("the state is backed up", || newest().filter(|state| state.contains(text)))
    }

    /// Returns the `--object-store.*` flags of the manual's `pharos server` command under `heading`.
    pub fn documented_flags(&self, heading: &str) -> Vec<String> {
        let command = documented(heading, "pharos server");
        let flags = command.split(' ').filter(|flag| flag.starts_with("--object-store."));
        flags.map(|flag| flag.replace("CLUSTER_ID", &self.cluster_id())).collect()
    }
}

/// Returns the first command under a heading of `backup.md` or `recovery.md` that begins with `start`.
fn documented(heading: &str, start: &str) -> String {
    let page = concat!(include_str!("../../docs/manual/backup.md"), include_str!("../../docs/manual/recovery.md"));
    let (_, section) = page.split_once(&format!("# {heading}\n")).expect("the page has the heading");
    let commands = section.lines().take_while(|line| !line.starts_with('#')).filter(|line| line.starts_with("    "));
    commands.map(str::trim).find(|line| line.starts_with(start)).expect("the section has the command").to_owned()
}

/// Runs a command line in `folder`, and returns its output.
fn run(folder: &Path, command: &str) -> String {
    let command = command.strip_prefix("pharos ").map_or(command.to_owned(), |rest| format!("{BINARY} {rest}"));
    let output = Command::new("sh").args(["-c", &command]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{command}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

pub fn push(node: &Node, name: &str, text: &str) {
    let line = format!("PUT /api/v1/config/documents/{name}?expected=0 HTTP/1.1");
    let (status, body) = send(&line, &node.address, &[], text.as_bytes()).unwrap();
    assert_eq!(status, 200, "{body}");
}

pub fn document(node: &Node, name: &str) -> Value {
    serde_json::from_str::<Value>(&node.get(&format!("/api/v1/config/documents/{name}")).1).unwrap()["data"]["content"]
        .take()
}

/// Adds a silence, once the node has an Alertmanager.
pub fn silence(node: &Node, comment: &str) {
    let silence = json!({
        "matchers": [{"name": "job", "value": "api", "isRegex": false}], "startsAt": "2026-01-01T00:00:00Z",
        "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": comment
    });
    let post =
        || node.post("/api/v2/silences", &[("content-type", "application/json")], silence.to_string().as_bytes());
    eventually("a silence is accepted", || post().0 == 200);
}

pub fn delete_first_series(node: &Node) -> (u16, String) {
    node.post("/api/v1/admin/tsdb/delete_series?match%5B%5D=fed%7Binstance=%22i0%22%7D", &[], b"")
}

fn metric(node: &Node, name: &str) -> f64 {
    let text = node.get("/metrics").1;
    text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or_else(|| panic!("no {name}"))
}

/// Starts single nodes on one store, each with its own storage path.
struct Setup {
    own: TempDir,
    store: Store,
}

impl Setup {
    fn new() -> Self {
        let own = tempfile::tempdir().unwrap();
        Self { store: Store::in_folder(own.path()), own }
    }

    fn launch(&self, name: &str, more: &[String]) -> Node {
        let folder = self.own.path().join(name);
        fs::create_dir_all(&folder).unwrap();
        let store = format!("--object-store=file://{}", self.store.path.display());
        let mut flags = vec![&*store, "--web.enable-admin-api", "--storage.seal-interval=1m"];
        if !more.iter().any(|flag| flag.starts_with("--cluster.partitions")) {
            flags.push("--cluster.partitions=2");
        }
        flags.extend(more.iter().map(String::as_str));
        Node::launch_in(&folder, NO_SCRAPES, &flags)
    }

    fn start(&self, name: &str, more: &[String]) -> Node {
        let node = self.launch(name, more);
        eventually("the node is ready", || node.get("/-/ready").0 == 200);
        node
    }

    fn assert_refused(&self, name: &str, more: &[String], reason: &str) {
        let mut node = self.launch(name, more);
        node.wait_for_log(reason);
        assert_ne!(node.wait(), 0);
        assert!(!node.logged().contains("Server is ready"));
    }

    fn restore_flags(&self) -> Vec<String> {
        self.store.documented_flags("Restore from the object store")
    }
}

fn with(flags: &[String], flag: &str) -> Vec<String> {
    [flags, &[flag.to_owned()]].concat()
}

#[test]
fn a_restore_checks_its_flags_resumes_after_a_failure_and_stops_the_old_node() {
    let setup = Setup::new();
    let store = &setup.store;
    let retention = "--storage.tsdb.retention.time=1y";
    let key = setup.own.path().join("state.key");
    fs::write(&key, "5a".repeat(32)).unwrap();
    let old = setup.start("old", &[retention.to_owned(), format!("--object-store.state-key-file={}", key.display())]);
    store.seal(&old, 0..2);
    push(&old, "prometheus.yml", "global: {scrape_interval: 7s}\n");
    store.wait_for_state("encrypted");

    let id = store.cluster_id();
    let flags = setup.restore_flags();
    setup.assert_refused("new", &with(&flags, "--cluster.partitions=3"), "--cluster.partitions=2");
    setup.assert_refused("new", &flags, "prometheus.yml is encrypted");
    setup.assert_refused("new", &[format!("--object-store.restore-from={}", "0".repeat(32))], &id);
    assert_eq!(store.cluster_id(), id);

    // If it is accepted as lost, a manifest of a later release stops the restore after it has replaced the claim.
    let mut checksum = flate2::Crc::new();
    checksum.update(b"{}");
    // With an earlier term than its own, the running node could delete it as the leftover of another leader.
    let obstacle = format!("v1/anonymous/00001/manifests/{:020}-{:08x}-n1-t99.json", 99, checksum.sum());
    fs::write(store.path.join(&obstacle), "{}").unwrap();
    let flags = with(&flags, "--object-store.state-key-file=/dev/null");
    setup.assert_refused("new", &flags, "is still running");
    let flags = with(&flags, "--object-store.restore-force");
    setup.assert_refused("new", &flags, "data is missing from the object store");
    assert_eq!(store.cluster_id(), id);
    setup.assert_refused("new", &with(&flags, "--object-store.restore-accept-loss"), "cannot read manifest");
    assert_ne!(store.cluster_id(), id);
    fs::remove_file(store.path.join(obstacle)).unwrap();

    assert_ne!(delete_first_series(&old).0, 204);
    eventually("the old node reports it", || old.get("/api/v1/status/cluster").1.contains(&store.cluster_id()));

    // The claim says that a restore is in progress, so it resumes even without the flag.
    let new = setup.start("new", &flags[1..]);
    assert_eq!(store.count(&new), 2 * SERIES);
    assert_eq!(metric(&new, "pharos_retention_suspended"), 1.0, "prometheus.yml could not be decrypted");
    // With a window, the sample below would be stored as a late one unless much newer samples had been shipped.
    push(&new, "prometheus.yml", "storage: {tsdb: {out_of_order_time_window: 0s}}");
    eventually("retention resumes", || metric(&new, "pharos_retention_suspended") == 0.0);
    new.wait_for_log("Completed loading of configuration file");
    assert_eq!(new.data("/api/v1/status/cluster")["retention"]["in_force"], "1y", "it needs no retention flag");

    let labels = [("__name__", "fed"), ("instance", "i0"), ("job", "j")];
    let (status, body) = new.write(&[(&labels, &[(store.start_ms + 1, 1.0)])]);
    assert_eq!(status, 400, "a sample in a sealed block would be dropped later: {body}");
}

#[test]
fn the_store_of_a_release_is_restored_and_retention_waits_for_its_rules() {
    for release in ["624a2ea", "fe16343"] {
        let setup = Setup::new();
        let folder = setup.own.path();
        let store = &setup.store;
        let archive = format!("{}/tests/node/released_data/{release}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        run(folder, &format!("tar --extract --no-same-owner --file {archive} data/objects && mv data/objects ."));
        run(
            folder,
            &documented("Restore from the object store", "pharos store").replace("s3://metrics/prod", "objects"),
        );
        let files = store.files();
        let raw = files.iter().filter(|file| file["tenant"] == "anonymous" && file["resolution_ms"] == 0);
        let stored: u64 = raw.map(|file| file["samples"].as_u64().unwrap()).sum();
        assert!(stored >= 16, "{files:?}");

        let flags = with(&setup.restore_flags(), "--storage.tsdb.retention.time=15d");
        setup.assert_refused("new", &with(&flags, "--cluster.partitions=24"), "--cluster.partitions=2");
        let node = setup.start("new", &flags);
        let samples = || {
            let series = node.query(r#"{job="kept"}[1d]"#, Some(1_767_225_600.0 + 86_000.0));
            let count = |of: &Value| ["values", "histograms"].map(|kind| of[kind].as_array().map_or(0, Vec::len));
            series.as_array().unwrap().iter().flat_map(count).sum::<usize>() as u64
        };
        // A current sample makes the restored ones older than the retention.
        assert_eq!(node.write(&[(&[("__name__", "current")], &[(now_ms(), 1.0)])]).0, 204);
        let reloads = metric(&node, "prometheus_tsdb_reloads_total");
        eventually("maintenance has run", || metric(&node, "prometheus_tsdb_reloads_total") >= reloads + 8.0);
        assert_eq!(samples(), stored, "{release}");

        fs::write(folder.join("retention.yml"), RETENTION).unwrap();
        run(folder, &documented("Retention after a restore", "pharos").replace("localhost:9090", &node.address));
        eventually("the deletion is announced", || node.get("/api/v1/status/cluster").1.contains("That would delete"));
        assert_eq!(samples(), stored, "{release}");
        assert_eq!(node.post("/api/v1/admin/retention/confirm", &[], b"").0, 200);
        eventually("the retention applies", || samples() == 0);
    }
}

#[test]
fn an_old_disk_beside_a_newer_store_is_refused_until_it_may_catch_up() {
    let setup = Setup::new();
    let store = &setup.store;
    let mut node = setup.start("node", &[]);
    store.seal(&node, 0..2);
    store.write(&node, "fed", 20..21);
    node.kill();
    run(setup.own.path(), "cp --archive --sparse=always node copy");
    node.restart();
    store.seal(&node, 30..32);
    assert_eq!(delete_first_series(&node).0, 204);
    push(&node, "retention.yml", RETENTION);
    store.wait_for_state("team-a");
    node.kill();

    let flags = store.documented_flags("An old disk beside a newer object store");
    setup.assert_refused("copy", &[], &flags[0]);
    // Earlier releases have no counters.
    run(setup.own.path(), "rm --force copy/data/counter.json objects/state/nodes/*.json");
    setup.assert_refused("copy", &[], "has manifest version");
    let mut copy = setup.start("copy", &flags);
    assert_eq!(store.count(&copy), 5 * (SERIES - 1));
    eventually("the newer document is back", || document(&copy, "retention.yml") == RETENTION);
    store.seal(&copy, 110..112);
    copy.kill();
    assert_eq!(store.count(&setup.start("copy", &[])), 5 * (SERIES - 1) + 2 * SERIES);
}

#[test]
fn an_old_disk_takes_over_samples_that_were_shipped_but_not_sealed() {
    let setup = Setup::new();
    let store = &setup.store;
    let shipping = ["--object-store.ship-interval=1s".to_owned()];
    let count = |path: PathBuf| serde_json::from_slice::<Value>(&fs::read(path).ok()?).ok()?["count"].as_u64();
    let in_store = || count(fs::read_dir(store.path.join("state/nodes")).ok()?.next()?.ok()?.path());
    let mut node = setup.start("node", &shipping);
    store.write(&node, "fed", 0..1);
    eventually("the node has a counter", || in_store().is_some());
    node.kill();
    run(setup.own.path(), "cp --archive --sparse=always node copy");
    node.restart();
    store.write(&node, "fed", 1..3);
    // A deletion returns once it has been shipped, and with it all earlier samples.
    assert_eq!(node.post("/api/v1/admin/tsdb/delete_series?match%5B%5D=other", &[], b"").0, 204);
    eventually("the counter has advanced", || in_store() > count(setup.own.path().join("copy/data/counter.json")));
    node.kill();

    setup.assert_refused("copy", &[], "kept running after its disk was copied");
    // The deletion has committed manifests, and this test is about a store in which only the WAL is newer.
    fs::remove_dir_all(store.path.join("v1/anonymous")).unwrap();
    run(setup.own.path(), "mkdir saved && mv copy objects saved");
    for (change, refusal) in [
        ("true", None),
        ("rm copy/data/counter.json", Some("lacks the counter.json")),
        ("echo corrupt > copy/data/counter.json", None),
        ("rm --recursive objects/state/nodes", None),
    ] {
        run(setup.own.path(), "rm --force --recursive copy objects && cp --archive --sparse=always saved/* .");
        run(setup.own.path(), change);
        if let Some(reason) = refusal {
            setup.assert_refused("copy", &[], reason);
        }
        let mut copy = setup.start("copy", &store.documented_flags("An old disk beside a newer object store"));
        assert_eq!(store.count(&copy), 3 * SERIES, "after `{change}`");
        copy.kill();
    }
}

#[test]
fn a_snapshot_is_restored_with_the_samples_of_the_head() {
    let setup = Setup::new();
    let target = Setup::new();
    let store = &setup.store;
    let heading = "Snapshots through the admin API";
    let node = setup.start("node", &[]);
    store.seal(&node, 0..2);
    store.write(&node, "fed", 70..72);
    push(&node, "retention.yml", RETENTION);
    let path = documented(heading, "curl -X POST").split_once("localhost:9090").unwrap().1.to_owned();
    let response: Value = serde_json::from_str(&node.post(&path, &[], b"").1).unwrap();
    let copy = documented(heading, "cp").replace("NAME", response["data"]["name"].as_str().unwrap());
    run(&node.folder, &copy.replace("/srv/pharos-objects", &target.store.path.display().to_string()));

    let restored = target.start("node", &target.store.documented_flags(heading));
    assert_eq!((store.count(&restored), document(&restored, "retention.yml")), (4 * SERIES, json!(RETENTION)));
    // The snapshot ends within a block, and a later sample of that block must not count as sealed.
    let labels = [("__name__", "fed"), ("instance", "i0"), ("job", "j")];
    assert_eq!(restored.write(&[(&labels, &[(store.start_ms + 71 * MINUTE_MS + 1, 1.0)])]).0, 204);
    Store { path: target.store.path.clone(), start_ms: store.start_ms }.seal(&restored, 80..81);
    assert_eq!(store.count(&restored), 5 * SERIES + 1);
}
