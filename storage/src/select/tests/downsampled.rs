//! Tests of downsampled files, which compaction writes and queries read in place of raw files.

use std::collections::BTreeMap;

use super::*;
use crate::manifest::Manifest;
use crate::read::{Aggregate, Downsampling};
use crate::select::ResolutionRead;
use crate::select::resolution::files_of;
use crate::test_node::Dump;

/// The resolutions are a fifth of a block and a whole block.
const RESOLUTIONS_MS: [i64; 2] = [20_000, 100_000];
/// Number of blocks in a compacted file.
const DAY: i64 = 12;

/// The value and the sample count of each window, keyed by its end.
type Windows = BTreeMap<i64, (f64, i64)>;

fn series() -> LabelSet {
    labels(&[("__name__", "a_total"), ("job", "x")])
}

fn value(ts: i64) -> f64 {
    (ts / 1_000 % 250) as f64 / 4.0
}

/// Returns a node with one compacted and downsampled day, followed by two more blocks.
async fn compacted_node() -> TestNode {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    for ts in (0..(DAY + 3) * BLOCK_MS).step_by(5_000) {
        node.append(&series(), ts, value(ts));
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.compact(owner(1)).await.unwrap();
    let manifest = node.manifest().await;
    let resolutions: Vec<i64> = manifest.downsampled.iter().map(|file| file.resolution_ms).collect();
    assert_eq!((manifest.files[0].level, resolutions), (1, RESOLUTIONS_MS.to_vec()));
    node
}

/// Reads at a resolution and aggregates the result into windows of the coarsest resolution.
async fn windows(node: &TestNode, aggregate: Aggregate, resolution_ms: i64) -> (Windows, i64) {
    let downsampling = Some(Downsampling { aggregate, resolution_ms, for_estimates: false });
    let requested =
        SelectRequest { downsampling, start_timestamps: false, ..request(Vec::new(), TimeRange::new(1, i64::MAX)) };
    let mut selection = node.reader().select(&requested).await.unwrap();
    let mut found = Windows::new();
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            let samples = batch.samples(i, &mut scratch).unwrap();
            for (at, (ts, value)) in samples.ts.iter().zip(samples.values).enumerate() {
                let end = crate::downsample::window_end(*ts, RESOLUTIONS_MS[1]);
                let count = 1 + samples.left_out.get(at).copied().unwrap_or(0);
                let window = found.entry(end).or_insert((*value, 0));
                window.1 += count;
                window.0 = match aggregate {
                    Aggregate::Last | Aggregate::Ends { .. } => *value,
                    Aggregate::Sum if window.1 == count => *value,
                    Aggregate::Sum => window.0 + value,
                    Aggregate::Min => window.0.min(*value),
                    Aggregate::Max => window.0.max(*value),
                };
            }
        }
    }
    (found, selection.resolution().coarsest_ms)
}

#[tokio::test]
async fn copies_say_the_same_of_whole_windows_as_all_samples() {
    let node = compacted_node().await;
    for aggregate in [Aggregate::Last, Aggregate::Sum, Aggregate::Min, Aggregate::Max, Aggregate::Ends { tail_secs: 0 }]
    {
        let (all, _) = windows(&node, aggregate, 0).await;
        assert_eq!(all.values().map(|(_, count)| count).sum::<i64>(), (DAY + 3) * BLOCK_MS / 5_000 - 1);
        for resolution_ms in RESOLUTIONS_MS {
            let (found, coarsest_ms) = windows(&node, aggregate, resolution_ms).await;
            // Reading both ends is not worthwhile for windows of four samples.
            let is_read = !matches!(aggregate, Aggregate::Ends { .. }) || resolution_ms == RESOLUTIONS_MS[1];
            assert_eq!(coarsest_ms, if is_read { resolution_ms } else { 0 });
            if aggregate == Aggregate::Last {
                let values = |of: &Windows| of.iter().map(|(end, (value, _))| (*end, *value)).collect::<Vec<_>>();
                assert_eq!(values(&found), values(&all));
            } else {
                assert_eq!(found, all, "{aggregate:?} at {resolution_ms}");
            }
        }
    }
}

#[tokio::test]
async fn a_copy_that_cannot_be_read_gives_way_to_all_samples() {
    for damage in ["missing", "torn", "index"] {
        let node = compacted_node().await;
        let (all, _) = windows(&node, Aggregate::Max, 0).await;
        for copy in &node.manifest().await.downsampled {
            match damage {
                "missing" => {
                    node.bucket.delete(&copy.key).await.unwrap();
                    node.bucket.delete(&copy.index_key()).await.unwrap();
                }
                "torn" => {
                    // Corrupt the pages but keep the index.
                    node.bucket.put(&copy.key, vec![0; copy.bytes as usize].into()).await.unwrap();
                }
                _ => node.bucket.delete(&copy.index_key()).await.unwrap(),
            }
        }
        let (found, coarsest_ms) = windows(&node, Aggregate::Max, RESOLUTIONS_MS[1]).await;
        assert_eq!(found, all, "{damage}");
        assert_eq!(coarsest_ms, if damage == "index" { RESOLUTIONS_MS[1] } else { 0 }, "{damage}");
        assert_eq!(node.metrics.downsampled_unreadable.get() > 0, damage != "index", "{damage}");
    }
}

#[tokio::test]
async fn deleted_samples_are_hidden_in_downsampled_files() {
    let node = compacted_node().await;
    let deletion =
        Deletion { tenant: &tenant(), matchers: &[Matcher::equal("job", "x")], range: TimeRange::new(1, 250_000) };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    let (all, _) = windows(&node, Aggregate::Sum, 0).await;
    let (found, coarsest_ms) = windows(&node, Aggregate::Sum, RESOLUTIONS_MS[1]).await;
    assert_eq!((found, coarsest_ms), (all, 0), "the copy stands for what was deleted, too");
    // If only downsampled files remain, every sample that represents a deleted sample is hidden.
    let keys = vec![node.manifest().await.files[0].key.clone()];
    node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(keys), owner(1), 0).await.unwrap();
    let (left, coarsest_ms) = windows(&node, Aggregate::Sum, 0).await;
    assert_eq!(coarsest_ms, RESOLUTIONS_MS[0], "the finest there is");
    assert_eq!(left.keys().next(), Some(&300_000));
    assert_eq!(left[&300_000].1, 8, "the half window of the deletion's end is hidden as a whole");
}

#[tokio::test]
async fn a_downsampled_file_that_outlives_its_raw_file_is_rewritten_without_deleted_samples() {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    let secret = labels(&[("__name__", "secret")]);
    let native = labels(&[("__name__", "native")]);
    for ts in (0..(DAY + 3) * BLOCK_MS).step_by(5_000) {
        node.append(&series(), ts, value(ts));
        node.append(&secret, ts, 1.0);
        node.append_histogram(&native, ts, &counter(ts as u32 / 5_000));
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.compact(owner(1)).await.unwrap();
    let keys = vec![node.manifest().await.files[0].key.clone()];
    node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(keys), owner(1), 0).await.unwrap();
    let part = TimeRange::new(130_000, 250_000);
    let end = TimeRange::new(DAY * BLOCK_MS - 50_000, DAY * BLOCK_MS);
    for (name, range) in
        [("secret", TimeRange::ALL), ("a_total", part), ("native", part), ("a_total", end), ("native", end)]
    {
        let deletion = Deletion { tenant: &tenant(), matchers: &[Matcher::equal("__name__", name)], range };
        deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    }
    let read = async || {
        let mut all = Vec::new();
        for aggregate in [Aggregate::Last, Aggregate::Sum, Aggregate::Min, Aggregate::Max] {
            all.push(windows(&node, aggregate, 0).await);
        }
        all
    };
    let hidden = read().await;
    let before = node.manifest().await;
    node.compact(owner(2)).await.unwrap();
    let after = node.manifest().await;
    assert_eq!((after.tombstones.len(), after.files_with_deleted()), (0, 0));
    assert_eq!(before.downsampled.len(), 2);
    for (before, after) in before.downsampled.iter().zip(&after.downsampled) {
        assert_eq!((before.rows, after.rows), (3, 2), "its bytes are gone");
        assert_eq!((after.span(), after.resolution_ms), (before.span(), before.resolution_ms));
    }
    assert_eq!(read().await, hidden);
    let counts = async |aggregate| {
        let (found, _) = windows(&node, aggregate, RESOLUTIONS_MS[0]).await;
        found.into_values().map(|(_, count)| count).collect::<Vec<_>>()
    };
    assert_eq!(counts(Aggregate::Ends { tail_secs: 0 }).await, counts(Aggregate::Sum).await, "durations are kept");

    // When 1bc0052a restored a backup, it narrowed the span of each file to its samples.
    let mut narrowed = Manifest::clone(&after);
    narrowed.downsampled.iter_mut().for_each(|file| (file.start_ms, file.end_ms) = (file.min_ts, file.max_ts + 1));
    assert_ne!(narrowed.downsampled[0].end_ms, narrowed.downsampled[1].end_ms);
    let any = Some(Downsampling { aggregate: Aggregate::Sum, resolution_ms: 0, for_estimates: false });
    let (files, _) = files_of(&narrowed, TimeRange::new(0, BLOCK_MS), any, |_| true);
    assert_eq!(files.iter().map(|file| file.resolution_ms).collect::<Vec<_>>(), RESOLUTIONS_MS[..1]);
}

#[tokio::test]
async fn a_raw_read_reports_that_only_downsampled_files_remain() {
    let node = compacted_node().await;
    let keys = vec![node.manifest().await.files[0].key.clone()];
    node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveRaw(keys), owner(1), 0).await.unwrap();
    let all = node.reader().select(&request(Vec::new(), TimeRange::ALL)).await.unwrap();
    assert_eq!(all.resolution(), ResolutionRead { coarsest_ms: 0, is_past_raw: true });
    let recent = node.reader().select(&request(Vec::new(), TimeRange::new(DAY * BLOCK_MS, i64::MAX))).await.unwrap();
    assert_eq!(recent.resolution(), ResolutionRead::default());
    let series = PartitionReader::series(vec![node.reader()], &request(Vec::new(), TimeRange::new(0, 5)), &up_to(9))
        .await
        .unwrap();
    assert_eq!(series.len(), 1);
}

#[tokio::test]
async fn files_of_later_levels_bring_copies_of_their_own() {
    let mut node = TestNode::new();
    node.resolutions_ms = RESOLUTIONS_MS.to_vec();
    for block in 0..7 * DAY + 3 {
        node.append(&series(), block * BLOCK_MS + 5, value(block));
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    let expected: Dump = node.dump().await;
    node.compact(owner(1)).await.unwrap();
    let manifest = node.manifest().await;
    let levels = |files: &[crate::manifest::FileEntry]| files.iter().map(|file| file.level).collect::<Vec<_>>();
    assert_eq!((levels(&manifest.files)[0], levels(&manifest.downsampled)), (2, vec![2, 2]));
    assert_eq!(node.dump().await, expected);
}
