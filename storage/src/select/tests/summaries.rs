//! Tests that label summaries spare indexes, and never change a result.

use std::time::Duration;

use bytes::Bytes;
use pharos_memory::MemoryBudget;
use pharos_model::{MatchOp, Matcher, StringList, TimeRange};

use super::long_history::{churned_node, pod, values};
use crate::datafile::{FileCache, LabelSummary};
use crate::deletion::Deletion;
use crate::manifest::Edit;
use crate::object::faults::Operation;
use crate::select::PartitionReader;
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, request, tenant, up_to};

const KEY: &str = "summaries-v1/anonymous/00007.summary";
const FILES: u64 = 41;

/// Returns a node whose last file has the only series of the metric `rare`.
async fn node() -> TestNode {
    let mut node = churned_node().await;
    node.append(&labels(&[("__name__", "rare"), ("pod", "lone"), ("user", "secret")]), 41 * BLOCK_MS, 1.0);
    node.append(&labels(&[("__name__", "up")]), 43 * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.restart();
    node
}

async fn summarize(node: &TestNode) {
    node.manifest().await;
    node.compactor().summarize(&tenant(), owner(1)).await;
}

/// Returns the result of a read on a restarted node, and the number of indexes that it has loaded.
async fn cold<T>(node: &mut TestNode, read: impl AsyncFnOnce(&TestNode) -> T) -> (T, u64) {
    node.restart();
    let before = node.metrics.index_cache_misses.get();
    (read(node).await, node.metrics.index_cache_misses.get() - before)
}

async fn metric_names(node: &TestNode) -> Vec<String> {
    values(node, "__name__", usize::MAX, &MemoryBudget::unlimited()).await.unwrap()
}

#[tokio::test]
async fn a_selector_opens_only_the_files_that_may_match() {
    let cases = [
        (MatchOp::Equal, "pod", pod(7, 7), 1),
        (MatchOp::Equal, "__name__", "rare".into(), 1),
        (MatchOp::Equal, "pod", "none".into(), 0),
        (MatchOp::Equal, "other", "lone".into(), 0),
        (MatchOp::Regex, "pod", format!("{}|lone", pod(3, 0)), 2),
        (MatchOp::Regex, "user", "s.*".into(), 1),
        (MatchOp::NotEqual, "user", String::new(), 1),
        (MatchOp::Regex, "pod", "pod-07.*".into(), FILES),
        (MatchOp::Regex, "pod", "lone|".into(), FILES),
        (MatchOp::NotEqual, "__name__", "up".into(), FILES),
    ];
    let plain = node().await;
    let mut summarized = node().await;
    summarize(&summarized).await;
    for (op, name, value, loads) in cases {
        let matchers = vec![Matcher::new(op, name, &*value).unwrap()];
        let read = async |node: &TestNode| {
            let all = request(matchers.clone(), TimeRange::ALL);
            let series = PartitionReader::series(vec![node.reader()], &all, &up_to(10_000)).await.unwrap();
            (series, node.dump_matching(matchers.clone(), TimeRange::ALL).await.unwrap())
        };
        assert_eq!(cold(&mut summarized, read).await, (read(&plain).await, loads), "{matchers:?}");
    }
}

#[tokio::test]
async fn a_lookup_opens_only_the_files_at_its_edges_and_those_with_many_values() {
    let mut node = node().await;
    summarize(&node).await;
    assert_eq!(cold(&mut node, metric_names).await, (vec!["rare".to_owned(), "up".to_owned()], 0));
    let pods = async |node: &TestNode| values(node, "pod", usize::MAX, &MemoryBudget::unlimited()).await.unwrap().len();
    assert_eq!(cold(&mut node, pods).await, (4_001, FILES - 1));
    for (end_ms, expected) in [(i64::MAX, "__name__ pod user"), (40 * BLOCK_MS, "__name__ pod")] {
        let names = async |node: &TestNode| {
            let request = request(Vec::new(), TimeRange::new(0, end_ms));
            let lists = PartitionReader::label_names(vec![node.reader()], &request, &up_to(10)).await.unwrap();
            Vec::from_iter(StringList::merge(&lists, 10).iter()).join(" ")
        };
        assert_eq!(cold(&mut node, names).await, (expected.to_owned(), 0));
    }
}

#[tokio::test]
async fn a_summary_that_is_damaged_unreadable_or_full_costs_only_time() {
    let mut node = node().await;
    let (expected, loads) = cold(&mut node, metric_names).await;
    assert_eq!(loads, FILES);

    node.cache = FileCache::new(20_000, node.metrics.clone()).into();
    summarize(&node).await;
    let omitted = node.metrics.summary_omitted_files.get();
    assert!((1..FILES).contains(&omitted), "{omitted}");
    assert_eq!(cold(&mut node, metric_names).await, (expected.clone(), omitted));

    summarize(&node).await;
    node.bucket.put(KEY, Bytes::from("damaged")).await.unwrap();
    assert_eq!(metric_names(&node).await, expected);
    node.clock.advance(Duration::from_hours(24));
    summarize(&node).await;
    assert_eq!(cold(&mut node, metric_names).await, (expected.clone(), 0));

    let without_summary = async |node: &TestNode| {
        node.faults.reject(Operation::Get, "summaries-v1");
        metric_names(node).await
    };
    assert_eq!(cold(&mut node, without_summary).await, (expected, FILES));
}

#[tokio::test]
async fn deleted_series_are_hidden_at_once_and_then_leave_the_summary() {
    let mut node = node().await;
    let has_secret = async |node: &TestNode| {
        summarize(node).await;
        String::from_utf8_lossy(&node.bucket.get(KEY).await.unwrap()).contains("secret")
    };
    assert!(has_secret(&node).await);
    let matchers = [Matcher::equal("user", "secret")];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::ALL };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    assert_eq!(cold(&mut node, metric_names).await.0, ["up"]);
    node.compact(owner(1)).await.unwrap();
    assert_eq!(cold(&mut node, metric_names).await.0, ["up"]);
    assert!(!has_secret(&node).await);

    let expire = Edit::RemoveFiles(node.manifest().await.files.iter().map(|file| file.key.clone()).collect());
    node.catalog.begin_change(&tenant()).await.commit(&expire, owner(1), 0).await.unwrap();
    summarize(&node).await;
    assert!(!node.bucket.exists(KEY).await.unwrap());
}

#[test]
fn the_kept_summary_opens_and_no_change_of_it_causes_a_panic() {
    let kept = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/summaries/v1.summary")).unwrap();
    let matching = |summary: &LabelSummary, name: &str, value: &str| {
        let requirement = summary.requirement(&Matcher::equal(name, value)).unwrap();
        summary.file_ids().filter(|id| summary.file(*id).unwrap().may_meet(&requirement)).count()
    };
    let summary = LabelSummary::decode(&kept).unwrap();
    assert_eq!(summary.encode(), kept);
    assert_eq!([matching(&summary, "pod", &pod(7, 7)), matching(&summary, "__name__", "up")], [1, FILES as usize]);
    let end = kept.len() - 4;
    for at in (0..400).chain(end - 40..end) {
        let mut changed = kept.clone();
        changed[at] ^= 0x41;
        assert!(LabelSummary::decode(&changed).is_err());
        let checksum = crc32fast::hash(&changed[..end]);
        changed[end..].copy_from_slice(&checksum.to_le_bytes());
        if let Ok(summary) = LabelSummary::decode(&changed) {
            assert!(matching(&summary, "pod", &pod(7, 7)) <= FILES as usize);
        }
    }
}
