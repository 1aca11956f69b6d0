//! Tests of the memory that reads need in a history whose series keep changing.

use pharos_memory::{MemoryBudget, MemoryError, MemoryKind};

use super::*;
use crate::datafile::FileCache;
use crate::object::faults::Operation;
use crate::select::{LookupError, LookupLimits};

const FILES: i64 = 40;
const PODS_PER_FILE: usize = 100;
/// Enough for a few indexes, but not for all of them or for all names of pods.
const REQUEST_BYTES_MAX: usize = 64 << 10;

pub(super) fn pod(file: i64, number: usize) -> String {
    format!("pod-{file:02}-{number:03}")
}

/// Returns a node that caches no index, and whose files each have other pods.
pub(super) async fn churned_node() -> TestNode {
    let mut node = TestNode::new();
    for file in 0..FILES {
        for number in 0..PODS_PER_FILE {
            node.append(&labels(&[("__name__", "up"), ("pod", &pod(file, number))]), file * BLOCK_MS, 1.0);
        }
    }
    node.append(&labels(&[("__name__", "up")]), (FILES + 1) * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), FILES as usize);
    node.cache = Arc::new(FileCache::new(0, node.metrics.clone()));
    node
}

pub(super) async fn values(
    node: &TestNode,
    label: &str,
    results_max: usize,
    budget: &MemoryBudget,
) -> Result<Vec<String>, LookupError> {
    let limits = LookupLimits { results_max, memory: Arc::new(budget.account(MemoryKind::Metadata)) };
    let all = request(Vec::new(), TimeRange::ALL);
    let lists = PartitionReader::label_values(vec![node.reader()], label, &all, &limits).await;
    assert_eq!(budget.used(), 0, "the lookup has ended");
    Ok(StringList::merge(&lists?, results_max).iter().map(str::to_owned).collect())
}

#[tokio::test]
async fn a_lookup_needs_memory_for_its_result_and_a_few_indexes() {
    let node = churned_node().await;
    let all = node.reader().select(&request(Vec::new(), TimeRange::ALL)).await.unwrap();
    assert!(all.memory_bytes() > 2 * REQUEST_BYTES_MAX);
    let budget = MemoryBudget::new(2 * REQUEST_BYTES_MAX);
    assert_eq!(values(&node, "__name__", usize::MAX, &budget).await.unwrap(), ["up"]);
    assert_eq!(values(&node, "pod", 2, &budget).await.unwrap(), [pod(0, 0), pod(0, 1)]);
    let all_pods = values(&node, "pod", usize::MAX, &budget).await;
    assert!(matches!(all_pods, Err(LookupError::Memory(MemoryError::TooMuch { .. }))), "{all_pods:?}");
    let all_pods = values(&node, "pod", usize::MAX, &MemoryBudget::unlimited()).await.unwrap();
    assert_eq!(all_pods.len(), FILES as usize * PODS_PER_FILE);
}

#[tokio::test]
async fn a_lookup_is_charged_before_it_loads_an_index() {
    let node = churned_node().await;
    node.faults.reject(Operation::Get, "/data/");
    let found = values(&node, "__name__", usize::MAX, &MemoryBudget::new(1_000)).await;
    assert!(matches!(found, Err(LookupError::Memory(_))), "{found:?}");
}

#[tokio::test]
async fn a_lookup_of_series_opens_no_further_file_once_it_has_enough() {
    let node = churned_node().await;
    let budget = MemoryBudget::new(2 * REQUEST_BYTES_MAX);
    let limits = LookupLimits { results_max: 10, memory: Arc::new(budget.account(MemoryKind::Metadata)) };
    let before = node.metrics.index_cache_misses.get();
    let found = PartitionReader::series(vec![node.reader()], &request(Vec::new(), TimeRange::ALL), &limits).await;
    assert_eq!(found.unwrap().len(), 10);
    assert_eq!(node.metrics.index_cache_misses.get() - before, 1);
}

#[tokio::test]
async fn a_selection_holds_only_the_indexes_that_match() {
    let node = churned_node().await;
    let one = pod(7, 7);
    for matcher in [Matcher::equal("pod", &one), Matcher::new(MatchOp::Regex, "pod", "pod-07-.07").unwrap()] {
        let select = async |range| node.reader().select(&request(vec![matcher.clone()], range)).await.unwrap();
        let of_all_files = select(TimeRange::ALL).await;
        let of_its_file = select(TimeRange::new(7 * BLOCK_MS, 8 * BLOCK_MS - 1)).await;
        assert_eq!(of_all_files.series_count(), 1);
        assert!(of_all_files.memory_bytes() < 2 * of_its_file.memory_bytes(), "{matcher}");
    }
}

#[tokio::test]
async fn a_repeated_selection_opens_only_its_matching_files_and_sees_new_ones() {
    let mut node = churned_node().await;
    node.cache = Arc::new(FileCache::new(crate::datafile::FILE_CACHE_BYTES_MAX, node.metrics.clone()));
    let opens = || node.metrics.index_cache_hits.get() + node.metrics.index_cache_misses.get();
    let select = async |file: i64, start_ms: i64| {
        let matchers = vec![Matcher::equal("pod", pod(file, 0).as_str())];
        let before = opens();
        let selection = node.reader().select(&request(matchers, TimeRange::new(start_ms, i64::MAX))).await.unwrap();
        (selection.series_count(), opens() - before)
    };

    assert_eq!(select(3, -2).await, (1, FILES as u64));
    assert_eq!(select(3, -1).await, (1, 1));
    assert_eq!(select(3, 4 * BLOCK_MS).await.0, 0);
    assert_eq!(select(FILES, 0).await.0, 0);

    node.append(&labels(&[("__name__", "up"), ("pod", &pod(FILES, 0))]), (FILES + 1) * BLOCK_MS, 1.0);
    node.append(&labels(&[("__name__", "up")]), (FILES + 4) * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.manifest().await.files.len(), FILES as usize + 1);
    assert_eq!(select(FILES, 0).await.0, 1);
}
