//! Tests of selections that need only some labels.

use super::*;
use crate::read::NameTag;
use crate::seal::Sealer;

/// Returns the labels and the number of samples of each series, of which only the job was asked for.
async fn by_job(node: &TestNode, range: TimeRange) -> Vec<(String, usize)> {
    let request = request(Vec::new(), range);
    let selections = PartitionReader::select_some(vec![node.reader()], &request, Projection::of(["job"]));
    let mut selection = selections.await.unwrap().remove(0);
    let mut found = Vec::new();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            let samples = batch.samples(i, &mut SampleColumns::default()).unwrap().ts.len();
            found.push((LabelSet::from_canonical(batch.label_bytes(i)).unwrap().to_string(), samples));
        }
    }
    found
}

async fn sample_counts(node: &TestNode) -> Vec<usize> {
    by_job(node, TimeRange::ALL).await.into_iter().map(|(_, samples)| samples).collect()
}

/// Returns a node with two series of one job, with ten samples in each of three blocks.
fn two_pods() -> TestNode {
    let node = TestNode::new();
    for ts in (0..3 * BLOCK_MS).step_by(10_000) {
        ["a", "b"].into_iter().for_each(|pod| node.append(&labels(&[("job", "x"), ("pod", pod)]), ts, 1.0));
    }
    node
}

#[tokio::test]
async fn series_that_look_alike_stay_separate_in_the_head_and_in_files() {
    let node = two_pods();
    let twice = |samples| vec![(r#"{job="x"}"#.to_owned(), samples); 2];
    assert_eq!(by_job(&node, TimeRange::ALL).await, twice(30));
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(by_job(&node, TimeRange::ALL).await, twice(30));
    assert_eq!(by_job(&node, TimeRange::new(0, BLOCK_MS - 1)).await, twice(10));
}

#[tokio::test]
async fn files_that_the_node_did_not_know_are_merged_with_the_head() {
    let node = two_pods();
    let leader = node.peer();
    Sealer { catalog: leader.catalog.clone(), ..node.sealer() }.run(&tenant(), owner(1), 0).await.unwrap();
    assert_eq!(sample_counts(&node).await, [30, 30]);
}

#[tokio::test]
async fn a_deletion_by_another_label_still_applies() {
    let node = two_pods();
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let delete = Edit::Delete { matchers: vec![Matcher::equal("pod", "a")], range: TimeRange::new(0, 0) };
    node.catalog.begin_change(&tenant()).await.commit(&delete, owner(1), 0).await.unwrap();
    assert_eq!(sample_counts(&node).await, [29, 30]);
}

#[tokio::test]
async fn late_samples_join_their_series() {
    let node = two_pods();
    node.partition.apply(&crate::record::seal_floor(&tenant(), BLOCK_MS));
    let mut late = crate::record::AppendRecordBuilder::new(tenant(), crate::record::AppendLimits::NONE);
    late.use_version_7_rules(true);
    late.push_fresh(&labels(&[("job", "x"), ("pod", "b")]), 1, 1.0);
    node.partition.apply(&late.finish());
    assert_eq!(sample_counts(&node).await, [30, 31]);
}

#[tokio::test]
async fn a_matcher_is_not_misled_by_a_name_with_the_same_tag() {
    let twin = (0..).map(|i| format!("a{i}")).find(|name| NameTag::of(name) == NameTag::of("pod")).unwrap();
    let node = two_pods();
    node.append(&labels(&[(&twin, "a"), ("job", "x")]), 3 * BLOCK_MS, 1.0);
    let matchers = vec![Matcher::equal("job", "x"), Matcher::new(MatchOp::NotEqual, "pod", "").unwrap()];
    assert_eq!(node.dump_matching(matchers, TimeRange::ALL).await.unwrap().len(), 2);
}
