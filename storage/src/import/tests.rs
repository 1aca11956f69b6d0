use std::pin::pin;
use std::time::Duration;

use pharos_model::{BlockSpan, TimeRange};

use super::*;
use crate::deletion::Deletion;
use crate::manifest::{ImportPosition, Manifest};
use crate::read::{Aggregate, Downsampling, SampleColumns, SelectRequest};
use crate::test_node::{BLOCK_MS, Dump, GRACE_MS, PARTITION, TestNode, labels, owner, request, tenant};

const DAY_MS: i64 = 12 * BLOCK_MS;
const BLOCK: &str = "01HF8Q2ZZZ000000000000TEST_0";

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name), ("job", "a")])
}

fn position(until_ms: i64, series: u64) -> ImportPosition {
    ImportPosition { until_ms, series }
}

/// Returns a part with two series that have a sample every 10 s.
fn part(window: BlockSpan, from: Option<ImportPosition>, to: ImportPosition) -> ImportPart {
    let read = move |i: usize, samples: &mut SampleColumns| {
        samples.ts = (window.start_ms..window.end_ms).step_by(10_000).collect();
        samples.values = samples.ts.iter().map(|ts| value(i, *ts)).collect();
        Ok(())
    };
    let labels = vec![series("old"), series("older")];
    ImportPart {
        block: BLOCK.into(),
        from,
        to,
        window,
        labels,
        has_start_timestamps: false,
        read: ReadSeries::Raw(Box::new(read)),
    }
}

fn value(i: usize, ts: i64) -> f64 {
    ts as f64 * (i as f64 + 0.5)
}

fn first_day() -> ImportPart {
    part(BlockSpan::new(0, DAY_MS), None, position(DAY_MS, 0))
}

fn second_day() -> ImportPart {
    part(BlockSpan::new(DAY_MS, 2 * DAY_MS), Some(position(DAY_MS, 0)), position(2 * DAY_MS, 0))
}

fn expected(until_ms: i64) -> Dump {
    let samples = |i| (0..until_ms).step_by(10_000).map(|ts| (ts, value(i, ts).to_bits())).collect();
    Dump::from([(series("old"), samples(0)), (series("older"), samples(1))])
}

async fn import(node: &TestNode, part: ImportPart, owner: WriterTerm) -> Result<u64, ImportError> {
    import_at(node, part, owner, 0).await
}

async fn import_at(node: &TestNode, part: ImportPart, owner: WriterTerm, now_ms: i64) -> Result<u64, ImportError> {
    let importer = Importer { catalog: node.catalog.clone(), metrics: node.metrics.clone() };
    importer.run(&tenant(), part, owner, now_ms).await
}

#[tokio::test]
async fn a_block_is_imported_once() {
    let node = TestNode::new();
    for _ in 0..3 {
        import(&node, first_day(), owner(1)).await.unwrap();
        assert_eq!(node.dump().await, expected(DAY_MS));
    }
    assert!(matches!(
        import(&node, part(BlockSpan::new(0, 1), Some(position(7, 0)), position(8, 0)), owner(1)).await,
        Err(ImportError::Elsewhere { .. })
    ));
    assert_eq!(import(&node, second_day(), owner(1)).await.unwrap(), 2 * 120);
    assert_eq!(node.dump().await, expected(2 * DAY_MS));
    let manifest = node.manifest().await;
    assert_eq!((manifest.files.len(), manifest.import_position(BLOCK)), (2, Some(position(2 * DAY_MS, 0))));
    assert_eq!(manifest.import_position("01HF8Q2ZZZ000000000000TEST_1"), None);
    assert_eq!(node.metrics.samples_imported.get(), 4 * 120);
    // The import position outlives garbage collection and the files.
    node.catalog.collect_garbage(&tenant(), 10 * GRACE_MS).await.unwrap();
    let keys = manifest.files.iter().map(|file| file.key.clone()).collect();
    let gone = node.catalog.begin_change(&tenant()).await.commit(&Edit::RemoveFiles(keys), owner(1), 0).await.unwrap();
    assert_eq!(gone.import_position(BLOCK), Some(position(2 * DAY_MS, 0)));
}

/// A block that is still in the head does not count as sealed just because an imported file covers the same time.
#[tokio::test]
async fn head_samples_that_overlap_an_import_are_still_sealed() {
    let node = TestNode::new();
    import(&node, first_day(), owner(1)).await.unwrap();
    let mut expected = expected(DAY_MS);
    for block in 0..DAY_MS / BLOCK_MS + 3 {
        for name in ["old", "new"] {
            let ts = block * BLOCK_MS + 5;
            node.append(&series(name), ts, 1.5);
            expected.entry(series(name)).or_default().push((ts, 1.5f64.to_bits()));
        }
    }
    expected.values_mut().for_each(|samples| samples.sort_unstable());
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert!(node.manifest().await.files.len() > 12);
    assert_eq!(node.dump().await, expected);
    node.clock.advance(Duration::from_millis(BLOCK_MS as u64));
    node.compact(owner(1)).await.unwrap();
    assert!(node.manifest().await.files.len() < 5, "imported files are joined with the others");
    assert_eq!(node.dump().await, expected);
    assert_eq!(import(&node, first_day(), owner(1)).await.unwrap(), 0, "nor is it imported again");
}

#[tokio::test]
async fn deletions_do_not_hide_later_imports() {
    let node = TestNode::new();
    let delete = async || {
        let tenant = tenant();
        let matchers = [pharos_model::Matcher::equal("__name__", "old")];
        let deletion = Deletion { tenant: &tenant, matchers: &matchers, range: TimeRange::ALL };
        deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    };
    delete().await;
    import(&node, first_day(), owner(1)).await.unwrap();
    assert_eq!(node.dump().await, expected(DAY_MS));
    delete().await;
    assert_eq!(node.dump().await.len(), 1);
}

/// A results cache is invalidated by an import, even if it has not seen the intermediate manifest version.
#[tokio::test]
async fn an_import_is_reported_as_a_changed_range() {
    let node = TestNode::new();
    node.append(&series("new"), 3 * DAY_MS, 1.0);
    let track = async |since| {
        node.catalog.current(&tenant()).await.unwrap();
        node.catalog.track_changes(&tenant(), i64::MAX, since)
    };
    let at = track(None).await.revision;
    import(&node, first_day(), owner(1)).await.unwrap();
    let changed = track(Some(at)).await;
    assert_eq!(changed.changed_ranges, [TimeRange::new(0, DAY_MS - 10_000)]);
    let before = Manifest::clone(&*node.manifest().await);
    import(&node, second_day(), owner(1)).await.unwrap();
    let mut joined = Manifest::clone(&*node.manifest().await);
    for file in &mut joined.files {
        (file.level, file.read_at_version, file.key) = (1, joined.version, format!("{}-joined", file.min_ts));
    }
    let all = joined.changed_since(&before);
    assert!(all.contains(&TimeRange::new(DAY_MS, 2 * DAY_MS - 10_000)), "{all:?}");
}

#[tokio::test]
async fn many_versions_in_a_short_time_have_to_go_before_there_are_more() {
    let node = TestNode::new();
    import(&node, first_day(), owner(1)).await.unwrap();
    let change = node.catalog.begin_change(&tenant()).await;
    for _ in 0..=RETIRED_MAX / 3 {
        change.commit(&Edit::Fence, owner(1), 0).await.unwrap();
    }
    drop(change);
    let refused = import_at(&node, second_day(), owner(1), GRACE_MS - 1).await.unwrap_err();
    assert!(matches!(refused, ImportError::Busy { .. }) && refused.is_temporary(), "{refused}");
    import_at(&node, second_day(), owner(1), GRACE_MS).await.unwrap();
    assert_eq!(node.dump().await, expected(2 * DAY_MS));
}

async fn check_objects(node: &TestNode, owner: WriterTerm) {
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner, 0).await.unwrap();
    node.catalog.collect_garbage(&tenant(), 10 * GRACE_MS).await.unwrap();
    let named: Vec<_> = node.manifest().await.files.iter().map(|file| file.key.clone()).collect();
    let found = node.bucket.list(&format!("v1/{}/{:05}/data", tenant(), PARTITION.0)).await.unwrap();
    let left: Vec<_> = found.iter().filter(|key| key.ends_with(".parquet") && !named.contains(key)).collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Fails each write in turn, with and without the write taking effect, and with and without a restart.
#[tokio::test]
async fn a_crash_at_any_write_loses_nothing_doubles_nothing_and_leaves_nothing() {
    for (takes_effect, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        for k in 0.. {
            let mut node = TestNode::new();
            import(&node, first_day(), owner(1)).await.unwrap();
            node.faults.fail_after(k, takes_effect);
            let failed = import(&node, second_day(), owner(1)).await.is_err();
            let case = format!("write {k}, effect {takes_effect}, restart {restarts}");
            let next = if restarts { owner(2) } else { owner(1) };
            if restarts {
                node.restart();
            } else {
                node.faults.clear();
                node.clock.advance(Duration::from_secs(60));
            }
            import(&node, second_day(), next).await.unwrap();
            assert_eq!(node.dump().await, expected(2 * DAY_MS), "after {case}");
            assert_eq!(node.manifest().await.files.len(), 2, "after {case}");
            if !restarts {
                node.catalog.begin_compaction(&tenant(), next, 0).await.unwrap();
            }
            check_objects(&node, next).await;
            assert_eq!(node.dump().await, expected(2 * DAY_MS), "after {case}, without what was left");
            if !failed {
                assert!(k >= 4, "only {k} writes were swept");
                break;
            }
        }
    }
}

/// Pauses an old leader before each of its steps in turn while a new leader imports the same part, then resumes the old
/// leader.
#[tokio::test]
async fn two_leaders_import_a_part_once() {
    let old_owner = WriterTerm { node: 1, term: 5 };
    let new_owner = WriterTerm { node: 2, term: 6 };
    for k in 0.. {
        let old = TestNode::new();
        import(&old, first_day(), old_owner).await.unwrap();
        let new = old.peer();
        let pause = old.faults.pause_after(k);
        let mut running = pin!(import(&old, second_day(), old_owner));
        tokio::select! {
            done = &mut running => {
                done.unwrap();
                assert!(k > 6, "only {k} steps were swept");
                break;
            }
            () = pause.reached() => {}
        }
        import(&new, second_day(), new_owner).await.unwrap();
        let written = new.manifest().await;
        pause.end();
        let _ = running.await;
        assert_eq!(new.manifest().await, written, "paused at {k}");
        assert_eq!(new.dump().await, expected(2 * DAY_MS), "paused at {k}");
        check_objects(&new, WriterTerm { node: 2, term: 7 }).await;
        assert_eq!(new.dump().await, expected(2 * DAY_MS), "paused at {k}, without what was left");
    }
}

#[tokio::test]
async fn a_rebuilt_manifest_has_the_imported_files() {
    let mut node = TestNode::new();
    import(&node, first_day(), owner(1)).await.unwrap();
    import(&node, second_day(), owner(1)).await.unwrap();
    node.bucket.force_claim().await;
    for folder in ["manifests", "copies"] {
        for key in node.bucket.list(&format!("v1/{}/{:05}/{folder}", tenant(), PARTITION.0)).await.unwrap() {
            node.bucket.delete(&key).await.unwrap();
        }
    }
    node.restart();
    node.accept_loss().await;
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(2), 0).await.unwrap();
    let files = &node.manifest().await.files;
    assert!(files.iter().all(|file| file.end_ms == file.start_ms + 1 && file.end_ms == file.max_ts + 1), "{files:?}");
    assert_eq!(node.dump().await, expected(2 * DAY_MS));
}

#[tokio::test]
async fn imported_days_are_compacted_without_a_head_and_keep_no_later_sample_from_being_sealed() {
    let node = TestNode::new();
    import(&node, first_day(), owner(1)).await.unwrap();
    import(&node, second_day(), owner(1)).await.unwrap();
    assert_eq!(node.compact(owner(1)).await.unwrap(), 0, "more parts may follow");
    node.clock.advance(Duration::from_millis(BLOCK_MS as u64));
    assert_eq!(node.compact(owner(1)).await.unwrap(), 1);
    assert_eq!(node.manifest().await.files.iter().map(|file| file.level).collect::<Vec<_>>(), [3]);

    let mut all = expected(2 * DAY_MS);
    for ts in [DAY_MS + 5, 3 * DAY_MS] {
        node.append(&series("live"), ts, 1.0);
        all.entry(series("live")).or_default().push((ts, 1.0_f64.to_bits()));
    }
    assert_eq!(node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    assert_eq!(node.dump().await, all);
}

#[tokio::test]
async fn downsampled_imports_neither_hide_nor_duplicate_overlapping_head_samples() {
    let mut node = TestNode::new();
    node.resolutions_ms = vec![BLOCK_MS];
    import(&node, first_day(), owner(1)).await.unwrap();
    import(&node, second_day(), owner(1)).await.unwrap();
    node.clock.advance(Duration::from_millis(BLOCK_MS as u64));
    node.compact(owner(1)).await.unwrap();
    let counts = async || {
        let downsampling =
            Some(Downsampling { aggregate: Aggregate::Sum, resolution_ms: BLOCK_MS, for_estimates: false });
        let requested = SelectRequest { downsampling, ..request(Vec::new(), TimeRange::ALL) };
        let mut selection = node.reader().select(&requested).await.unwrap();
        let mut counts = Vec::new();
        let mut scratch = SampleColumns::default();
        while let Some(batch) = selection.next_batch().await.unwrap() {
            for i in 0..batch.len() {
                let samples = batch.samples(i, &mut scratch).unwrap();
                counts.push(samples.ts.len() as i64 + samples.left_out.iter().sum::<i64>());
            }
        }
        counts.sort_unstable();
        (counts, selection.resolution().coarsest_ms)
    };
    let imported = 2 * DAY_MS / 10_000;
    node.append(&series("live"), 2 * DAY_MS, 1.0);
    assert_eq!(counts().await, (vec![1, imported, imported], BLOCK_MS));
    // Both servers scraped the same target for a while.
    let ts = 2 * DAY_MS - 30_000;
    node.append(&series("only_here"), ts, 1.0);
    node.append(&series("old"), ts, value(0, ts));
    assert_eq!(counts().await, (vec![1, 1, imported, imported], 0));
}
