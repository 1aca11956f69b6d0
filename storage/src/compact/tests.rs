use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{BlockSpan, FloatHistogram, LabelSet, Matcher, TimeRange};
use proptest::prelude::*;
use roaring::RoaringBitmap;
use serde_json::json;
use tokio::runtime::Handle;

use super::*;
use crate::datafile::{FileColumns, Index, UploadWriter, Writer, write_objects};
use crate::deletion::Deletion;
use crate::keys::index_key;
use crate::manifest::{Edit, FileEntry, ManifestPointer, PointerStore, SwapOutcome, WriterTerm, data_key};
use crate::read::{CancelCheck, SampleColumns};
use crate::record::StartTimestampMode;
use crate::seal::file_entry;
use crate::select::{SeriesInOrder, open_files};
use crate::test_histograms::{counter, packed};
use crate::test_node::{BLOCK_MS, Dump, GRACE_MS, PARTITION, Started, TestNode, labels, owner, request, tenant};

/// Number of blocks in a level 1 window.
const DAY: i64 = 12;

/// Everything that a query over all time returns per series: timestamps, values and start timestamps of floats and
/// histograms.
type Whole = BTreeMap<LabelSet, (Vec<(i64, u64, i64)>, Vec<(i64, PackedHistogram, i64)>)>;

async fn whole(node: &TestNode) -> Whole {
    let mut selection = node.reader().select(&request(Vec::new(), TimeRange::ALL)).await.unwrap();
    let mut found = Whole::new();
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            let of = batch.samples(i, &mut scratch).unwrap();
            let start = |start_timestamps: &[i64], i: usize| start_timestamps.get(i).copied().unwrap_or(0);
            let floats = of.ts.iter().zip(of.values).enumerate();
            let floats: Vec<_> = floats.map(|(i, (ts, value))| (*ts, value.to_bits(), start(of.start_ts, i))).collect();
            let histograms = of.histogram_ts.iter().zip(of.histograms).enumerate();
            let histograms: Vec<_> =
                histograms.map(|(i, (ts, one))| (*ts, packed(one), start(of.histogram_start_ts, i))).collect();
            if !(floats.is_empty() && histograms.is_empty()) {
                let labels = LabelSet::from_canonical(batch.label_bytes(i)).unwrap();
                assert_eq!(found.insert(labels, (floats, histograms)), None, "a series comes twice");
            }
        }
    }
    found
}

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name), ("job", "a")])
}

/// Seals `days` complete level 1 windows, plus the blocks that close the last one.
async fn sealed(node: &TestNode, days: i64) -> Dump {
    sealed_blocks(node, 0..days * DAY + 2).await
}

/// Seals three files in one window, plus the blocks that close it.
async fn sealed_few(node: &TestNode) -> Dump {
    sealed_blocks(node, [0, 3, 7, DAY, DAY + 1].into_iter()).await
}

/// Seals blocks with three series: one in every block, one that starts midway, and one in a single block.
async fn sealed_blocks(node: &TestNode, blocks: impl Iterator<Item = i64>) -> Dump {
    for block in blocks {
        for ts in (0..BLOCK_MS).step_by(25_000).map(|offset| block * BLOCK_MS + offset) {
            node.append(&series("steady"), ts, ts as f64 / 8.0);
            if block >= 5 {
                node.append(&series("late"), ts, -1e-3 * ts as f64);
            }
        }
        if block == 3 {
            node.append(&series("short"), block * BLOCK_MS + 7, f64::NAN);
        }
    }
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.dump().await
}

fn levels(files: &[FileEntry]) -> Vec<u8> {
    files.iter().map(|file| file.level).collect()
}

#[tokio::test]
async fn blocks_become_one_file_that_reads_the_same() {
    let node = TestNode::new();
    let expected = sealed(&node, 2).await;
    let before = node.manifest().await;
    assert_eq!(before.files.len() as i64, 2 * DAY + 1);
    assert_eq!(node.compact(owner(1)).await.unwrap(), 2);
    let after = node.manifest().await;
    assert_eq!(levels(&after.files), [1, 1, 0]);
    assert_eq!((after.files[0].span(), after.files[0].rows), (BlockSpan::new(0, DAY * BLOCK_MS), 3));
    assert!(after.bytes() < before.bytes() / 3, "labels are there once");
    assert_eq!(node.dump().await, expected);
    assert_eq!(node.metrics.files.with_label_values(&["1"]).get(), 2);
    assert_eq!(node.compact(owner(1)).await.unwrap(), 0);
    assert_eq!(node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 0, "the blocks are there");
}

#[tokio::test]
async fn files_that_wait_for_a_merge_are_counted_until_it_is_done_or_the_partition_is_forgotten() {
    let node = TestNode::new();
    sealed(&node, 2).await;
    let pending = || node.metrics.compaction_pending_files.get();
    let run = async || node.compactor().run(&tenant(), owner(1), 2 * DAY * BLOCK_MS).await.unwrap();
    run().await;
    assert_eq!(pending(), 2 * DAY);
    node.metrics.forget(PARTITION);
    assert_eq!(pending(), 0);
    run().await;
    assert_eq!(pending(), DAY);
    assert_eq!((run().await, pending()), (None, 0));
}

#[tokio::test]
async fn bytes_of_a_tenant_follow_its_manifest_until_the_partition_is_forgotten() {
    let node = TestNode::new();
    let bytes = || node.metrics.tenant_bytes.with_label_values(&[tenant().as_str()]).get() as u64;
    sealed_few(&node).await;
    assert_eq!(bytes(), node.manifest().await.bytes());
    let compactor = Compactor { resolutions_ms: vec![BLOCK_MS], ..node.compactor() };
    compactor.run(&tenant(), owner(1), DAY * BLOCK_MS).await.unwrap();
    let manifest = node.manifest().await;
    assert_eq!((bytes(), manifest.downsampled.len()), (manifest.bytes(), 1));
    node.metrics.forget(PARTITION);
    assert_eq!(bytes(), 0);
}

#[tokio::test]
async fn queries_under_way_end_and_then_the_joined_files_go() {
    let node = TestNode::new();
    let expected = sealed(&node, 1).await;
    let old = node.manifest().await.files[0].clone();
    let mut selection = node.reader().select(&request(Vec::new(), TimeRange::ALL)).await.unwrap();
    node.compact(owner(1)).await.unwrap();
    node.sealer().run(&tenant(), owner(1), 10 * GRACE_MS).await.unwrap();
    let mut count = 0;
    let mut scratch = SampleColumns::default();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        count += (0..batch.len()).map(|i| batch.samples(i, &mut scratch).unwrap().ts.len()).sum::<usize>();
    }
    assert_eq!(count, expected.values().map(Vec::len).sum::<usize>());
    drop(selection);
    node.sealer().run(&tenant(), owner(1), 10 * GRACE_MS).await.unwrap();
    assert!(node.bucket.size(&old.key).await.is_err());
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn compaction_drops_deleted_samples_and_keeps_concurrent_deletions() {
    let node = TestNode::new();
    let mut expected = sealed(&node, 1).await;
    delete(&node, "late", TimeRange::new(0, DAY * BLOCK_MS - 1)).await;
    expected.get_mut(&series("late")).unwrap().retain(|(ts, _)| *ts >= DAY * BLOCK_MS);
    let pause = node.faults.pause_at("-l1-");
    let compactor = node.compactor();
    let tenant = tenant();
    let mut compacting = pin!(compactor.run(&tenant, owner(1), DAY * BLOCK_MS));
    tokio::select! {
        done = &mut compacting => panic!("{done:?}"),
        () = pause.reached() => {}
    }
    delete(&node, "steady", TimeRange::new(0, 2 * BLOCK_MS - 1)).await;
    expected.get_mut(&series("steady")).unwrap().retain(|(ts, _)| *ts >= 2 * BLOCK_MS);
    pause.end();
    assert!(compacting.await.unwrap().is_some());
    let manifest = node.manifest().await;
    assert_eq!(manifest.files[0].rows, 2, "the bytes of the first are gone");
    assert_eq!(manifest.tombstones.len(), 1, "and so is its tombstone");
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn where_all_is_deleted_no_file_is_made() {
    let node = TestNode::new();
    sealed(&node, 1).await;
    delete(&node, "steady", TimeRange::new(0, DAY * BLOCK_MS - 1)).await;
    for name in ["late", "short"] {
        delete(&node, name, TimeRange::ALL).await;
    }
    let expected = node.dump().await;
    assert_eq!(
        node.compact(owner(1)).await.unwrap(),
        2,
        "the day, and the block behind it, which has one of the series"
    );
    assert_eq!(levels(&node.manifest().await.files), [0]);
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn a_joined_file_with_fewer_samples_than_there_were_replaces_nothing() {
    let node = TestNode::new();
    let expected = sealed_few(&node).await;
    let first = node.manifest().await.files[0].clone();
    let more = FileEntry { samples: first.samples + 1, ..first.clone() };
    for edit in [Edit::RemoveFiles(vec![first.key]), Edit::AddFile(more)] {
        node.catalog.begin_change(&tenant()).await.commit(&edit, owner(1), 0).await.unwrap();
    }
    let refused = node.compact(owner(1)).await.unwrap_err();
    assert!(matches!(refused, CompactError::Samples { .. }), "{refused}");
    assert_eq!(levels(&node.manifest().await.files), [0; 4]);
    assert_eq!(node.dump().await, expected);
    assert_eq!(node.compact(owner(1)).await.unwrap(), 0, "it has a pause");
}

async fn delete(node: &TestNode, name: &str, range: TimeRange) {
    delete_as(owner(1), node, name, range).await;
}

async fn delete_as(owner: WriterTerm, node: &TestNode, name: &str, range: TimeRange) {
    let matchers = [Matcher::equal("__name__", name)];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range };
    deletion.run(&node.reader(), &*node.log(), owner, 0).await.unwrap();
}

/// Checks that, after the grace period, the data files in the store are exactly those in the manifest.
async fn check_objects(node: &TestNode, owner: WriterTerm) {
    for now_ms in [10 * GRACE_MS, 20 * GRACE_MS] {
        node.sealer().run(&tenant(), owner, now_ms).await.unwrap();
    }
    let manifest = node.manifest().await;
    let named = manifest.all_files().flat_map(|file| [file.key.clone(), file.index_key()]).collect::<BTreeSet<_>>();
    let there = node.bucket.list(&format!("v1/anonymous/{PARTITION:05}/data")).await.unwrap();
    assert_eq!(there.into_iter().collect::<BTreeSet<_>>(), named);
}

/// Fails a compaction at each of its writes in turn, with or without that write taking effect. Then the same leader
/// retries, or the next leader after a restart. At every point a query reads every sample exactly once.
#[tokio::test]
async fn a_crash_at_any_write_loses_nothing_doubles_nothing_and_leaves_nothing() {
    for (takes_effect, restarts) in [(false, false), (true, false), (false, true), (true, true)] {
        for k in 0.. {
            let mut node = TestNode::new();
            node.resolutions_ms = vec![BLOCK_MS / 2];
            let expected = sealed_few(&node).await;
            node.faults.fail_after(k, takes_effect);
            let failed = node.compact(owner(1)).await.is_err();
            let case = format!("write {k}, effect {takes_effect}, restart {restarts}");
            assert_eq!(node.dump().await, expected, "after {case}");
            let next = if restarts { owner(2) } else { owner(1) };
            if restarts {
                node.restart();
            } else {
                node.faults.clear();
                node.clock.advance(Duration::from_secs(60));
            }
            node.compact(next).await.unwrap();
            assert_eq!(levels(&node.manifest().await.files), [1, 0], "after {case}");
            assert_eq!(node.dump().await, expected, "after {case}, resumed");
            if !restarts {
                // The next attempt finds the leftovers of the failed attempt.
                node.catalog.begin_compaction(&tenant(), next, 0).await.unwrap();
            }
            check_objects(&node, next).await;
            assert_eq!(node.dump().await, expected, "after {case}, without what was retired");
            if !failed {
                assert!(k >= 4, "only {k} writes were swept");
                break;
            }
        }
    }
}

/// Pauses an old leader before each of its steps in turn while a new leader compacts the same files, then resumes the
/// old leader.
#[tokio::test]
async fn two_leaders_join_the_same_files_once() {
    for new_owner in [WriterTerm { node: 2, term: 6 }, WriterTerm { node: 2, term: 5 }] {
        for k in 0.. {
            let old_owner = WriterTerm { node: 1, term: 5 };
            let mut old = TestNode::new();
            old.resolutions_ms = vec![BLOCK_MS / 2];
            let mut new = old.peer();
            new.resolutions_ms.clone_from(&old.resolutions_ms);
            let expected = sealed_few(&old).await;
            assert_eq!(sealed_few(&new).await, expected);
            let pause = old.faults.pause_after(k);
            let mut running = pin!(old.compact(old_owner));
            tokio::select! {
                done = &mut running => {
                    done.unwrap();
                    assert!(k > 12, "only {k} steps were swept");
                    break;
                }
                () = pause.reached() => {}
            }
            new.compact(new_owner).await.unwrap();
            let written = new.manifest().await;
            assert_eq!(levels(&written.files), [1, 0], "paused at {k}");
            pause.end();
            // The old leader is either rejected or has nothing left to do.
            let _ = running.await;
            assert_eq!(new.manifest().await, written, "changed by {old_owner:?}, paused at {k}");
            assert_eq!(new.dump().await, expected, "paused at {k}");
            check_objects(&new, WriterTerm { node: 2, term: 7 }).await;
            assert_eq!(new.dump().await, expected, "paused at {k}, without what was retired");
        }
    }
}

#[tokio::test]
async fn an_accepted_loss_of_a_merged_file_keeps_the_parts_that_an_older_store_has() {
    let node = TestNode::new();
    let expected = sealed(&node, 1).await;
    let older = node.bucket.list("v1").await.unwrap();
    node.compact(owner(1)).await.unwrap();
    let merged = node.manifest().await.files[0].clone();
    for key in node.bucket.list("v1").await.unwrap().iter().filter(|key| !older.contains(key)) {
        node.bucket.delete(key).await.unwrap();
    }
    node.accept_loss().await;
    node.catalog.begin_change(&tenant()).await.fence_older_leaders(owner(2), 0).await.unwrap();
    node.catalog.collect_garbage(&tenant(), 9 * GRACE_MS).await.unwrap();

    let manifest = node.manifest().await;
    let lost: Vec<_> = manifest.lost_in(TimeRange::ALL).map(|lost| (lost.min_ts, lost.max_ts)).collect();
    assert_eq!(lost, [(merged.min_ts, merged.max_ts)]);
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn a_rebuilt_manifest_has_the_merged_file_instead_of_its_parts() {
    let mut node = TestNode::new();
    let expected = sealed(&node, 1).await;
    node.bucket.force_claim().await;
    node.compact(owner(1)).await.unwrap();
    for part in ["manifests", "copies"] {
        for key in node.bucket.list(&format!("v1/anonymous/{PARTITION:05}/{part}")).await.unwrap() {
            node.bucket.delete(&key).await.unwrap();
        }
    }
    node.restart();
    node.accept_loss().await;
    node.sealer().run(&tenant(), owner(2), 0).await.unwrap();
    assert_eq!(levels(&node.manifest().await.files), [1, 0]);
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn compaction_reports_only_deleted_ranges_as_changed() {
    let node = TestNode::new();
    sealed(&node, 1).await;
    let reader = node.reader();
    let (relied, _) = reader.changes_since(&tenant(), i64::MAX, None).await.unwrap();
    node.compact(owner(1)).await.unwrap();
    assert_eq!(reader.changes_since(&tenant(), i64::MAX, Some(relied)).await.unwrap().1, []);
    // A node that last read the manifest before a deletion finds neither the tombstone nor the files.
    let node = TestNode::new();
    sealed(&node, 1).await;
    let elsewhere = node.peer();
    let (relied, _) = elsewhere.reader().changes_since(&tenant(), i64::MAX, None).await.unwrap();
    delete(&node, "steady", TimeRange::new(0, BLOCK_MS)).await;
    node.compact(owner(1)).await.unwrap();
    assert!(node.manifest().await.tombstones.is_empty());
    let changed_ranges = elsewhere.reader().changes_since(&tenant(), i64::MAX, Some(relied)).await.unwrap().1;
    assert!(changed_ranges.iter().any(|range| range.contains(0)), "{changed_ranges:?}");
}

/// Uses a manifest written by a released version, with files in the three released formats.
#[tokio::test]
async fn files_and_list_of_released_versions_are_joined() {
    let node = TestNode::new();
    let kept: [(&[u8], &[u8]); 3] = [
        (include_bytes!("../../testdata/v1.parquet"), include_bytes!("../../testdata/v1.idx")),
        (include_bytes!("../../testdata/v2.parquet"), include_bytes!("../../testdata/v2.idx")),
        (include_bytes!("../../testdata/v3.parquet"), include_bytes!("../../testdata/v3.idx")),
    ];
    let mut files = Vec::new();
    for (file, index) in kept {
        let of = Index::open(index).unwrap();
        // List the files as consecutive blocks of one level 1 window, although their samples cover the same time.
        let start_ms = files.len() as i64 * BLOCK_MS;
        let key = data_key(&tenant(), PARTITION, BlockSpan::new(start_ms, start_ms + BLOCK_MS), 0, owner(1));
        node.bucket.put(&key, Bytes::from_static(file)).await.unwrap();
        node.bucket.put(&index_key(&key), Bytes::from_static(index)).await.unwrap();
        files.push(json!({
            "key": key, "start_ms": start_ms, "end_ms": start_ms + BLOCK_MS, "min_ts": of.min_ts, "max_ts": of.max_ts, "level": 0,
            "rows": of.len(), "samples": of.file.samples, "bytes": file.len(), "index_bytes": index.len(),
            "crc": crc32fast::hash(file), "owner": {"node": 1, "term": 1}, "read_at_version": 0,
        }));
    }
    let manifest = json!({
        "format": 1, "tenant": "anonymous", "partition": PARTITION.0, "version": 3, "leader": {"node": 1, "term": 1},
        "files": files, "tombstones": [], "retired": [],
    });
    let bytes = Bytes::from(manifest.to_string());
    let key = "v1/anonymous/00007/manifests/3.json".to_owned();
    let checksum = crc32fast::hash(&bytes);
    node.bucket.put(&key, bytes).await.unwrap();
    let pointer = ManifestPointer { version: 3, key, checksum };
    let swapped = node.pointers.compare_and_swap(&tenant(), PARTITION, 0, pointer).await.unwrap();
    assert_eq!(swapped, SwapOutcome::Done);

    let expected = whole(&node).await;
    assert!(!expected.is_empty());
    assert!(node.compactor().run(&tenant(), owner(2), DAY * BLOCK_MS).await.unwrap().is_some());
    assert_eq!(levels(&node.manifest().await.files), [1]);
    assert_eq!(whole(&node).await, expected);
}

/// Apart from the indexes of the inputs, a compaction needs no more memory for ten times as many series.
#[tokio::test]
async fn memory_does_not_grow_with_the_number_of_series() {
    const BYTES_MAX: usize = 20 << 20;
    for (series_count, fits) in [(700, true), (7_000, false)] {
        let node = TestNode::new();
        let entries = write_copies(&node, series_count).await;
        let bytes: u64 = entries.iter().map(|file| file.bytes).sum();
        assert_eq!(bytes < BYTES_MAX as u64, fits, "{bytes}");
        let files = open_files(&node.bucket, &node.cache, &node.manifest().await, entries).await.unwrap();
        let files = files.into_iter().map(|file| (file, RoaringBitmap::new())).collect();
        let mut series = SeriesInOrder::new(node.bucket.clone(), Handle::current(), files);
        let read = move || {
            let mut peak = 0;
            let mut count = 0;
            while series.next().unwrap().is_some() {
                peak = peak.max(series.memory_bytes());
                count += 1;
            }
            (peak, count)
        };
        let (peak, count) = tokio::task::spawn_blocking(read).await.unwrap();
        assert_eq!(count, series_count);
        assert!(peak < BYTES_MAX, "{peak} of {bytes}");
    }
}

/// Writes the same data file under four names, with 200 noisy samples per series.
async fn write_copies(node: &TestNode, series_count: usize) -> Vec<FileEntry> {
    let span = BlockSpan::new(0, BLOCK_MS);
    let encode = move |sink: UploadWriter, _: &CancelCheck| -> Result<_, CompactError> {
        let mut writer = Writer::new(sink, FileColumns::default())?;
        let mut noise = 1_u64;
        for i in 0..series_count {
            let ts: Vec<i64> = (0..BLOCK_MS).step_by(500).collect();
            let values = ts.iter().map(|_| {
                noise = noise.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                (noise >> 11) as f64 / 3.0
            });
            let samples = SampleColumns { values: values.collect(), ts, ..SampleColumns::default() };
            writer.append(&labels(&[("i", &format!("{i:06}"))]), &samples)?;
        }
        let (summary, mut sink) = writer.finish()?;
        sink.flush()?;
        Ok(summary)
    };
    let first = data_key(&tenant(), PARTITION, span, 0, owner(1));
    let summary = write_objects(&node.bucket, &first, encode).await.unwrap().unwrap();
    let mut entries = Vec::new();
    for term in 1..5 {
        let key = data_key(&tenant(), PARTITION, span, 0, owner(term));
        for (from, to) in [(first.clone(), key.clone()), (index_key(&first), index_key(&key))] {
            let bytes = node.bucket.get(&from).await.unwrap();
            node.bucket.put(&to, bytes).await.unwrap();
        }
        entries.push(file_entry(key, span, owner(term), 0, &summary));
    }
    entries
}

#[derive(Clone, Debug)]
enum Op {
    /// Appends `count` samples to a series from its current time, `step_ms` apart.
    Append {
        series: usize,
        count: i64,
        step_ms: i64,
        histograms: bool,
        start_timestamps: bool,
    },
    /// Lets the given number of blocks pass without samples.
    Wait(i64),
    Delete {
        series: usize,
        from: i64,
        to: i64,
    },
    Seal,
    Compact,
    Restart,
}

const SERIES: usize = 4;

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let times = || 0..60 * BLOCK_MS;
    let append = (0..SERIES, 1..40_i64, 1..9_000_i64, any::<bool>(), any::<bool>());
    let op = prop_oneof![
        8 => append.prop_map(|(series, count, step_ms, histograms, start_timestamps)| Op::Append { series, count, step_ms, histograms, start_timestamps }),
        4 => (1..9_i64).prop_map(Op::Wait),
        2 => (0..SERIES, times(), times()).prop_map(|(series, from, to)| Op::Delete { series, from, to }),
        3 => Just(Op::Seal),
        3 => Just(Op::Compact),
        1 => Just(Op::Restart),
    ];
    prop::collection::vec(op, 10..50)
}

fn value(i: i64) -> f64 {
    match i % 7 {
        0 => f64::from_bits(pharos_model::sample::STALE_NAN_BITS),
        1 => -0.0,
        2 => i as f64 / 3.0,
        _ => i as f64 / 100.0,
    }
}

fn histogram(i: i64) -> FloatHistogram {
    counter((i % 50) as u32)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Reads match a simple map model, and compaction changes no bit of them, including hints and start timestamps.
    #[test]
    fn random_histories_read_the_same_before_and_after(ops in ops()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let mut node = TestNode::new();
            let mut now = 0_i64;
            let mut term = 1;
            let mut model = BTreeMap::<(usize, i64), Option<u64>>::new();
            let name = |series: usize| format!("m{series}");
            for op in ops.into_iter().chain([Op::Wait(14), Op::Seal, Op::Compact]) {
                match op {
                    Op::Append { series: of, count, step_ms, histograms, start_timestamps } => for i in 0..count {
                        now += step_ms;
                        let histogram = histograms.then(|| packed(&histogram(i)));
                        let value = value(i);
                        model.insert((of, now), histogram.is_none().then(|| value.to_bits()));
                        let rule = StartTimestampMode { stored: true, zero_samples: false };
                        let start = if start_timestamps { now - 1_000 - i } else { 0 };
                        node.append_started(&series(&name(of)), rule, Started { ts: now, value, histogram, start });
                    },
                    Op::Wait(blocks) => {
                        now += blocks * BLOCK_MS;
                        model.insert((0, now), Some(1.0_f64.to_bits()));
                        node.append(&series(&name(0)), now, 1.0);
                    }
                    Op::Delete { series: of, from, to } => {
                        let range = TimeRange::new(from.min(to), from.max(to));
                        delete_as(owner(term), &node, &name(of), range).await;
                        model.retain(|(series, ts), _| *series != of || !range.contains(*ts));
                    }
                    Op::Seal => _ = node.sealer().run(&tenant(), owner(term), 0).await.unwrap(),
                    Op::Compact => {
                        let before = whole(&node).await;
                        node.compact(owner(term)).await.unwrap();
                        assert_eq!(whole(&node).await, before);
                    }
                    Op::Restart => {
                        node.restart();
                        term += 1;
                    }
                }
            }
            let mut found = BTreeMap::new();
            for (labels, (floats, histograms)) in whole(&node).await {
                let of = (0..SERIES).find(|of| series(&name(*of)) == labels).unwrap();
                found.extend(floats.into_iter().map(|(ts, bits, _)| ((of, ts), Some(bits))));
                found.extend(histograms.into_iter().map(|(ts, ..)| ((of, ts), None)));
            }
            assert_eq!(found, model);
        });
    }
}

#[tokio::test]
async fn only_files_with_deleted_samples_are_rewritten() {
    let mut node = TestNode::new();
    node.resolutions_ms = vec![BLOCK_MS];
    let mut expected = sealed(&node, 2).await;
    node.compact(owner(1)).await.unwrap();
    let before = node.manifest().await;
    delete(&node, "short", TimeRange::ALL).await;
    expected.remove(&series("short"));
    assert_eq!(node.manifest().await.files_with_deleted(), 5, "three files and two copies");
    assert_eq!(node.compact(owner(1)).await.unwrap(), 1);
    let after = node.manifest().await;
    assert_eq!((after.files[0].rows, after.downsampled[0].rows), (2, 2), "its bytes are gone");
    let keys = |files: &[FileEntry]| files.iter().map(|file| file.key.clone()).collect::<Vec<_>>();
    assert_eq!(keys(&after.files[1..]), keys(&before.files[1..]));
    assert!(after.downsampled[1].is_copy_of(&after.files[1]), "the copy is still that of its file");
    assert_eq!((after.tombstones.len(), node.metrics.files_with_deleted.get()), (0, 0));
    assert_eq!(node.dump().await, expected);
}

#[tokio::test]
async fn a_crash_while_deleted_samples_are_taken_out_brings_none_back() {
    for (working, takes_effect) in (0..14).flat_map(|working| [(working, false), (working, true)]) {
        let mut node = TestNode::new();
        let mut expected = sealed_few(&node).await;
        node.compact(owner(1)).await.unwrap();
        delete(&node, "short", TimeRange::ALL).await;
        expected.remove(&series("short"));
        node.faults.fail_after(working, takes_effect);
        let _ = node.compact(owner(1)).await;
        node.restart();
        assert_eq!(node.dump().await, expected, "after {working} writes");
        node.compact(owner(2)).await.unwrap();
        assert_eq!(
            (node.manifest().await.tombstones.len(), node.dump().await),
            (0, expected),
            "after {working} writes"
        );
    }
}
