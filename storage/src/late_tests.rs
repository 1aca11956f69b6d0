//! Tests of late samples, from their acceptance to their compaction.

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use crate::deletion::Deletion;
use crate::read::SampleColumns;
use crate::record::{self, AppendLimits, AppendRecordBuilder, AppendResponse, RecordTime, StartTimestampMode};
use crate::select::PartitionReader;
use crate::test_histograms::{counter, packed};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, request, tenant, up_to};

const NEWEST_MS: TimestampMs = 3 * BLOCK_MS + 50_000;
/// The window reaches back to -1,000 ms.
const LIMITS: AppendLimits =
    AppendLimits { out_of_order_window_ms: NEWEST_MS + 1_000, max_timestamp_ms: i64::MAX, series_max: 100 };

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name)])
}

/// Returns a node with three sealed blocks, in which `up` has the value 1 at the start of each block.
pub(crate) async fn sealed_node() -> TestNode {
    let node = TestNode::new();
    [0, BLOCK_MS, 2 * BLOCK_MS, NEWEST_MS].into_iter().for_each(|ts| node.append(&series("up"), ts, 1.0));
    assert_eq!(node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 3);
    node
}

fn command(push: impl FnOnce(&mut AppendRecordBuilder)) -> bytes::Bytes {
    let mut builder = AppendRecordBuilder::new(tenant(), LIMITS);
    builder.use_version_7_rules(true);
    builder.set_time(RecordTime { settled_ms: NEWEST_MS, future_from_ms: NEWEST_MS });
    push(&mut builder);
    builder.finish()
}

fn apply(node: &TestNode, push: impl FnOnce(&mut AppendRecordBuilder)) -> AppendResponse {
    AppendResponse::decode(&node.partition.apply(&command(push))).unwrap()
}

/// Writes samples, and asserts that they are acknowledged.
pub(crate) fn write(node: &TestNode, samples: &[(&str, TimestampMs, f64)]) {
    let response = apply(node, |builder| {
        samples.iter().for_each(|(name, ts, value)| builder.push_fresh(&series(name), *ts, *value))
    });
    assert_eq!((&response.rejected[..], response.deferred), (&[][..], 0));
}

fn rejections(response: &AppendResponse) -> Vec<(SamplePosition, RejectReason)> {
    response.rejected.iter().map(|rejected| (rejected.position, rejected.reason)).collect()
}

/// Returns the floats of a series in the first block.
async fn first_block(node: &TestNode, name: &str) -> Vec<(TimestampMs, f64)> {
    let mut dump = node.dump_matching(Vec::new(), TimeRange::new(i64::MIN, BLOCK_MS - 1)).await.unwrap();
    dump.remove(&series(name)).unwrap_or_default().into_iter().map(|(ts, bits)| (ts, f64::from_bits(bits))).collect()
}

async fn flush(node: &TestNode) {
    while node.flush_late(BLOCK_MS, owner(1)).await.unwrap() {}
}

/// Runs a check while the late samples are in a head, after a restart, in their own files, and after compaction.
async fn check_at_every_stage(mut node: TestNode, check: impl AsyncFn(&TestNode)) -> TestNode {
    check(&node).await;
    node.reopen_partition();
    check(&node).await;
    flush(&node).await;
    check(&node).await;
    assert!(node.compact(owner(1)).await.unwrap() > 0);
    check(&node).await;
    node
}

#[tokio::test]
async fn samples_in_sealed_blocks_are_accepted_up_to_the_window() {
    let node = sealed_node().await;
    let up = apply(&node, |builder| builder.push_fresh(&series("up"), NEWEST_MS, 1.0)).fresh[0].unwrap();
    let response = apply(&node, |builder| {
        builder.push_known(up, 20, 2.0);
        builder.push_known(up, -1_001, 9.0);
        builder.push_known(up, 10, 3.0);
        // The record's own newest sample does not make the others too old.
        builder.push_known(up, NEWEST_MS + 500, 1.0);
        builder.push_fresh(&series("new"), -1_000, 4.0);
        builder.push_fresh(&series("new"), -1_000, 9.0);
    });
    let expected = [
        (SamplePosition::Known(1), RejectReason::TooOld),
        (SamplePosition::Fresh(1), RejectReason::DuplicateTimestamp),
    ];
    assert_eq!(rejections(&response), expected);
    assert_eq!(node.partition.extent(&tenant()).unwrap().series, 1, "a late series is not an active series");
    let node = check_at_every_stage(node, async |node| {
        assert_eq!(first_block(node, "up").await, [(0, 1.0), (10, 3.0), (20, 2.0)]);
        assert_eq!(first_block(node, "new").await, [(-1_000, 4.0)]);
        let all = request(Vec::new(), TimeRange::ALL);
        let names = PartitionReader::label_values(vec![node.reader()], "__name__", &all, &up_to(10)).await.unwrap();
        assert!(names.iter().any(|list| list.iter().any(|name| name == "new")));
        assert_eq!(PartitionReader::series(vec![node.reader()], &all, &up_to(10)).await.unwrap().len(), 2);
    })
    .await;
    assert_eq!(node.manifest().await.files.len(), 4, "one for each block");
}

#[tokio::test]
async fn records_of_earlier_releases_and_deltas_are_still_rejected_in_sealed_blocks() {
    let node = sealed_node().await;
    let rules: [fn(&mut AppendRecordBuilder); 2] = [|it| it.use_version_7_rules(false), |it| it.set_delta(true)];
    for rule in rules {
        let response = apply(&node, |builder| {
            rule(builder);
            builder.push_fresh(&series("up"), 10, 1.0);
        });
        assert_eq!(rejections(&response), [(SamplePosition::Fresh(0), RejectReason::TooOld)]);
    }
    assert_eq!(node.partition.due_late_heads(0, 0), []);
}

#[tokio::test]
async fn a_timestamp_keeps_the_value_that_was_stored_first() {
    let node = sealed_node().await;
    write(&node, &[("up", 0, 9.0), ("up", 10, 2.0), ("up", 30, 2.0)]);
    flush(&node).await;
    write(&node, &[("up", 10, 9.0), ("up", 20, 3.0)]);
    node.partition.apply(&record::freeze_late(&tenant(), 1));
    write(&node, &[("up", 10, 2.0), ("up", 20, 9.0)]);
    apply(&node, |builder| builder.push_fresh_histogram(&series("up"), 0, &packed(&counter(1))));
    check_at_every_stage(node, async |node| {
        let samples = read(node, "up").await;
        assert_eq!((samples.ts, samples.values), (vec![0, 10, 20, 30], vec![1.0, 2.0, 3.0, 2.0]));
        assert_eq!(samples.histogram_ts, [0; 0]);
    })
    .await;
}

#[tokio::test]
async fn a_block_that_is_being_sealed_still_detects_duplicates() {
    let node = sealed_node().await;
    node.append(&series("up"), NEWEST_MS + 10, 1.0);
    node.partition.apply(&record::seal_floor(&tenant(), 4 * BLOCK_MS));
    let response = apply(&node, |builder| {
        [1.0, 9.0].into_iter().for_each(|value| builder.push_fresh(&series("up"), NEWEST_MS, value));
    });
    assert_eq!(rejections(&response), [(SamplePosition::Fresh(1), RejectReason::DuplicateTimestamp)]);
    assert_eq!((response.duplicates, node.partition.due_late_heads(0, 0)), (1, Vec::new()));
}

/// Returns the samples of a series in the first block.
async fn read(node: &TestNode, name: &str) -> SampleColumns {
    let requested = request(vec![Matcher::equal("__name__", name)], TimeRange::new(0, BLOCK_MS - 1));
    let batch = node.reader().select(&requested).await.unwrap().next_batch().await.unwrap().unwrap();
    let mut scratch = SampleColumns::default();
    let samples = batch.samples(0, &mut scratch).unwrap();
    SampleColumns {
        ts: samples.ts.to_vec(),
        values: samples.values.to_vec(),
        start_ts: samples.start_ts.to_vec(),
        histogram_ts: samples.histogram_ts.to_vec(),
        histograms: samples.histograms.to_vec(),
        histogram_start_ts: samples.histogram_start_ts.to_vec(),
        ..SampleColumns::default()
    }
}

#[tokio::test]
async fn late_histograms_and_start_timestamps_are_kept() {
    let node = sealed_node().await;
    apply(&node, |builder| {
        builder.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
        builder.push_fresh(&series("up"), NEWEST_MS + 1, 1.0);
        builder.push_fresh_histogram(&series("up"), 20, &packed(&counter(2)));
        builder.start_fresh(7);
        builder.push_fresh(&series("up"), 30, 5.0);
        builder.start_fresh(8);
        builder.push_fresh_histogram(&series("up"), 10, &packed(&counter(1)));
    });
    check_at_every_stage(node, async |node| {
        let samples = read(node, "up").await;
        assert_eq!((samples.ts, samples.start_ts), (vec![0, 30], vec![0, 8]));
        assert_eq!((samples.histogram_ts, samples.histogram_start_ts), (vec![10, 20], vec![0, 7]));
        let counts: Vec<_> = samples.histograms.iter().map(|histogram| histogram.count).collect();
        assert_eq!(counts, [counter(1).count, counter(2).count]);
    })
    .await;
}

#[tokio::test]
async fn a_deletion_covers_the_late_samples_before_it_and_none_after_it() {
    let node = sealed_node().await;
    write(&node, &[("up", 10, 2.0)]);
    flush(&node).await;
    write(&node, &[("up", 20, 2.0)]);
    node.partition.apply(&record::freeze_late(&tenant(), 1));
    write(&node, &[("up", 30, 2.0), ("up", 40, 2.0), ("up", 60, 2.0)]);
    let matchers = [Matcher::equal("__name__", "up")];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::new(0, 50) };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
    assert_eq!(first_block(&node, "up").await, [(60, 2.0)]);
    write(&node, &[("up", 0, 3.0), ("up", 20, 3.0), ("up", 30, 3.0)]);
    check_at_every_stage(node, async |node| {
        assert_eq!(first_block(node, "up").await, [(0, 3.0), (20, 3.0), (30, 3.0), (60, 2.0)]);
    })
    .await;
}

#[tokio::test]
async fn a_flush_that_fails_at_any_step_loses_and_repeats_nothing() {
    for takes_effect in [false, true] {
        for after in 0.. {
            let mut node = sealed_node().await;
            write(&node, &[("up", 10, 2.0), ("up", BLOCK_MS + 10, 2.0)]);
            let before = node.dump().await;
            node.faults.fail_after(after, takes_effect);
            let has_succeeded = node.flush_late(BLOCK_MS, owner(1)).await.is_ok();
            node.reopen_partition();
            node.restart();
            assert_eq!(node.dump().await, before);
            write(&node, &[("up", 20, 3.0)]);
            let expected = node.dump().await;
            while node.flush_late(BLOCK_MS, owner(2)).await.unwrap() {}
            node.compact(owner(2)).await.unwrap();
            assert_eq!(node.dump().await, expected);
            assert_eq!(node.manifest().await.files.iter().map(|file| file.samples).sum::<u64>(), 6);
            if has_succeeded {
                break;
            }
        }
    }
}

#[tokio::test]
async fn repeated_commands_of_an_earlier_flush_do_not_affect_later_samples() {
    let node = sealed_node().await;
    write(&node, &[("up", 10, 2.0)]);
    flush(&node).await;
    write(&node, &[("up", 20, 3.0)]);
    let of = tenant();
    let stale = [record::freeze_late(&of, 0), record::drop_late(&of, 0), record::drop_late(&of, 1)];
    for command in stale.into_iter().chain([record::freeze_late(&of, 1), record::drop_late(&of, 0)]) {
        node.partition.apply(&command);
    }
    assert_eq!(first_block(&node, "up").await, [(0, 1.0), (10, 2.0), (20, 3.0)]);
}

#[tokio::test]
async fn a_backlog_is_flushed_by_size_and_deferred_until_then() {
    let node = sealed_node().await;
    let batch = |number: usize| {
        apply(&node, |builder| {
            (0..100).for_each(|at| builder.push_fresh(&series(&format!("{number}_{at:010000}")), 10, 1.0));
            builder.push_fresh(&series("up"), NEWEST_MS + 1 + number as i64, 1.0);
        })
    };
    let is_due = |now_ms| !node.partition.due_late_heads(now_ms, 60_000).is_empty();
    batch(0);
    assert_eq!((is_due(NEWEST_MS + 59_999), is_due(NEWEST_MS + 60_000)), (false, true));
    let full = (1..20).find(|number| batch(*number).deferred > 0).unwrap();
    assert_eq!(full, 8, "a batch is charged a little over 1 MiB");
    assert!(is_due(NEWEST_MS));
    assert_eq!(node.partition.extent(&tenant()).unwrap().max_ts, Some(NEWEST_MS + 9), "current samples are stored");
    assert!(node.partition.uncharged_bytes().unwrap() > 4 << 20);

    flush(&node).await;
    assert!(node.partition.uncharged_bytes().unwrap() < 256 << 10, "the memory is freed");
    assert_eq!(batch(full).deferred, 0);
    assert_eq!(node.dump().await.len(), 1 + 900);
}

#[tokio::test]
async fn full_chunks_of_late_samples_survive_sealing_and_snapshots_and_are_freed_by_the_flush() {
    let node = sealed_node().await;
    write(&node, &(1..2_000).map(|ts| ("late", ts, ts as f64)).collect::<Vec<_>>());
    node.append(&series("up"), 9 * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    assert!(node.partition.chunk_file_bytes() > 0);

    let peer = node.peer();
    let export = node.partition.export();
    let mut import = peer.partition.import().unwrap();
    (0..).map_while(|number| export.piece(number)).for_each(|piece| import.write(&piece).unwrap());
    import.finish().unwrap();
    peer.partition.install(import, &[]).unwrap();
    assert_eq!(first_block(&peer, "late").await.len(), 1_999);
    flush(&peer).await;
    assert_eq!((peer.partition.chunk_file_bytes(), first_block(&peer, "late").await.len()), (0, 1_999));
}

#[tokio::test]
async fn the_results_cache_and_remote_write_learn_of_late_samples() {
    let node = sealed_node().await;
    let (version, _) = node.reader().changes_since(&tenant(), NEWEST_MS, None).await.unwrap();
    let late = command(|builder| builder.push_fresh(&series("late"), 10, 1.0));
    let (_, behind) = node.partition.apply_above(&late, |_| NEWEST_MS);
    assert_eq!(behind.unwrap().samples, [(series("late").as_bytes().to_vec(), 10)]);
    let (_, changed) = node.reader().changes_since(&tenant(), NEWEST_MS, Some(version)).await.unwrap();
    assert_eq!(changed, [TimeRange::new(10, 10)]);
}

#[tokio::test]
async fn the_reference_time_is_the_newest_sample() {
    let reference = |node: &TestNode| {
        record::decode_reference_time(&node.partition.apply(&record::read_reference_time(&tenant()))).unwrap()
    };
    assert_eq!((reference(&TestNode::new()), reference(&sealed_node().await)), (TimestampMs::MIN, NEWEST_MS));
}

#[tokio::test]
async fn the_kept_snapshot_with_late_heads_is_installed_and_the_kept_commands_apply_to_it() {
    let node = TestNode::new();
    let mut import = node.partition.import().unwrap();
    import.write(include_bytes!("../testdata/late-heads.snapshot")).unwrap();
    import.finish().unwrap();
    node.partition.install(import, &[]).unwrap();
    assert_eq!(first_block(&node, "up").await, [(10, 2.0), (20, 3.0)]);
    assert_eq!(record::decode_reference_time(&node.partition.apply(b"\x11\x09anonymous")), Ok(NEWEST_MS));
    node.partition.apply(b"\x10\x09anonymous\x00");
    assert_eq!(first_block(&node, "up").await, [(20, 3.0)]);
    node.partition.apply(b"\x0f\x09anonymous\x01");
    assert!(node.partition.is_late_head_frozen(&tenant(), 1));
}

#[tokio::test]
async fn a_late_series_counts_once_until_it_ends() {
    let node = sealed_node().await;
    let count = || node.partition.count_series(&tenant(), std::iter::empty());
    write(&node, &[("up", 1, 1.0), ("old", 1, 1.0), ("ended", 1, 1.0)]);
    assert_eq!(count(), 3);
    assert_eq!(node.partition.has_series(&tenant(), [series("old").as_bytes()].into_iter(), false), [true]);

    write(&node, &[("old", NEWEST_MS, 1.0), ("ended", 2, f64::from_bits(pharos_model::sample::STALE_NAN_BITS))]);
    assert_eq!(count(), 2);
}
