//! Tests of ended series, from their detection to the compaction of their files.

use std::time::Duration;

use pharos_append::RejectReason;
use pharos_model::sample::{STALE_NAN_BITS, stale_nan};
use pharos_model::{LabelSet, Matcher, TimeRange, TimestampMs};

use crate::deletion::Deletion;
use crate::record::{self, AppendLimits, AppendRecordBuilder, AppendResponse, SeriesRef, StartTimestampMode};
use crate::test_histograms::{counter, packed};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, tenant};

const NO_WINDOW: AppendLimits = AppendLimits { out_of_order_window_ms: 0, ..AppendLimits::NONE };

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name)])
}

/// Applies a record, and returns its number of duplicates and its rejections.
fn apply(
    node: &TestNode,
    limits: AppendLimits,
    push: impl FnOnce(&mut AppendRecordBuilder),
) -> (u32, Vec<RejectReason>) {
    let mut builder = AppendRecordBuilder::new(tenant(), limits);
    builder.use_version_7_rules(true);
    push(&mut builder);
    let response = AppendResponse::decode(&node.partition.apply(&builder.finish())).unwrap();
    (response.duplicates, response.rejected.iter().map(|rejected| rejected.reason).collect())
}

fn end(node: &TestNode, name: &str, ts: TimestampMs) {
    node.append(&series(name), ts, 1.0);
    node.append(&series(name), ts + 1, stale_nan());
}

fn sweep_at(node: &TestNode, seconds: u64) {
    node.partition.set_clock(Duration::from_secs(seconds), 0);
    node.partition.sweep(None);
}

/// Lets all series go silent, and releases them.
async fn release_silent(node: &TestNode) {
    sweep_at(node, 0);
    sweep_at(node, 600);
    release(node).await;
}

async fn release(node: &TestNode) {
    node.flusher(BLOCK_MS).release(&tenant(), owner(1), 0).await.unwrap();
}

async fn delete(node: &TestNode, name: &str) {
    let matchers = [Matcher::equal("__name__", name)];
    let deletion = Deletion { tenant: &tenant(), matchers: &matchers, range: TimeRange::ALL };
    deletion.run(&node.reader(), &*node.log(), owner(1), 0).await.unwrap();
}

fn in_head(node: &TestNode) -> usize {
    node.partition.extent(&tenant()).unwrap().series
}

fn active(node: &TestNode) -> u64 {
    node.partition.count_series(&tenant(), std::iter::empty())
}

/// Returns the floats of a series without its markers.
async fn stored(node: &TestNode, name: &str) -> Vec<(TimestampMs, f64)> {
    let samples = node.dump().await.remove(&series(name)).unwrap_or_default().into_iter();
    samples.filter(|(_, bits)| *bits != STALE_NAN_BITS).map(|(ts, bits)| (ts, f64::from_bits(bits))).collect()
}

async fn seal_and_compact(node: &TestNode) {
    node.append(&series("newest"), 5 * BLOCK_MS, 1.0);
    node.sealer().run(&tenant(), owner(1), 0).await.unwrap();
    node.compact(owner(1)).await.unwrap();
}

#[tokio::test]
async fn a_release_that_fails_at_any_step_changes_no_read() {
    for (working, takes_effect) in (0..24).flat_map(|working| [(working, false), (working, true)]) {
        let mut node = TestNode::new();
        node.append(&series("live"), 5, 1.0);
        node.append(&series("old"), BLOCK_MS - 1, 1.0);
        end(&node, "old", BLOCK_MS + 10);
        let before = node.dump().await;
        node.faults.fail_after(working, takes_effect);
        drop(node.flusher(BLOCK_MS).release(&tenant(), owner(1), 0).await);
        node.reopen_partition();
        node.restart();
        assert_eq!(node.dump().await, before, "{working}");
        release(&node).await;
        assert_eq!((node.dump().await, in_head(&node)), (before.clone(), 1), "{working}");
        seal_and_compact(&node).await;
        let mut after = node.dump().await;
        after.remove(&series("newest"));
        assert_eq!(after, before, "a file of ended series must not make its block appear sealed");
        assert!(!node.manifest().await.files.iter().any(|file| file.has_ended_series()), "{working}");
    }
}

#[test]
fn a_chosen_series_that_gets_any_sample_stays_and_old_commands_do_nothing() {
    let mut node = TestNode::new();
    ["newer", "older", "unchanged"].into_iter().for_each(|name| end(&node, name, 100));
    let (generation, choice) = node.partition.next_choice(&tenant()).unwrap();
    node.partition.apply(&choice);
    node.append(&series("newer"), 200, 1.0);
    node.append(&series("older"), 50, 1.0);
    node.partition.apply(&choice);
    node.reopen_partition();
    node.partition.apply(&record::release_ended(&tenant(), generation + 1));
    assert_eq!((in_head(&node), active(&node)), (3, 1));
    node.partition.apply(&record::release_ended(&tenant(), generation));
    assert_eq!((in_head(&node), active(&node)), (2, 1));

    node.partition.apply(&record::drop_tenant(&tenant()));
    end(&node, "again", 100);
    node.partition.apply(&node.partition.next_choice(&tenant()).unwrap().1);
    node.partition.apply(&record::release_ended(&tenant(), generation));
    assert_eq!(in_head(&node), 1);
}

#[test]
fn a_series_is_silent_after_two_of_its_intervals_and_half_a_minute() {
    let node = TestNode::new();
    for second in [0, 15] {
        sweep_at(&node, 65_500 + second);
        node.append(&series("regular"), second as i64 * 1_000, 1.0);
    }
    node.append(&series("once"), 15_000, 1.0);
    for (idle_s, expected) in [(18, (2, false)), (19, (2, true)), (59, (2, true)), (60, (1, false)), (300, (0, false))]
    {
        sweep_at(&node, 65_515 + idle_s);
        assert_eq!((active(&node), node.partition.ending_bytes().unwrap().overdue > 0), expected, "{idle_s}");
    }
    node.append(&series("once"), 15_000, 1.0);
    assert_eq!(active(&node), 1, "an exporter may repeat its timestamp");
}

#[test]
fn series_whose_arrival_was_missed_are_judged_by_their_timestamps() {
    let mut node = TestNode::new();
    for (name, ts) in [("ended", 0), ("ended", 15_000), ("live", 45_000), ("live", 60_000), ("once", 0)] {
        node.append(&series(name), ts, 1.0);
    }
    node.reopen_partition();
    node.partition.set_clock(Duration::ZERO, 75_000);
    assert_eq!(active(&node), 2);

    // Both samples are old, but only the second reaches a replica that is catching up.
    node.partition.set_clock(Duration::from_secs(1), 600_000);
    for (name, proposed_ms) in [("lagging", 600_000), ("replayed", 100_000)] {
        apply(&node, AppendLimits::NONE, |record| {
            record.set_time(record::RecordTime::of(proposed_ms, proposed_ms));
            record.push_fresh(&series(name), 100_000, 1.0);
        });
    }
    assert_eq!(active(&node), 3);
}

#[test]
fn a_regular_series_is_awaited_until_its_next_sample() {
    let node = TestNode::new();
    let awaits_after = |second: u64| {
        sweep_at(&node, second);
        node.append(&series("m"), second as i64 * 1_000, 1.0);
        node.partition.set_clock(Duration::from_secs(second + 5), 0);
        [5, 6].map(|awaited_s| {
            node.partition.sweep(Some(Duration::from_secs(awaited_s)));
            node.partition.ending_bytes().unwrap().awaited > 0
        })
    };
    assert_eq!([awaits_after(0), awaits_after(60)], [[false, false], [true, false]]);
}

#[test]
fn only_records_of_version_8_leave_ended_series_out_of_their_limit() {
    let node = TestNode::new();
    end(&node, "old", 100);
    let create = |name: &str, is_version_8| {
        let push = |builder: &mut AppendRecordBuilder| {
            builder.limit_active_series(is_version_8);
            builder.push_fresh(&series(name), 200, 1.0);
        };
        apply(&node, AppendLimits { series_max: 1, ..NO_WINDOW }, push).1.is_empty()
    };
    assert_eq!([create("a", false), create("a", true), create("b", true)], [false, true, false]);
}

#[tokio::test]
async fn a_series_that_returns_is_judged_by_its_last_sample() {
    let mut node = TestNode::new();
    [10, 20].into_iter().for_each(|ts| node.append(&series("m"), ts, 5.0));
    release_silent(&node).await;
    node.reopen_partition();
    let write = |ts, value| apply(&node, NO_WINDOW, |builder| builder.push_fresh(&series("m"), ts, value));
    assert_eq!(write(20, 5.0), (1, vec![]));
    assert_eq!(write(20, 6.0), (0, vec![RejectReason::DuplicateTimestamp]));
    assert_eq!(write(15, 6.0), (0, vec![RejectReason::OutOfOrder]));
    assert_eq!(in_head(&node), 0);
    apply(&node, NO_WINDOW, |builder| {
        builder.use_start_timestamps(StartTimestampMode { stored: false, zero_samples: true });
        builder.push_fresh(&series("m"), 30, 7.0);
        builder.start_fresh(15);
    });
    assert_eq!(stored(&node, "m").await, [(10, 5.0), (20, 5.0), (30, 7.0)], "a zero would be a counter reset");
}

#[tokio::test]
async fn the_value_that_was_stored_first_stays_through_sealing_and_compaction() {
    let node = TestNode::new();
    [10, 20].into_iter().for_each(|ts| node.append(&series("m"), ts, 5.0));
    release_silent(&node).await;
    [10, 15].into_iter().for_each(|ts| node.append(&series("m"), ts, 6.0));
    let expected = [(10, 5.0), (15, 6.0), (20, 5.0)];
    assert_eq!(stored(&node, "m").await, expected);
    seal_and_compact(&node).await;
    assert_eq!(stored(&node, "m").await, expected);
}

#[tokio::test]
async fn deleted_samples_of_a_released_series_are_gone_and_can_be_written_again() {
    let node = TestNode::new();
    node.append(&series("m"), 10, 5.0);
    release_silent(&node).await;
    delete(&node, "m").await;
    assert_eq!(stored(&node, "m").await, []);
    assert_eq!(apply(&node, NO_WINDOW, |builder| builder.push_fresh(&series("m"), 10, 5.0)), (0, vec![]));
    assert_eq!(stored(&node, "m").await, [(10, 5.0)]);
}

#[tokio::test]
async fn totals_of_deltas_continue_and_count_no_retry() {
    let node = TestNode::new();
    let count = |ts: TimestampMs, value| {
        apply(&node, NO_WINDOW, |builder| {
            builder.set_delta(true);
            builder.push_fresh(&series("m"), ts, value);
            builder.identify_fresh(ts as u64);
            builder.push_fresh_histogram(&series("h"), ts, &packed(&counter(1)));
            builder.identify_fresh(ts as u64);
        })
    };
    count(10, 5.0);
    release_silent(&node).await;
    assert_eq!(in_head(&node), 1, "the total of histograms stays");
    delete(&node, "other").await;
    assert_eq!(count(10, 5.0), (1, vec![RejectReason::UndecidableDelta]));
    count(20, 7.0);
    assert_eq!(stored(&node, "m").await, [(10, 5.0), (20, 12.0)]);
    delete(&node, "m").await;
    count(30, 1.0);
    assert_eq!(stored(&node, "m").await, [(30, 1.0)]);
}

#[tokio::test]
async fn a_series_that_only_paused_keeps_its_place_under_the_limit() {
    let node = TestNode::new();
    node.append(&series("paused"), 10, 5.0);
    release_silent(&node).await;
    let outcome = apply(&node, AppendLimits { series_max: 1, ..NO_WINDOW }, |builder| {
        builder.limit_active_series(true);
        ["first", "second", "paused"].into_iter().for_each(|name| builder.push_fresh(&series(name), 20, 5.0));
    });
    assert_eq!((outcome.1, stored(&node, "paused").await.len()), (vec![RejectReason::SeriesLimit], 2));
}

#[tokio::test]
async fn memory_and_the_number_of_files_stay_bounded_under_churn() {
    let node = TestNode::new();
    node.append(&series("live"), 0, 1.0);
    let mut sizes = Vec::new();
    for round in 0..20 {
        (0..200).for_each(|pod| end(&node, &format!("m_{round}_{pod}"), round * 10));
        release(&node).await;
        node.compact(owner(1)).await.unwrap();
        assert!(node.manifest().await.files.len() < 8);
        sizes.push(node.partition.charged_bytes() + node.partition.uncharged_bytes().unwrap());
    }
    assert!(sizes[19] <= sizes[4], "{sizes:?}");
    seal_and_compact(&node).await;
    assert_eq!((node.manifest().await.files.len(), node.dump().await.len()), (1, 4_002));
}

#[test]
fn the_kept_snapshot_has_a_trace_and_a_choice() {
    let node = TestNode::new();
    let mut import = node.partition.import().unwrap();
    import.write(include_bytes!("../testdata/ended-series.snapshot")).unwrap();
    import.finish().unwrap();
    node.partition.install(import, b"").unwrap();
    let retry = |builder: &mut AppendRecordBuilder| builder.push_fresh(&series("released"), 101, stale_nan());
    assert_eq!((apply(&node, NO_WINDOW, retry), in_head(&node)), ((1, vec![]), 1));
    node.partition.apply(b"\x1f\x09anonymous\x02");
    assert_eq!(in_head(&node), 0);
    assert_eq!(
        &record::choose_ended(&tenant(), 2, &[SeriesRef(3), SeriesRef(4)])[..],
        b"\x1e\x09anonymous\x02\x06\x02"
    );
}
