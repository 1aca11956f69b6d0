//! Tests that replicas agree after a replacement, although one of them cannot read a chunk.

use std::ops::Range;

use pharos_model::sample::STALE_NAN_BITS;

use super::*;
use crate::record::{NewValue, ReplaceCommand, ReplacedSeries, delete_series, drop_covered};

const SAMPLES: i64 = 400;
const INTERVAL_MS: i64 = 15_000;

/// Changes these samples of a series, and returns all that later commands may depend on.
fn state_after(changed: Range<i64>, value: &NewValue, is_corrupt: bool) -> String {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_run(&partition, 0, 0, SAMPLES);
    partition.flush().unwrap();
    if is_corrupt {
        corrupt(dir.path(), 16);
    }

    let samples = changed.map(|at| (at * INTERVAL_MS, value.clone())).collect();
    let command = ReplaceCommand { tenant: tenant(), series: vec![ReplacedSeries { labels: labels(0), samples }] };
    partition.apply(&command.encode());
    assert_eq!(partition.is_damaged(), is_corrupt);

    let counts = || partition.state.read().head(&tenant()).unwrap().ended_counts();
    let replaced = counts();
    partition.apply(&drop_covered(&tenant(), (SAMPLES - 2) * INTERVAL_MS));
    let dropped = counts();
    let next_ms = SAMPLES * INTERVAL_MS;
    let response = append(&partition, 0, &[(0, next_ms, 1.0), (1, next_ms, 1.0)]);
    format!("{replaced:?} {dropped:?} {response:?}")
}

#[test]
fn a_corrupt_chunk_changes_neither_the_series_nor_their_references() {
    for (changed, value) in [
        (0..SAMPLES, NewValue::Removed),
        (SAMPLES / 2..SAMPLES, NewValue::Removed),
        (SAMPLES - 1..SAMPLES, NewValue::Float(STALE_NAN_BITS)),
    ] {
        let intact = state_after(changed.clone(), &value, false);
        assert_eq!(state_after(changed.clone(), &value, true), intact, "{changed:?} {value:?}");
    }
}

#[test]
fn a_replica_that_overwrites_without_a_corrupt_chunk_may_differ_after_the_chunk_is_gone_and_after_a_restart() {
    for is_corrupt in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let partition = open(dir.path()).partition;
        append_run(&partition, 0, 0, SAMPLES);
        partition.flush().unwrap();
        if is_corrupt {
            corrupt(dir.path(), 16);
        }

        let newest_ms = (SAMPLES - 1) * INTERVAL_MS;
        let all = [Matcher::equal("__name__", labels(0).get_or_empty("__name__"))];
        partition.apply(&delete_series(&tenant(), &all, TimeRange::new(newest_ms, newest_ms)).unwrap());
        let mut again = AppendRecordBuilder::new(tenant(), limits(HOUR_MS));
        again.use_version_7_rules(true);
        again.push_fresh(&labels(0), newest_ms, 2.0);
        partition.apply(&again.finish());

        partition.apply(&drop_covered(&tenant(), SAMPLES * INTERVAL_MS));
        assert!(!partition.is_damaged());
        assert_eq!(partition.may_differ(), is_corrupt);

        partition.checkpoint(b"").unwrap();
        drop(partition);
        let restarted = open(dir.path()).partition;
        assert!(!restarted.is_damaged());
        assert_eq!(restarted.may_differ(), is_corrupt);
    }
}

#[test]
fn a_removed_newest_sample_is_hidden_and_can_be_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append(&partition, 0, &[(0, 10, 1.0), (0, 20, 1.0), (0, 30, 1.0)]);
    let samples = vec![(20, NewValue::Removed), (30, NewValue::Removed)];
    let command = ReplaceCommand { tenant: tenant(), series: vec![ReplacedSeries { labels: labels(0), samples }] };
    partition.apply(&command.encode());
    assert_eq!(dump(&partition)[0].1, [(10, 1_f64.to_bits())]);

    let mut again = AppendRecordBuilder::new(tenant(), limits(HOUR_MS));
    again.use_version_7_rules(true);
    again.push_fresh(&labels(0), 30, 2.0);
    partition.apply(&again.finish());
    assert_eq!(dump(&partition)[0].1, [(10, 1_f64.to_bits()), (30, 2_f64.to_bits())]);
}
