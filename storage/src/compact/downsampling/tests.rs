use std::time::Duration;

use pharos_model::{BlockSpan, Clock, Matcher, TimeRange, TimestampMs};

use crate::compact::{Compactor, MergeLimits, MergeRule};
use crate::deletion::Deletion;
use crate::downsample::RESOLUTIONS_MS;
use crate::import::{ImportPart, Importer, ReadSeries};
use crate::manifest::{Edit, FileEntry, ImportPosition};
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::retention::{Keep, Newest, expired};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, request, tenant};

const RULE: MergeRule = MergeRule::for_blocks(BLOCK_MS);
const NO_LEVELS: MergeRule = MergeRule { span_ms_max: 0, ..RULE };
const DAY_MS: i64 = 12 * BLOCK_MS;
const SAMPLES_PER_BLOCK: i64 = 4;
/// At [`LATER`], this retains only hourly data.
const KEEP: Keep = Keep {
    time_ms: Some(DAY_MS),
    after_ms: None,
    downsampled_ms: [None, Some(400 * DAY_MS)],
    downsamples: true,
    tenant_newest_ms: None,
};
const LATER: Newest = Newest { sample_ms: 20 * DAY_MS, settled_ms: TimestampMs::MAX };

/// Returns a node that has sealed the first blocks of the series `m`.
async fn sealed(blocks: i64) -> TestNode {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    for at in 0..blocks * SAMPLES_PER_BLOCK {
        node.append(&labels(&[("__name__", "m")]), 1 + at * BLOCK_MS / SAMPLES_PER_BLOCK, 1.0);
    }
    node.append(&labels(&[("__name__", "newest")]), 2 * DAY_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node
}

async fn import(node: &TestNode, ts: Vec<TimestampMs>) {
    let window = BlockSpan::new(ts[0], ts[ts.len() - 1] + 1);
    let read = move |_: usize, samples: &mut SampleColumns| {
        samples.ts.clone_from(&ts);
        samples.values = vec![1.0; ts.len()];
        Ok(())
    };
    let part = ImportPart {
        block: format!("B{}", node.manifest().await.version),
        from: None,
        to: ImportPosition { until_ms: window.end_ms, series: 0 },
        window,
        labels: vec![labels(&[("__name__", "m")])],
        has_start_timestamps: false,
        read: ReadSeries::Raw(Box::new(read)),
    };
    let importer = Importer { catalog: node.catalog.clone(), metrics: node.metrics.clone() };
    importer.run(&tenant(), part, owner(1), node.clock.now_ms()).await.unwrap();
    node.clock.advance(Duration::from_secs(3600));
}

/// Runs jobs until none is left, with the first day closed. Returns the number of failures.
async fn compact(node: &TestNode, rule: MergeRule) -> usize {
    let compactor = Compactor { rule, ..node.compactor() };
    let mut failures = 0;
    for _ in 0..100 {
        match compactor.run(&tenant(), owner(1), DAY_MS).await {
            Ok(None) => return failures,
            Ok(Some(_)) => {}
            Err(_) => failures += 1,
        }
    }
    panic!("the work does not end");
}

async fn commit(node: &TestNode, edit: Edit) {
    node.catalog.begin_change(&tenant()).await.commit(&edit, owner(1), 0).await.unwrap();
}

/// Applies a retention, and returns the numbers of raw, 5-minute and hourly files that are left.
async fn expire(node: &TestNode, keep: Keep) -> [usize; 3] {
    commit(node, Edit::RemoveRaw(expired(&*node.manifest().await, &keep, LATER))).await;
    let manifest = node.manifest().await;
    let count = |resolution_ms| manifest.all_files().filter(|file| file.resolution_ms == resolution_ms).count();
    [0, RESOLUTIONS_MS[0], RESOLUTIONS_MS[1]].map(count)
}

/// Returns how many samples of `m` are represented at any resolution.
async fn count(node: &TestNode) -> i64 {
    let downsampling =
        Some(Downsampling { aggregate: Aggregate::Sum, resolution_ms: RESOLUTIONS_MS[1], for_estimates: false });
    let all = request(vec![Matcher::equal("__name__", "m")], TimeRange::ALL);
    let mut selection = node.reader().select(&SelectRequest { downsampling, ..all }).await.unwrap();
    let batch = selection.next_batch().await.unwrap().unwrap();
    let mut scratch = SampleColumns::default();
    let samples = batch.samples(0, &mut scratch).unwrap();
    samples.ts.len() as i64 + samples.left_out.iter().sum::<i64>()
}

async fn delete_at(node: &TestNode, ts: TimestampMs) {
    let matchers = [Matcher::equal("__name__", "m")];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::new(ts, ts) };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
}

fn with_memory(memory_bytes_target: usize, memory_bytes_max: usize) -> MergeRule {
    MergeRule { limits: MergeLimits { memory_bytes_target, memory_bytes_max, ..MergeLimits::LARGEST }, ..RULE }
}

#[tokio::test]
async fn files_that_no_merge_takes_are_downsampled_before_they_expire() {
    for (blocks, rule) in
        [(1, RULE), (3, NO_LEVELS), (3, MergeRule { bytes_max: 1, ..RULE }), (3, with_memory(0, 1 << 20))]
    {
        let node = sealed(blocks).await;
        assert_eq!(expire(&node, KEEP).await, [blocks as usize, 0, 0]);
        assert_eq!(compact(&node, rule).await, 0);
        assert_eq!(expire(&node, KEEP).await, [0, 0, blocks as usize], "{rule:?}");
        assert_eq!(count(&node).await, blocks * SAMPLES_PER_BLOCK);
    }
}

#[tokio::test]
async fn nothing_waits_for_downsampled_files_that_would_not_be_kept() {
    let by_size = Keep { after_ms: Some(BLOCK_MS), ..KEEP };
    let too_old = Keep { downsampled_ms: [None, Some(2 * DAY_MS)], ..KEEP };
    for keep in [by_size, too_old, Keep { downsamples: false, ..KEEP }] {
        assert_eq!(expire(&sealed(1).await, keep).await, [0, 0, 0], "{keep:?}");
    }
}

#[tokio::test]
async fn a_file_in_an_open_window_waits_until_it_is_overdue_and_claims_no_open_block() {
    let node = sealed(13).await;
    import(&node, vec![DAY_MS + 2, DAY_MS + 4 * BLOCK_MS - 1]).await;
    compact(&node, RULE).await;
    assert_eq!(expire(&node, KEEP).await, [2, 0, 1]);
    compact(&node, MergeRule { overdue_until_ms: DAY_MS + BLOCK_MS, ..RULE }).await;
    assert!(node.manifest().await.files[0].is_imported());
    assert_eq!(expire(&node, KEEP).await, [0, 0, 2]);
    assert_eq!(count(&node).await, 13 * SAMPLES_PER_BLOCK + 2);
}

#[tokio::test]
async fn overlapping_files_are_merged_before_any_of_them_expires() {
    let in_pairs = MergeRule { limits: MergeLimits { inputs_max: 2, ..MergeLimits::LARGEST }, ..RULE };
    for rule in [RULE, NO_LEVELS, in_pairs, with_memory(0, 1 << 20)] {
        let node = sealed(2).await;
        compact(&node, NO_LEVELS).await;
        for offset_ms in 1..4 {
            import(&node, vec![offset_ms, BLOCK_MS + offset_ms]).await;
        }
        assert_eq!(expire(&node, KEEP).await, [5, 2, 2]);
        assert_eq!(compact(&node, rule).await, 0);
        assert_eq!(expire(&node, KEEP).await, [0, 0, 1], "{rule:?}");
        assert_eq!(count(&node).await, 2 * SAMPLES_PER_BLOCK + 4, "the first import has only duplicates");
    }
}

#[tokio::test]
async fn the_downsampled_files_of_another_file_with_the_same_times_prove_nothing() {
    let node = sealed(1).await;
    compact(&node, RULE).await;
    let mut manifest = (*node.manifest().await).clone();
    let key = manifest.files[0].key.replace("-n", "-ilate_1-n");
    manifest.files[0] = FileEntry { key: key.clone(), ..manifest.files[0].clone() };
    assert!(!expired(&manifest, &KEEP, LATER).contains(&key));
}

#[tokio::test]
async fn a_lost_hourly_file_is_written_again_or_replaced_by_the_finer_one() {
    let node = sealed(1).await;
    let lose_hourly =
        async || commit(&node, Edit::TakeOut(vec![node.manifest().await.downsampled[1].key.clone()])).await;
    compact(&node, RULE).await;
    lose_hourly().await;
    assert_eq!(expire(&node, KEEP).await, [1, 1, 0]);
    compact(&node, RULE).await;
    assert_eq!(expire(&node, Keep { downsampled_ms: [Some(400 * DAY_MS); 2], ..KEEP }).await, [0, 1, 1]);
    lose_hourly().await;
    assert_eq!(expire(&node, KEEP).await, [0, 1, 0]);
    assert_eq!(count(&node).await, SAMPLES_PER_BLOCK);
}

#[tokio::test]
async fn a_deletion_is_applied_to_raw_samples_first_and_keeps_no_finer_file_later() {
    let node = sealed(1).await;
    compact(&node, RULE).await;
    let last_ts = node.manifest().await.files[0].max_ts;
    delete_at(&node, last_ts).await;
    assert_eq!(expire(&node, KEEP).await, [1, 1, 1]);
    compact(&node, RULE).await;
    assert_eq!(expire(&node, Keep { downsampled_ms: [Some(400 * DAY_MS); 2], ..KEEP }).await, [0, 1, 1]);
    assert_eq!(count(&node).await, SAMPLES_PER_BLOCK - 1);
    delete_at(&node, BLOCK_MS / 2).await;
    compact(&node, RULE).await;
    assert_eq!(expire(&node, KEEP).await, [0, 0, 1]);
}

#[tokio::test]
async fn a_missing_file_is_reported_and_holds_up_no_other() {
    let node = sealed(5).await;
    let key = node.manifest().await.files[2].key.clone();
    let bytes = node.bucket.get(&key).await.unwrap();
    node.bucket.delete(&key).await.unwrap();
    assert_eq!(compact(&node, RULE).await, 1);
    assert_eq!(expire(&node, KEEP).await, [1, 0, 2]);
    assert!(node.metrics.stalls.problems()[0].contains(&key));
    assert_eq!(node.metrics.downsampling_pending_files.get(), 1);

    node.bucket.put(&key, bytes).await.unwrap();
    node.clock.advance(Duration::from_secs(60));
    assert_eq!(compact(&node, RULE).await, 0);
    assert_eq!(expire(&node, KEEP).await, [0, 0, 3]);
    assert!(node.metrics.stalls.problems().is_empty());
}

#[tokio::test]
async fn a_lack_of_memory_or_disk_space_is_reported() {
    for (rule, reason) in [(with_memory(0, 0), "--memory.limit"), (MergeRule { space_bytes_max: 0, ..RULE }, "disk")] {
        let node = sealed(2).await;
        compact(&node, rule).await;
        assert_eq!(expire(&node, KEEP).await, [2, 0, 0]);
        let problems = node.metrics.stalls.problems();
        assert!(problems.len() == 2 && problems.iter().all(|problem| problem.contains(reason)), "{problems:?}");
    }
}

#[tokio::test]
async fn a_series_takes_memory_once_however_many_inputs_have_it() {
    for (churns, is_cut) in [(false, false), (true, true)] {
        let node = TestNode::new();
        for (block, pod) in [0, 1, 2, 3, 24].into_iter().flat_map(|block| (0..10).map(move |pod| (block, pod))) {
            let name = format!("{:01000}", if churns { 10 * block + pod } else { pod });
            node.append(&labels(&[("pod", &name)]), block * BLOCK_MS, 1.0);
        }
        node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
        let before = node.dump().await;
        assert_eq!(compact(&node, with_memory(80_000, 80_000)).await, 0);
        assert_eq!(node.manifest().await.files.len(), if is_cut { 2 } else { 1 });
        assert_eq!(node.metrics.compactions_cut.get(), u64::from(is_cut));
        assert_eq!(node.dump().await, before);
    }
}

#[tokio::test]
async fn a_merge_with_too_many_series_for_its_memory_writes_shards() {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    for pod in 0..100 {
        node.append(&labels(&[("pod", &format!("{pod:01000}"))]), pod, 1.0);
    }
    node.append(&labels(&[("__name__", "newest")]), 2 * DAY_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    import(&node, vec![1, 2]).await;
    let before = node.dump().await;
    let rule = with_memory(0, 250_000);
    assert_eq!(compact(&node, rule).await, 0);
    assert_eq!(node.manifest().await.files.len(), 4);
    assert_eq!(node.dump().await, before);

    import(&node, vec![2, 3, 4]).await;
    assert_eq!(expire(&node, KEEP).await, [5, 4, 4], "the shards wait for the merge with the late samples");
    assert_eq!(compact(&node, rule).await, 0);
    delete_at(&node, 1).await;
    assert_eq!(compact(&node, rule).await, 0);
    assert_eq!(node.metrics.compactions_sharded.get(), 3);
    assert_eq!(expire(&node, Keep { downsampled_ms: [Some(400 * DAY_MS); 2], ..KEEP }).await, [0, 4, 4]);
    let hourly_with_m = node.manifest().await.downsampled[7].key.clone();
    assert!(hourly_with_m.contains("-s0-r3600000"), "{hourly_with_m}");
    commit(&node, Edit::TakeOut(vec![hourly_with_m])).await;
    assert_eq!(expire(&node, KEEP).await, [0, 1, 3]);
    assert_eq!(count(&node).await, 3);
    assert_eq!(node.manifest().await.downsampled.iter().map(|file| file.rows).sum::<u64>(), 101);
}

#[tokio::test]
async fn a_missing_shard_that_holds_up_a_deletion_in_its_sibling_is_reported() {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    for pod in 0..100 {
        node.append(&labels(&[("pod", &format!("{pod:01000}"))]), pod, 1.0);
    }
    node.append(&labels(&[("__name__", "newest")]), 2 * DAY_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    import(&node, vec![1, 2]).await;
    let rule = with_memory(0, 250_000);
    assert_eq!(compact(&node, rule).await, 0);
    // Only the first shard has `m`.
    let missing = node.manifest().await.files[3].key.clone();
    node.bucket.delete(&missing).await.unwrap();
    delete_at(&node, 1).await;
    assert_eq!(compact(&node, rule).await, 1);
    let problems = node.metrics.stalls.problems();
    assert!(problems.iter().any(|problem| problem.contains(&missing)), "{problems:?}");
}

#[tokio::test]
async fn samples_that_arrive_after_their_raw_file_has_expired_are_reported_unless_they_are_duplicates() {
    let stored = Vec::from_iter((0..SAMPLES_PER_BLOCK).map(|at| 1 + at * BLOCK_MS / SAMPLES_PER_BLOCK));
    let as_many_others = stored[1..].iter().map(|ts| ts - 1).collect();
    for (late, may_undercount) in [(stored, false), (as_many_others, true), (vec![2], true), (vec![BLOCK_MS], false)] {
        let node = sealed(1).await;
        compact(&node, RULE).await;
        assert_eq!(expire(&node, KEEP).await, [0, 0, 1]);
        import(&node, late.clone()).await;
        let downsampling = Some(Downsampling { aggregate: Aggregate::Sum, resolution_ms: 0, for_estimates: false });
        let all = SelectRequest { downsampling, ..request(vec![Matcher::equal("__name__", "m")], TimeRange::ALL) };
        let batch = node.reader().select(&all).await.unwrap().next_batch().await.unwrap().unwrap();
        assert_eq!(batch.omissions(0).may_undercount, may_undercount, "{late:?}");
    }
}

#[tokio::test]
async fn the_loss_of_the_last_resolution_is_recorded() {
    let node = sealed(1).await;
    compact(&node, RULE).await;
    assert_eq!(expire(&node, Keep { downsampled_ms: [KEEP.downsampled_ms[1]; 2], ..KEEP }).await, [0, 1, 1]);
    let whole = node.manifest().await;
    for losses in [0, 1] {
        commit(&node, Edit::TakeOut(vec![node.manifest().await.downsampled[0].key.clone()])).await;
        assert_eq!(node.manifest().await.lost_in(TimeRange::ALL).count(), losses);
    }
    assert!(!(*whole).clone().substitute(&whole.downsampled, &*node.manifest().await));
}
