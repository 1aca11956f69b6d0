//! Tests of `pharos cluster grow`, `spread` and `unspread` on a single node, and the helpers that the tests of clusters
//! share.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use pharos_model::sample::STALE_NAN_BITS;
use pharos_test_server::{TestServer, metrics};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, binary, eventually, eventually_some, now_ms};
use crate::late_samples::metric;
use crate::{import, remote_write};

pub const MINUTE_MS: i64 = 60_000;
pub const OUT_OF_ORDER: &str = "storage: {tsdb: {out_of_order_time_window: 3h}}\n";
const STEP_MS: i64 = 20_000;
const QUERIES: [&str; 7] = [
    "fed_total",
    "rate(fed_total[3m])",
    "sum by (job) (resets(fed_total[10m]))",
    "count_over_time(fed_total[1d])",
    r#"max_over_time(fed_total{job="big", instance="i0"}[10m])"#,
    r#"fed_total{job="small", instance="i3"} offset 5m"#,
    r#"count(fed_total{job="big"})"#,
];

/// Runs `pharos cluster`, and returns whether it succeeded and all that it printed.
pub fn cluster_command(node: &Node, arguments: &[&str]) -> (bool, String) {
    let output = binary().args(["cluster", &format!("--url={}", node.url(""))]).args(arguments).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Makes a change that applies to the samples from `from_ms` on, and waits until it is active.
#[track_caller]
pub fn change_at(node: &Node, from_ms: i64, arguments: &[&str]) {
    let start = format!("--start={}", from_ms / 1000);
    let (succeeded, printed) = cluster_command(node, &[arguments, &[&start, "--timeout=1m"]].concat());
    assert!(succeeded, "{printed}");
    assert_eq!(newest_era(node)["from_ms"], from_ms, "{printed}");
}

pub fn newest_era(node: &Node) -> Value {
    node.data("/api/v1/status/cluster")["eras"].as_array().unwrap().last().cloned().unwrap_or_default()
}

/// Writes the same counters to a node under test and to a reference node that never changes.
pub struct Feed {
    pub start_ms: i64,
    reference: Node,
}

impl Feed {
    pub fn since(start_ms: i64) -> Self {
        Self { start_ms, reference: Node::start(OUT_OF_ORDER, &["--cluster.partitions=1", "--web.enable-admin-api"]) }
    }

    pub fn at(&self, minute: i64) -> i64 {
        self.start_ms + minute * MINUTE_MS
    }

    /// Writes eight small targets and one large one. Each counter resets and goes stale at its own times.
    pub fn write(&self, node: &Node, minutes: Range<i64>) {
        let steps = minutes.start * MINUTE_MS / STEP_MS..minutes.end * MINUTE_MS / STEP_MS;
        let value = |series: i64, step: i64| match (step + series) % 17 {
            0 => f64::from_bits(STALE_NAN_BITS),
            _ => ((step + 3 * series) % 23) as f64,
        };
        self.send(node, |series| {
            steps.clone().map(|step| (self.start_ms + step * STEP_MS, value(series, step))).collect()
        });
    }

    /// Writes one more sample of each series, which may be out of order.
    pub fn write_at(&self, node: &Node, ts: i64) {
        self.send(node, |series| vec![(ts, series as f64)]);
    }

    fn send(&self, node: &Node, samples: impl Fn(i64) -> Vec<(i64, f64)>) {
        let names: Vec<String> = (0..24).map(|at| format!("i{at}")).collect();
        let labels = names.iter().enumerate().map(|(at, name)| {
            let (instance, job) = if at < 8 { (name.as_str(), "small") } else { ("i0", "big") };
            [("__name__", "fed_total"), ("id", name.as_str()), ("instance", instance), ("job", job)]
        });
        let all: Vec<_> = labels.zip((0..).map(samples)).collect();
        let series: Vec<_> = all.iter().map(|(labels, samples)| (&labels[..], &samples[..])).collect();
        for node in [node, &self.reference] {
            eventually("the samples are accepted", || {
                let (status, body) = node.write(&series);
                assert_ne!(status, 400, "{body}");
                status == 204
            });
        }
    }

    pub fn delete(&self, node: &Node, minutes: Range<i64>) {
        let start = self.at(minutes.start) / 1000;
        let end = self.at(minutes.end) / 1000;
        let path = format!("/api/v1/admin/tsdb/delete_series?match%5B%5D=%7Bid=~%22i1.*%22%7D&start={start}&end={end}");
        for node in [node, &self.reference] {
            assert_eq!(node.post(&path, &[], b""), (204, String::new()));
        }
    }

    /// Asserts that a node gives the same responses as the reference, for the first `minutes`.
    #[track_caller]
    pub fn assert_same(&self, node: &Node, minutes: i64) {
        let start = self.start_ms / 1000;
        let end = self.at(minutes) / 1000;
        let encode = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
        let ranges =
            QUERIES.map(|query| format!("query_range?query={}&start={start}&end={end}&step=50", encode(query)));
        let others = [
            format!("query?query=fed_total%5B1d%5D&time={end}"),
            format!("series?match%5B%5D=fed_total&start={start}&end={end}"),
            format!("label/id/values?match%5B%5D={}&start={start}&end={end}", encode(r#"{job="big", instance="i0"}"#)),
        ];
        for path in ranges.iter().chain(&others).map(|path| format!("/api/v1/{path}")) {
            let [got, expected] = [node, &self.reference].map(|node| {
                let data = node.data(&path);
                let mut list = data.get("result").unwrap_or(&data).as_array().unwrap().clone();
                list.sort_by_key(Value::to_string);
                list
            });
            assert!(!expected.is_empty(), "{path}");
            assert_eq!(got, expected, "{path}");
        }
    }
}

/// Returns the partitions that have data files.
pub fn partitions_with_files(objects: &std::path::Path) -> usize {
    let listed = binary().args(["store", "ls", "--json"]).arg(objects).output().unwrap();
    let listed: Value = serde_json::from_slice(&listed.stdout).unwrap_or_default();
    let files = listed["files"].as_array().into_iter().flatten();
    files.filter_map(|file| file["partition"].as_u64()).collect::<std::collections::BTreeSet<_>>().len()
}

/// Draws four changes within the first 20 minutes, each with its minute. The first is a growth.
fn histories() -> impl Strategy<Value = Vec<(i64, Vec<String>)>> {
    prop::collection::vec((1..=3_i64, 0..3_u8, 1..=2_u16), 4).prop_map(|steps| {
        let mut minute = 6;
        let mut partitions = 2;
        let mut is_spread = false;
        let change = |(at, (minutes, kind, added)): (usize, (i64, u8, u16))| {
            minute += minutes;
            let command = if at == 0 || kind == 0 {
                partitions += added;
                format!("grow --partitions={partitions}")
            } else {
                is_spread = !is_spread;
                let spread = if kind == 1 { "spread --job=big" } else { "spread --job=big --instance=i0" };
                if is_spread { spread } else { "unspread --job=big" }.to_owned()
            };
            (minute, command.split(' ').map(str::to_owned).collect())
        };
        steps.into_iter().enumerate().map(change).collect()
    })
}

/// Each run checks one random history. `PROPTEST_RNG_SEED` repeats it.
#[test]
fn queries_across_changes_are_the_same_in_heads_files_and_downsampled_files() {
    let history = histories().new_tree(&mut TestRunner::default()).unwrap().current();
    println!("changes by minute: {history:?}");
    // Prefer a memory file system, because compaction does not run on a disk that is 90% full.
    let store = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap();
    let url = format!("--object-store=file://{}", store.path().display());
    let flags = [
        &url,
        "--cluster.partitions=2",
        "--storage.seal-interval=1m",
        "--storage.downsampling",
        "--web.enable-admin-api",
    ];
    let mut node = Node::start(OUT_OF_ORDER, &flags);
    let feed = Feed::since(aligned_past_ms(3));
    feed.write(&node, 0..5);
    feed.assert_same(&node, 20);
    for (minute, command) in &history {
        change_at(&node, feed.at(*minute), &Vec::from_iter(command.iter().map(String::as_str)));
    }
    feed.write(&node, 5..20);
    let write_around_starts = |node: &Node, distance_ms: i64| {
        let starts = history.iter().map(|(minute, _)| feed.at(*minute));
        starts.flat_map(|ts| [ts - distance_ms, ts + distance_ms]).for_each(|ts| feed.write_at(node, ts));
    };
    write_around_starts(&node, 1);
    feed.assert_same(&node, 20);

    node.kill();
    node.restart();
    feed.write(&node, 20..130);
    eventually("there are downsampled files", || {
        let partitions = partitions_with_files(store.path());
        partitions > 2 && metric(&node, r#"pharos_storage_downsampled_files{resolution="5m"}"#) > partitions as f64
    });
    feed.assert_same(&node, 130);
    let start = feed.at(10) / 1000;
    let end = feed.at(30) / 1000;
    let path = format!("/api/v1/query_range?query=max_over_time(fed_total[10m])&start={start}&end={end}&step=10m");
    let downsampled = eventually_some("they are read", || Some(node.data(&path)).filter(|it| it["resolution"] == "5m"));
    assert_eq!(downsampled["result"], feed.reference.data(&path)["result"]);
    // These blocks are sealed by now, so the samples go to late heads.
    write_around_starts(&node, 2);
    feed.assert_same(&node, 130);
    feed.delete(&node, 6..14);
    feed.assert_same(&node, 130);
}

#[test]
fn scrapes_rules_and_remote_write_continue_without_a_gap() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let scrapes = AtomicU64::new(0);
    let exporter = runtime.block_on(TestServer::start(move |_| {
        let count = scrapes.fetch_add(1, Ordering::Relaxed);
        metrics((0..12).map(|id| format!("scraped_total{{id=\"{id}\"}} {count}\n")).collect::<String>())
    }));
    let own = tempfile::tempdir().unwrap();
    let mut destination = Node::start(NO_SCRAPES, &[]);
    let rules =
        "groups: [{name: g, interval: 1s, rules: [{alert: Waiting, expr: 'count(scraped_total) == 12', for: 1h}]}]";
    std::fs::write(own.path().join("my.rules"), rules).unwrap();
    // The interval is also the timeout, and a scrape that times out would mark the series stale.
    let job = format!("{{job_name: j, scrape_interval: 2s, static_configs: [{{targets: ['{}']}}]}}", exporter.address);
    let config = format!("{}rule_files: [my.rules]\nscrape_configs: [{job}]\n", remote_write::config(&destination, ""));
    let node = Node::start_in(
        own.path(),
        &config,
        &["--cluster.partitions=1", "--storage.seal-interval=6s", "--web.enable-admin-api"],
    );
    let active_at = || node.data("/api/v1/alerts")["alerts"][0]["activeAt"].take();
    eventually("all series arrive and the alert is pending", || {
        destination.number("count(scraped_total)", None) == Some(12.0) && active_at().is_string()
    });
    let before_ms = now_ms();
    let pending_since = active_at();

    destination.kill();
    for change in [&["grow", "--partitions=4"], &["spread", "--job=j"]] {
        let (succeeded, printed) = cluster_command(&node, change);
        assert!(succeeded, "{printed}");
    }
    let end_ms = newest_era(&node)["from_ms"].as_i64().unwrap() + 4000;
    let has_passed = |node: &Node| node.number("min(timestamp(scraped_total))", None) > Some(end_ms as f64 / 1000.0);
    eventually("both changes have taken effect", || has_passed(&node));
    destination.restart();
    eventually("the destination has caught up", || has_passed(&destination));

    let samples = |node: &Node| {
        node.number(
            &format!("sum(count_over_time(scraped_total[{}ms]))", end_ms - before_ms),
            Some(end_ms as f64 / 1000.0),
        )
    };
    assert_eq!(samples(&destination), samples(&node));
    let every_step = format!("min_over_time((count(scraped_total) or vector(0))[{}ms:50ms])", end_ms - before_ms);
    assert_eq!(node.number(&every_step, Some(end_ms as f64 / 1000.0)), Some(12.0), "no series was marked stale");
    assert_eq!(active_at(), pending_since);
    let federated = node.get("/federate?match%5B%5D=scraped_total").1;
    assert_eq!(federated.lines().filter(|line| line.starts_with("scraped_total")).count(), 12, "{federated}");
}

#[test]
fn blocks_are_imported_across_changes() {
    let node = Node::start(
        NO_SCRAPES,
        &["--cluster.partitions=2", "--storage.seal-interval=1m", "--web.enable-admin-api", import::CENTURY],
    );
    change_at(&node, import::START_MS + MINUTE_MS, &["grow", "--partitions=7"]);
    change_at(&node, import::START_MS + 3 * MINUTE_MS, &["spread", "--job=a"]);
    for _ in 0..2 {
        let imported = import::import(&import::kept_block(), &node, &[]);
        assert!(imported.status.success(), "{imported:?}");
        import::check(&import::found(&node));
    }
}

#[test]
fn a_start_that_has_passed_is_postponed() {
    let node = Node::start(NO_SCRAPES, &["--cluster.partitions=2", "--web.enable-admin-api"]);
    let feed = Feed::since(aligned_past_ms(5));
    feed.write(&node, 0..130);
    let (succeeded, printed) =
        cluster_command(&node, &["grow", "--partitions=4", &format!("--start={}", feed.at(120) / 1000)]);
    assert!(succeeded && newest_era(&node)["from_ms"].as_i64() > Some(now_ms()), "{printed}");
    feed.write(&node, 130..135);
    feed.assert_same(&node, 135);
}

#[test]
fn bad_requests_change_nothing() {
    let node = Node::start(NO_SCRAPES, &["--cluster.partitions=2", "--web.enable-admin-api"]);
    for (arguments, reason) in [
        (&["grow", "--partitions=1"][..], "partitions cannot be removed"),
        (&["grow", "--partitions=1025"], "from 1 to 1024"),
        (&["grow", "--partitions=4", "--start=2999-01-01T00:00:00Z"], "more than a week"),
        (&["grow", "--partitions=4", "--start=soon"], "start"),
        (&["spread", "--job="], "no job"),
        (&["spread", "--job=j", "--tenant=a/b"], "tenant"),
    ] {
        let (succeeded, printed) = cluster_command(&node, arguments);
        assert!(!succeeded && printed.contains(reason), "{arguments:?}: {printed}");
    }
    let (succeeded, printed) = cluster_command(&node, &["grow", "--partitions=2"]);
    assert!(succeeded && printed.contains("nothing to change"), "{printed}");
    assert_eq!(newest_era(&node), Value::Null);
}
