//! Tests of delta samples, which are added to the newest value of their series.

use pharos_append::DeltaOrigin;
use pharos_model::FloatHistogram;
use pharos_model::histogram::Span;

use super::*;
use crate::record::StartTimestampMode;

const UNDECIDABLE: RejectReason = RejectReason::UndecidableDelta;

/// Appends deltas without IDs to one series. Returns the number of duplicates and the reasons for rejections.
fn add(partition: &Partition, window_ms: i64, samples: &[(i64, u64)]) -> (u64, Vec<RejectReason>) {
    outcome(&partition.apply(&builder(window_ms, samples).finish()))
}

/// Like [`add`], with an ID that depends on each value.
fn count(partition: &Partition, samples: &[(i64, u64)]) -> (u64, Vec<RejectReason>) {
    let mut builder = builder(0, samples);
    samples.iter().for_each(|(_, bits)| builder.identify_fresh(bits % 1_000_003));
    outcome(&partition.apply(&builder.finish()))
}

/// Like [`count`], for a delta of one second from a server of an HA pair.
fn count_from(source: u16, partition: &Partition, ts: i64, value: f64) -> (u64, Vec<RejectReason>) {
    count_with(DeltaOrigin { source, interval_ms: 1_000 }, partition, ts, value)
}

fn count_with(origin: DeltaOrigin, partition: &Partition, ts: i64, value: f64) -> (u64, Vec<RejectReason>) {
    let mut builder = builder(0, &floats(&[(ts, value)]));
    builder.identify_fresh(origin.id(value.to_bits() % 1_000_003));
    outcome(&partition.apply(&builder.finish()))
}

fn builder(window_ms: i64, samples: &[(i64, u64)]) -> AppendRecordBuilder {
    let mut builder = AppendRecordBuilder::new(tenant(), limits(window_ms));
    builder.set_delta(true);
    builder.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: true });
    for &(ts, bits) in samples {
        match histogram_of(bits) {
            Some(histogram) => builder.push_fresh_histogram(&labels(1), ts, &histogram),
            None => builder.push_fresh(&labels(1), ts, f64::from_bits(bits)),
        }
        builder.start_fresh(ts - 900);
    }
    builder
}

fn outcome(response: &[u8]) -> (u64, Vec<RejectReason>) {
    let response = AppendResponse::decode(response).unwrap();
    (response.duplicates.into(), response.rejected.into_iter().map(|rejected| rejected.reason).collect())
}

fn floats(samples: &[(i64, f64)]) -> Vec<(i64, u64)> {
    samples.iter().map(|(ts, value)| (*ts, value.to_bits())).collect()
}

fn stored(partition: &Partition) -> SampleColumns {
    let selection = partition.select(&request(Vec::new(), TimeRange::ALL));
    let mut samples = SampleColumns::default();
    selection.read(0, TimeRange::ALL, &mut samples).unwrap();
    samples
}

#[test]
fn deltas_add_up_and_duplicates_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    assert_eq!(add(&partition, HOUR_MS, &floats(&[(2_000, 5.0), (3_000, 1.5)])), (0, vec![]));
    assert_eq!(add(&partition, HOUR_MS, &floats(&[(2_000, 5.0), (3_000, 1.5), (4_000, 2.0)])), (2, vec![]));
    // An out-of-order delta is rejected, because totals that were already read would lack it.
    for window_ms in [0, HOUR_MS] {
        assert_eq!(add(&partition, window_ms, &floats(&[(2_500, 7.0)])), (0, vec![RejectReason::OutOfOrder]));
    }
    let marker = pharos_model::sample::stale_nan();
    add(&partition, HOUR_MS, &floats(&[(5_000, marker), (6_000, 3.0)]));
    let samples = stored(&partition);
    // The first delta started at 1100. The start timestamps of later deltas do not apply to the total.
    let expected = [(1_100, 0.0), (2_000, 5.0), (3_000, 6.5), (4_000, 8.5), (5_000, marker), (6_000, 3.0)];
    assert_eq!(bits_of(&samples), floats(&expected));
    assert!(samples.start_ts.is_empty());
}

#[test]
fn histograms_add_up_beyond_the_end_of_a_chunk() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let counts: Vec<_> = (1..400).map(|i| (i * 1_000, histogram_bits(1))).collect();
    assert_eq!(add(&partition, HOUR_MS, &counts), (0, vec![]));
    let samples = stored(&partition);
    let newest = samples.histograms.last().unwrap();
    let once = counter(1);
    let sum = (0..399).fold(0.0, |sum, _| sum + once.sum);
    assert_eq!((newest.count, newest.sum), (399.0 * once.count, sum));
    assert_eq!(newest.positive_buckets[0], 399.0);
}

#[test]
fn a_sum_of_distant_histograms_has_coarser_buckets() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let mut builder = AppendRecordBuilder::new(tenant(), limits(HOUR_MS));
    builder.set_delta(true);
    for (ts, index) in [(1_000, 1), (2_000, 1_000)] {
        let histogram = FloatHistogram {
            schema: 8,
            count: 1.0,
            positive_spans: vec![Span { offset: index, length: 1 }],
            positive_buckets: vec![1.0],
            ..FloatHistogram::default()
        };
        builder.push_fresh_histogram(&labels(1), ts, &packed(&histogram));
    }
    partition.apply(&builder.finish());
    let samples = stored(&partition);
    // 1000 buckets at schema 8 become 125 at schema 5.
    let newest = samples.histograms.last().unwrap();
    assert_eq!((newest.schema, newest.count, &newest.positive_buckets[..]), (5, 2.0, &[1.0, 1.0][..]));
}

#[test]
fn totals_go_on_after_a_restart_and_on_a_copy() {
    let dir = tempfile::tempdir().unwrap();
    let copied = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    // Append enough samples that chunks are cut along the way.
    let once: Vec<_> = (1..=240).map(|i| (i * 1_000, 1.0)).collect();
    add(&partition, HOUR_MS, &floats(&once));
    let copy = open(copied.path()).partition;
    copy.install_checkpoint(&partition.export_checkpoint(), b"").unwrap();
    partition.checkpoint(b"").unwrap();
    drop(partition);
    for partition in [open(dir.path()).partition, copy] {
        assert_eq!(add(&partition, HOUR_MS, &floats(&[(240_000, 1.0), (241_000, 1.0)])), (1, vec![]));
        assert_eq!(stored(&partition).values.last(), Some(&241.0));
    }
}

#[test]
fn deltas_with_ids_are_counted_once_in_any_order() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let first = floats(&[(3_000, 300.0), (2_000, 1.0), (3_000, 20.0)]);
    let late = floats(&[(3_000, 4_000.0), (2_500, 50_000.0)]);
    assert_eq!([count(&partition, &first), count(&partition, &late)], [(0, vec![]), (0, vec![])]);
    assert_eq!([count(&partition, &late), count(&partition, &first)], [(2, vec![]), (3, vec![])]);
    let marker = pharos_model::sample::stale_nan();
    assert_eq!(count(&partition, &floats(&[(2_900, marker)])), (0, vec![RejectReason::OutOfOrder]));
    assert_eq!(count(&partition, &floats(&[(4_000, marker), (5_000, 3.0)])), (0, vec![]));
    let expected = [(1_100, 0.0), (2_000, 1.0), (3_000, 321.0), (3_001, 54_321.0), (4_000, marker), (5_000, 3.0)];
    assert_eq!(bits_of(&stored(&partition)), floats(&expected));
}

#[test]
fn a_source_counts_only_the_times_that_the_source_before_has_not() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    count_from(1, &partition, 2_000, 1.0);
    count_from(1, &partition, 4_000, 300.0);
    assert_eq!(count_from(2, &partition, 4_500, 7.0), (0, vec![UNDECIDABLE]));
    for (ts, value, duplicates) in [(5_000, 4_000.0, 0), (2_000, 1.0, 1), (4_005, 300.0, 1), (3_000, 20.0, 0)] {
        assert_eq!(count_from(2, &partition, ts, value), (duplicates, vec![]), "{ts}");
    }
    assert_eq!(stored(&partition).values.last(), Some(&4_321.0));
}

#[test]
fn a_source_counts_no_time_that_a_total_without_ids_may_include() {
    // Each case is an interval, the timestamps that overlap the total, and the first one that does not.
    for (interval_ms, overlapping, next) in [(1_000, [2_500, 2_899], 2_900), (0, [2_005, 2_100], 2_101)] {
        let dir = tempfile::tempdir().unwrap();
        let partition = open(dir.path()).partition;
        let send = |source, ts, value| count_with(DeltaOrigin { source, interval_ms }, &partition, ts, value);
        // A restore leaves such a total.
        add(&partition, 0, &floats(&[(2_000, 1.0)]));
        assert_eq!(send(2, overlapping[0], 7.0), (0, vec![UNDECIDABLE]));
        assert_eq!(send(DeltaOrigin::STANDBY, overlapping[0], 7.0), (0, vec![UNDECIDABLE]));
        assert_eq!(send(2, next, 20.0), (0, vec![]));
        assert_eq!(send(2, overlapping[1], 7.0), (0, vec![UNDECIDABLE]));
        assert_eq!(stored(&partition).values.last(), Some(&21.0));
    }
}

#[test]
fn deltas_that_all_have_one_start_are_still_counted_once_the_first_are_forgotten() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    for ts in [2_000, HOUR_MS / 2, HOUR_MS + 2_000, HOUR_MS + 3_000] {
        let origin = DeltaOrigin { source: 1, interval_ms: ts - 1_000 };
        assert_eq!(count_with(origin, &partition, ts, 1.0), (0, vec![]), "{ts}");
    }
    assert_eq!(stored(&partition).values.last(), Some(&4.0));
}

#[test]
fn the_delta_of_a_standby_is_never_counted_and_is_a_duplicate_only_once_its_time_is() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let check = |ts, value| count_from(DeltaOrigin::STANDBY, &partition, ts, value);
    let awaited = (0, vec![RejectReason::AwaitedDelta]);
    let duplicate = (1, vec![]);
    assert_eq!(check(2_000, 7.0), awaited);
    count_from(1, &partition, 2_000, 1.0);
    assert_eq!(check(2_000, 7.0), duplicate);
    assert_eq!(check(2_500, 7.0), awaited);
    count_from(1, &partition, 3_000, 20.0);
    count_from(1, &partition, 5_000, 300.0);
    assert_eq!(check(2_500, 7.0), duplicate);
    assert_eq!(check(4_000, 7.0), awaited);
    assert_eq!(check(4_500, 7.0), (0, vec![UNDECIDABLE]));
    assert_eq!(stored(&partition).values.last(), Some(&321.0));

    let marker = pharos_model::sample::stale_nan();
    assert_eq!(check(6_000, marker), duplicate);
    count_from(1, &partition, 6_000, marker);
    assert_eq!(check(6_000, 7.0), awaited);
}

#[test]
fn the_ids_of_histograms_survive_a_restart_and_a_copy() {
    let dir = tempfile::tempdir().unwrap();
    let copied = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    let deltas = [(3_000, histogram_bits(1)), (3_000, histogram_bits(2)), (2_000, histogram_bits(3))];
    count(&partition, &deltas[..2]);
    let copy = open(copied.path()).partition;
    copy.install_checkpoint(&partition.export_checkpoint(), b"").unwrap();
    partition.checkpoint(b"").unwrap();
    drop(partition);
    for partition in [open(dir.path()).partition, copy] {
        assert_eq!(count(&partition, &deltas), (2, vec![]));
        let samples = stored(&partition);
        assert_eq!(samples.histograms.last().unwrap().count, counter(1).count + counter(2).count + counter(3).count);
        assert!(samples.histogram_start_ts.is_empty());
    }
}

#[test]
fn a_delta_from_a_time_whose_ids_are_unknown_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    add(&partition, 0, &floats(&[(1_000, 1.0)]));
    assert_eq!(count(&partition, &floats(&[(1_000, 1.0)])), (0, vec![UNDECIDABLE]));
    let many: Vec<_> = (1..=1_025).rev().map(|i| (1_000 + i * 10, 1.0)).collect();
    assert_eq!(count(&partition, &floats(&many)), (0, vec![]));
    assert_eq!(count(&partition, &floats(&many)), (1_024, vec![UNDECIDABLE]));
    assert_eq!(count(&partition, &floats(&[(1_011, 1.0)])), (0, vec![]));
    add(&partition, 0, &floats(&[(20_000, 1.0)]));
    assert_eq!(count(&partition, &floats(&[(20_000, 1.0), (21_000, 1.0)])), (0, vec![UNDECIDABLE]));
    assert_eq!(stored(&partition).values.last(), Some(&1_029.0));
}

#[test]
fn the_kept_snapshot_with_ids_recognizes_the_kept_record_as_a_retry() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    partition.install_checkpoint(include_bytes!("../../../testdata/delta-ids.snapshot"), b"").unwrap();
    assert_eq!(outcome(&partition.apply(include_bytes!("../../../testdata/append-delta-ids.bin"))), (2, vec![]));
    assert_eq!(count(&partition, &floats(&[(2_000, 1.0)])), (0, vec![]));
    assert_eq!(stored(&partition).values, [0.0, 12.0, 13.0]);
}
