//! Tests of readers that have looked up their manifests in advance.

use futures::FutureExt;

use super::*;
use crate::seal::Sealer;

async fn looked_up(node: &TestNode) -> PartitionReader {
    PartitionReader::with_current_manifests(vec![node.reader()], &tenant()).await.unwrap().remove(0)
}

async fn count_samples(reader: &PartitionReader) -> Result<usize, crate::read::ReadError> {
    let mut selection = reader.select(&request(Vec::new(), TimeRange::ALL)).await?;
    let (mut count, mut samples) = (0, SampleColumns::default());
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
async fn the_series_of_a_head_are_bounded_only_where_no_file_is_read() {
    let node = sealed_node().await;
    let both = |start_ms| request(vec![Matcher::equal("__name__", "both")], TimeRange::new(start_ms, i64::MAX));
    let reader = looked_up(&node).await;
    assert_eq!(reader.head_series_bound(&both(2 * BLOCK_MS)), Some(1));
    assert_eq!(reader.head_series_bound(&both(BLOCK_MS)), None);
}
