//! Tests of readers that have looked up their manifests in advance.

use futures::FutureExt;

use super::*;
use crate::seal::Sealer;

async fn looked_up(node: &TestNode) -> PartitionReader {
    PartitionReader::with_current_manifests(vec![node.reader()], &tenant()).await.unwrap().remove(0)
}

async fn count_samples(reader: &PartitionReader) -> Result<usize, crate::read::ReadError> {
    let mut selection = reader.select(&request(Vec::new(), TimeRange::ALL)).await?;
    let mut count = 0;
    let mut samples = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await? {
        for i in 0..batch.len() {
            count += batch.samples(i, &mut samples)?.ts.len();
        }
    }
    Ok(count)
}

#[tokio::test]
async fn a_small_read_with_a_known_manifest_waits_for_nothing() {
    let node = TestNode::new();
    let reader = looked_up(&node).await;
    node.append(&labels(&[("__name__", "m")]), 1, 1.0);
    let _pause = node.faults.pause_after(0);
    assert_eq!(count_samples(&reader).now_or_never().unwrap().unwrap(), 1);
    reader.changes_since(&tenant(), 0, None).now_or_never().unwrap().unwrap();
    assert!(count_samples(&node.reader()).now_or_never().is_none(), "another reader waits for the lookup");
}

#[tokio::test]
async fn samples_that_another_node_seals_after_the_lookup_are_still_read() {
    let node = TestNode::new();
    (0..3 * BLOCK_MS).step_by(10_000).for_each(|ts| node.append(&labels(&[("__name__", "m")]), ts, 1.0));
    let reader = looked_up(&node).await;
    // The leader has a catalog of its own, so this node learns of the seal only through its head.
    let leader = node.peer();
    let sealer = Sealer { catalog: leader.catalog.clone(), ..node.sealer() };
    sealer.run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(node.partition.extent(&tenant()).unwrap().dropped_until_ms, 2 * BLOCK_MS);
    assert_eq!(count_samples(&reader).await.unwrap(), 30);
}

#[tokio::test]
async fn a_newer_manifest_that_the_node_has_loaded_replaces_the_known_one() {
    let node = sealed_node().await;
    let reader = looked_up(&node).await;
    let before = count_samples(&reader).await.unwrap();
    let delete = Edit::Delete { matchers: vec![Matcher::equal("__name__", "old")], range: TimeRange::ALL };
    node.catalog.begin_change(&tenant()).await.commit(&delete, owner(1), 0).await.unwrap();
    assert_eq!(count_samples(&reader).await.unwrap(), before - 10);
}

#[tokio::test]
async fn series_are_bounded_once_their_files_are_open() {
    let node = sealed_node().await;
    let both = |start_ms| request(vec![Matcher::equal("__name__", "both")], TimeRange::new(start_ms, i64::MAX));
    let reader = looked_up(&node).await;
    let bound = |start_ms| PartitionReader::series_bound(std::slice::from_ref(&reader), &both(start_ms));
    assert_eq!(bound(2 * BLOCK_MS), Some(1));
    assert_eq!(bound(BLOCK_MS), None);
    count_samples(&reader).await.unwrap();
    assert_eq!(bound(BLOCK_MS), Some(2));
}

#[tokio::test]
async fn a_partition_has_nothing_only_if_its_head_and_its_files_lack_the_series() {
    let node = sealed_node().await;
    let reader = looked_up(&node).await;
    let has_nothing =
        |name, end_ms| reader.has_nothing(&request(vec![Matcher::equal("__name__", name)], TimeRange::new(0, end_ms)));
    assert!(!has_nothing("other", i64::MAX), "the files are not open");
    count_samples(&reader).await.unwrap();
    assert_eq!(["old", "new", "other"].map(|name| has_nothing(name, i64::MAX)), [false, false, true]);
    assert_eq!([2 * BLOCK_MS - 1, 2 * BLOCK_MS].map(|end_ms| has_nothing("new", end_ms)), [true, false]);

    // Another node seals the series, so that neither the head nor the known manifest has it.
    node.append(&labels(&[("__name__", "both"), ("job", "x")]), 6 * BLOCK_MS, 1.0);
    let leader = node.peer();
    Sealer { catalog: leader.catalog.clone(), ..node.sealer() }.run(&tenant(), owner(1), 0).await.unwrap();
    assert!(!has_nothing("new", 2 * BLOCK_MS));
}
