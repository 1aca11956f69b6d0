//! Tests of `pharos import`. Queries return each sample of the imported blocks exactly once, even if processes are
//! killed during the import.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use pharos_fs::Disk;
use pharos_model::sample::is_stale;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_test_server::seaweed::{Seaweed, environment};
use prometheus::Registry;
use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{NO_SCRAPES, Node, binary, eventually};

/// The retention that an import of the fixture block needs.
pub const CENTURY: &str = "--storage.tsdb.retention.time=100y";
/// The start time of the fixture block, in milliseconds.
pub const START_MS: i64 = 1_700_006_400_000;
/// A range that covers the whole block.
const DAY: &str = "[25h]";
const END: Option<f64> = Some((START_MS / 1000 + 24 * 3600) as f64);

/// Returns the path of the fixture block, which Prometheus wrote and which has chunks of every encoding.
pub fn kept_block() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("storage/tsdb-block/testdata/encodings")
}

pub fn import(folder: &Path, node: &Node, arguments: &[&str]) -> Output {
    importing(folder, node).args(arguments).output().unwrap()
}

fn importing(folder: &Path, node: &Node) -> Command {
    let mut command = binary();
    command.arg("import").arg(folder).arg(format!("--url={}", node.url(""))).arg("--distinct-label=site");
    command
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Returns the samples that Prometheus reads from the block, as a query shows them. For each metric, they are the
/// timestamp with the value, or with the count and the sum.
fn expected() -> BTreeMap<String, Vec<(i64, Vec<f64>)>> {
    let text = std::fs::read_to_string(kept_block().join("samples.txt")).unwrap();
    let mut all = BTreeMap::<String, Vec<_>>::new();
    let mut name = String::new();
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("{__name__=\"") {
            name = rest.split('"').next().unwrap().to_owned();
            continue;
        }
        let words: Vec<&str> = line.split(' ').collect();
        let offset: i64 = words[0].parse().unwrap();
        let float = |at: usize| f64::from_bits(u64::from_str_radix(words[at], 16).unwrap());
        // The count and sum of a histogram follow its hint, schema and zero bucket.
        let values = if words.len() == 3 { vec![float(2)] } else { vec![float(6), float(7)] };
        let deleted = name == "float"
            && [(30_000, 60_000), (100_000, 130_000)].iter().any(|(from, to)| (*from..=*to).contains(&offset));
        if !deleted && !is_stale(*values.last().unwrap()) {
            all.entry(name.clone()).or_default().push((START_MS + offset, values));
        }
    }
    all
}

pub fn found(node: &Node) -> BTreeMap<String, Vec<(i64, Vec<f64>)>> {
    let number = |value: &Value| value.as_str().unwrap().parse::<f64>().unwrap();
    let time = |sample: &Value| (sample[0].as_f64().unwrap() * 1000.0).round() as i64;
    let result = node.query(&format!("{{job=\"a\"}}{DAY}"), END);
    let of = |series: &Value| {
        let floats = series["values"].as_array().into_iter().flatten();
        let floats = floats.map(|sample| (time(sample), vec![number(&sample[1])]));
        let histograms = series["histograms"].as_array().into_iter().flatten();
        let histograms =
            histograms.map(|sample| (time(sample), vec![number(&sample[1]["count"]), number(&sample[1]["sum"])]));
        (series["metric"]["__name__"].as_str().unwrap().to_owned(), floats.chain(histograms).collect())
    };
    result.as_array().unwrap().iter().map(of).collect()
}

pub fn check(found: &BTreeMap<String, Vec<(i64, Vec<f64>)>>) {
    let expected = expected();
    assert_eq!(found.keys().collect::<Vec<_>>(), expected.keys().collect::<Vec<_>>());
    for (name, samples) in &expected {
        // Compare as text, because NaN is not equal to itself.
        assert_eq!(format!("{:?}", found[name]), format!("{samples:?}"), "{name}");
    }
}

#[test]
fn queries_return_the_samples_of_an_imported_block() {
    let node = Node::start(NO_SCRAPES, &[CENTURY]);
    let listed = import(&kept_block(), &node, &["--dry-run"]);
    let table = text(&listed);
    assert!(listed.status.success() && table.contains("2023-11-15T00:00:00Z") && table.contains(" 11 "), "{table}");
    assert_eq!(found(&node).len(), 0);
    // This query caches a result from before the import, which must not be used afterwards.
    let range = format!(
        "/api/v1/query_range?query=count(float)&start={}&end={}&step=60",
        START_MS / 1000,
        START_MS / 1000 + 600
    );
    assert_eq!(node.data(&range)["result"].as_array().unwrap().len(), 0);
    let output = import(&kept_block(), &node, &[]);
    assert!(output.status.success(), "{}", text(&output));
    check(&found(&node));
    assert_eq!(node.data(&range)["result"].as_array().unwrap().len(), 1);
    let files = node.data_files();
    let again = import(&kept_block(), &node, &[]);
    assert!(again.status.success() && text(&again).contains("imported already"), "{}", text(&again));
    assert_eq!(node.data_files(), files);
    check(&found(&node));
}

#[test]
fn blocks_come_from_a_bucket_and_leave_no_download() {
    let own = tempfile::tempdir().unwrap();
    let store = own.path().join("weed");
    let downloads = own.path().join("downloads");
    [&store, &downloads].into_iter().for_each(|folder| std::fs::create_dir(folder).unwrap());
    let Some(service) = Seaweed::start(&store) else { return };
    let environment = environment(service.address).map(|(name, value)| (name.to_owned(), value));
    let _ = pharos_http_client::crypto_provider().install_default();
    let metrics = ObjectMetrics::register(&Registry::new()).unwrap();
    let bucket = Bucket::open("s3://test/thanos", environment.clone(), Arc::new(Disk), metrics).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for file in ["index", "tombstones", "chunks/000001", "meta.json"] {
            let bytes = std::fs::read(kept_block().join(file)).unwrap();
            bucket.put(&format!("01HF8Q2ZZZ000000000000TEST/{file}"), bytes.into()).await.unwrap();
        }
    });
    let node = Node::start(NO_SCRAPES, &[CENTURY]);
    let from_bucket = |download_dir: &Path| {
        let mut command = importing(Path::new("s3://test/thanos"), &node);
        command.arg("--download-dir").arg(download_dir).envs(environment.clone()).output().unwrap()
    };
    let refused = from_bucket(&kept_block().join("index"));
    assert!(!refused.status.success() && text(&refused).contains("--download-dir"), "{}", text(&refused));
    let output = from_bucket(&downloads);
    assert!(output.status.success(), "{}", text(&output));
    check(&found(&node));
    assert_eq!(std::fs::read_dir(&downloads).unwrap().count(), 0);
}

/// Creates blocks like those of a Thanos with many sources. Each has the same series with a different site.
pub fn blocks(count: usize) -> TempDir {
    let own = tempfile::tempdir().unwrap();
    let meta = std::fs::read_to_string(kept_block().join("meta.json")).unwrap();
    for at in 0..count {
        let ulid = format!("01HF8Q2ZZZ{at:016}");
        let folder = own.path().join(&ulid);
        std::fs::create_dir_all(folder.join("chunks")).unwrap();
        for file in ["index", "chunks/000001"] {
            std::fs::copy(kept_block().join(file), folder.join(file)).unwrap();
        }
        let labels = format!(r#","version":1,"thanos":{{"labels":{{"site":"s{at}","replica":"r"}}}}"#);
        let meta = meta.replace("01HF8Q2ZZZ000000000000TEST", &ulid).replace(r#","version":1"#, &labels);
        std::fs::write(folder.join("meta.json"), meta).unwrap();
    }
    own
}

/// Returns the number of samples that the node has from each of these blocks.
pub fn counts(node: &Node) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for series in node.query(&format!("{{replica=\"r\"}}{DAY}"), END).as_array().unwrap() {
        let samples = ["values", "histograms"].map(|kind| series[kind].as_array().map_or(0, Vec::len));
        let site = series["metric"]["site"].as_str().unwrap().to_owned();
        *counts.entry(site).or_default() += samples[0] + samples[1];
    }
    counts
}

#[test]
fn an_import_goes_on_after_a_kill_of_either_side() {
    const BLOCKS: usize = 40;
    let mut node = Node::start(NO_SCRAPES, &["--storage.checkpoint-interval=1s", CENTURY]);
    let folder = blocks(BLOCKS);
    let command = || importing(folder.path(), &node).stdout(Stdio::null()).spawn().unwrap();
    let mut first = command();
    eventually("some blocks are there", || node.data_files() >= 5);
    first.kill().unwrap();
    first.wait().unwrap();
    let there = node.data_files();
    let mut second = command();
    eventually("some more are there", || node.data_files() >= there + 5);
    node.kill();
    node.restart();
    assert!(second.wait().unwrap().success());
    // These blocks have no tombstones, so they also contain the samples that are deleted in the fixture block.
    let deleted = 3 + 2;
    let samples: usize = expected().values().map(Vec::len).sum::<usize>() + deleted;
    let counts = counts(&node);
    assert_eq!(counts.len(), BLOCKS);
    assert!(counts.values().all(|count| *count == samples), "{samples}: {counts:?}");
    let again = import(folder.path(), &node, &[]);
    assert_eq!(text(&again).matches("imported already").count(), BLOCKS, "{}", text(&again));
}

#[test]
fn a_failed_import_reports_its_reason() {
    let node = Node::start(NO_SCRAPES, &["--storage.tsdb.retention.time=30d"]);
    let old = import(&kept_block(), &node, &[]);
    assert!(old.status.code() == Some(1) && text(&old).contains("retention, which is 30d"), "{}", text(&old));
    let empty = tempfile::tempdir().unwrap();
    let nothing = import(empty.path(), &node, &[]);
    assert!(nothing.status.code() == Some(1) && text(&nothing).contains("has no blocks"), "{}", text(&nothing));

    let node = Node::start(NO_SCRAPES, &[CENTURY]);
    let folder = blocks(2);
    let damaged = folder.path().join("01HF8Q2ZZZ0000000000000000/index");
    let mut index = std::fs::read(&damaged).unwrap();
    // This byte is in the symbol table, which all series need.
    index[100] ^= 1;
    std::fs::write(&damaged, index).unwrap();
    let partly = import(folder.path(), &node, &[]);
    assert!(partly.status.code() == Some(1) && text(&partly).contains("it is damaged"), "{}", text(&partly));
    assert_eq!(counts(&node).len(), 1);
    for body in [&b""[..], b"\x05\0\0\0hello", &[0; 100]] {
        let (status, response) = node.post("/api/v1/import", &[], body);
        assert!(status == 422, "{status} {response}");
    }
}
