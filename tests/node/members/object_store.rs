//! Tests with nodes that share a bucket of a real S3 service. A proxy fails every fifth request, and nodes are killed
//! during the test.

use std::path::Path;
use std::process::Output;
use std::time::Duration;

use pharos_test_server::faulty_proxy::FaultyProxy;
use pharos_test_server::seaweed::{Seaweed, environment};
use serde_json::Value;
use tempfile::TempDir;

use super::{PARTITIONS, list, wait_at_rest};
use crate::harness::{BINARY, NO_SCRAPES, Node, aligned_past_ms, binary, eventually, eventually_within, free_port};

const BUCKET: &str = "s3://test/some/prefix";
const SERIES: usize = 8;
const SAMPLES_PER_MINUTE: i64 = 2;
const MINUTE_MS: i64 = 60_000;
/// The longest wait for deletions. A failed deletion is retried after one minute, and then after two.
const DELETION_MAX: Duration = Duration::from_secs(300);

/// A cluster and its S3 service. The nodes come first, so that they are dropped before the service.
struct Cluster {
    nodes: Vec<Node>,
    proxy: FaultyProxy,
    service: Seaweed,
    _own: TempDir,
}

impl Cluster {
    fn start() -> Option<Self> {
        let own = tempfile::tempdir().unwrap();
        let folder = own.path().join("weed");
        std::fs::create_dir_all(&folder).unwrap();
        let service = Seaweed::start(&folder)?;
        let proxy = FaultyProxy::start(service.address);
        let variables = environment(proxy.address).map(|(name, value)| format!("{name}={value}"));
        // The launcher is leaked, because nodes reuse it when they restart.
        let launcher = ["env".to_owned()].into_iter().chain(variables).map(|word| &*word.leak());
        let launcher: &'static [&'static str] = launcher.collect::<Vec<_>>().leak();
        let peers: Vec<u16> = (0..3).map(|_| free_port()).collect();
        let nodes = peers.iter().enumerate().map(|(at, port)| {
            let folder = own.path().join(at.to_string());
            std::fs::create_dir_all(&folder).unwrap();
            let flags = [
                format!("--object-store={BUCKET}"),
                format!("--cluster.partitions={PARTITIONS}"),
                "--cluster.name=test".to_owned(),
                format!("--cluster.listen-address=127.0.0.1:{port}"),
                format!("--cluster.initial-nodes={}", list(&peers)),
                "--web.enable-admin-api".to_owned(),
                // Blocks span one minute, and are compacted in groups of twelve.
                "--storage.seal-interval=1m".to_owned(),
                "--query.timeout=20s".to_owned(),
                "--object-store.delete-delay=21s".to_owned(),
            ];
            let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
            Node::launch_by(launcher, Path::new(BINARY), &folder, NO_SCRAPES, &flags)
        });
        let cluster = Self { nodes: nodes.collect(), proxy, service, _own: own };
        cluster.wait_ready();
        Some(cluster)
    }

    /// Waits until the cluster can tolerate the loss of any node.
    fn wait_ready(&self) {
        for node in &self.nodes {
            eventually("a node is ready", || node.get("/-/ready").0 == 200);
        }
        wait_at_rest(&self.nodes[0], self.nodes.len());
    }

    /// Runs `pharos store` directly against the bucket, bypassing the proxy.
    fn store(&self, arguments: &[&str]) -> Output {
        let (command, flags) = arguments.split_first().unwrap();
        let mut program = binary();
        program.args(["store", *command, BUCKET]).args(flags).envs(environment(self.service.address));
        program.output().unwrap()
    }

    fn check(&self) -> Value {
        let output = self.store(&["check", "--deep", "--json"]);
        serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
    }
}

/// Writes all samples of `minutes` in time order through one node. Like a real sender, it retries until they are
/// accepted.
fn write(node: &Node, start_ms: i64, minutes: std::ops::Range<i64>) {
    let names: Vec<String> = (0..SERIES).map(|i| format!("i{i}")).collect();
    let labels: Vec<_> =
        names.iter().map(|name| [("__name__", "fed"), ("instance", name.as_str()), ("job", "s3")]).collect();
    for number in minutes.start * SAMPLES_PER_MINUTE..minutes.end * SAMPLES_PER_MINUTE {
        let sample = [(time_ms(start_ms, number), number as f64)];
        let series: Vec<_> = labels.iter().map(|labels| (labels.as_slice(), &sample[..])).collect();
        eventually("samples are taken", || {
            let (status, text) = node.write(&series);
            assert_ne!(status, 400, "a sender would drop them: {text}");
            if status != 204 {
                println!("sent again after {status} {text}");
            }
            status == 204
        });
    }
}

fn time_ms(start_ms: i64, number: i64) -> i64 {
    start_ms + number * (MINUTE_MS / SAMPLES_PER_MINUTE)
}

/// Asserts the count and the sum of all written samples.
fn assert_whole(node: &Node, start_ms: i64, minutes: i64, series: usize) {
    let count = minutes * SAMPLES_PER_MINUTE;
    let series = series as i64;
    let at = Some(time_ms(start_ms, count - 1) as f64 / 1000.0);
    let of = |function: &str| node.number(&format!("sum({function}_over_time(fed[1d]))"), at);
    assert_eq!(of("count"), Some((count * series) as f64), "minute {minutes}");
    assert_eq!(of("sum"), Some(((count - 1) * count / 2 * series) as f64), "minute {minutes}");
}

#[test]
fn a_bucket_at_a_bad_time_loses_nothing_doubles_nothing_and_keeps_no_rest() {
    let Some(mut cluster) = Cluster::start() else { return };
    let start_ms = aligned_past_ms(5);
    let mut minutes = 0;
    // Write 90 minutes in total, because a block is sealed once the newest sample is 65 minutes later.
    for round in 0..3 {
        let killed = round % 3;
        let queried = (round + 1) % 3;
        write(&cluster.nodes[queried], start_ms, minutes..minutes + 15);
        cluster.nodes[killed].kill();
        write(&cluster.nodes[queried], start_ms, minutes + 15..minutes + 30);
        minutes += 30;
        cluster.nodes[killed].relaunch();
        cluster.wait_ready();
        cluster.nodes.iter().for_each(|node| assert_whole(node, start_ms, minutes, SERIES));
    }
    let deleted =
        cluster.nodes[0].post("/api/v1/admin/tsdb/delete_series?match%5B%5D=fed{instance=%22i0%22}", &[], b"");
    assert_eq!(deleted.0, 204, "{}", deleted.1);
    cluster.nodes.iter().for_each(|node| assert_whole(node, start_ms, minutes, SERIES - 1));
    // Two of the faults apply only to conditional creates, and nodes seal on their own schedule.
    eventually("each kind of fault has happened", || cluster.proxy.faults().iter().all(|(_, count)| *count > 0));
    cluster.proxy.heal();

    let is_joined = || {
        let files: Value = serde_json::from_slice(&cluster.store(&["ls", "--json"]).stdout).unwrap();
        files["files"].as_array().unwrap().iter().any(|file| file["level"] == 1)
    };
    eventually("files are joined", is_joined);
    let at_rest = || {
        std::thread::sleep(Duration::from_secs(1));
        let found = cluster.check();
        found["retired"]["objects"] == 0 && found["unnamed"]["objects"] == 0
    };
    eventually_within(DELETION_MAX, "what is not used any more is deleted", at_rest);
    assert_eq!(cluster.check()["problems"], serde_json::json!([]));
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::relaunch);
    cluster.wait_ready();
    cluster.nodes.iter().for_each(|node| assert_whole(node, start_ms, minutes, SERIES - 1));
}

#[test]
fn a_member_restarts_and_serves_recent_samples_while_the_bucket_is_down() {
    let Some(mut cluster) = Cluster::start() else { return };
    cluster.proxy.heal();
    let start_ms = aligned_past_ms(3);
    write(&cluster.nodes[0], start_ms, 0..75);
    eventually("there are data files", || {
        String::from_utf8_lossy(&cluster.store(&["ls"]).stdout).contains("anonymous")
    });
    let secs = |number| time_ms(start_ms, number) as f64 / 1000.0;
    // Sealing is still going on, so the outage may start at any step of a commit.
    cluster.proxy.set_down(true);
    cluster.nodes[0].kill();
    cluster.nodes[0].restart();
    write(&cluster.nodes[0], start_ms, 75..76);
    assert_eq!(cluster.nodes[0].number("sum(fed)", Some(secs(151))), Some((151 * SERIES) as f64));
    let reports_the_outage = |node: &Node| node.get("/api/v1/status/cluster").1.contains("object_store_error");
    assert!(reports_the_outage(&cluster.nodes[0]));

    cluster.proxy.set_down(false);
    eventually("all nodes can use the bucket", || !reports_the_outage(&cluster.nodes[0]));
    let all = cluster.nodes[0].number("sum(count_over_time(fed[2h]))", Some(secs(151)));
    assert_eq!(all, Some((152 * SERIES) as f64));
}

#[test]
fn a_node_that_lacks_the_newest_manifests_gets_them_from_its_peers_while_the_bucket_is_down() {
    let Some(mut cluster) = Cluster::start() else { return };
    cluster.proxy.heal();
    let start_ms = aligned_past_ms(3);
    cluster.nodes[0].kill();
    write(&cluster.nodes[1], start_ms, 0..75);
    eventually("there are data files", || {
        String::from_utf8_lossy(&cluster.store(&["ls"]).stdout).contains("anonymous")
    });
    cluster.proxy.set_down(true);
    cluster.nodes[0].restart();
    let newest = time_ms(start_ms, 149) as f64 / 1000.0;
    assert_eq!(cluster.nodes[0].number("sum(fed)", Some(newest)), Some((149 * SERIES) as f64));
}
