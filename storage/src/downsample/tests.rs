//! Compares downsampled series with their raw samples.

use pharos_model::LabelSet;
use pharos_model::sample::{NORMAL_NAN_BITS, STALE_NAN_BITS, is_stale};
use proptest::prelude::*;

use super::*;
use crate::datafile::Aggregates;
use crate::read::SampleColumns;
use crate::test_histograms::counter;
use crate::test_node::labels;

const FINE_MS: i64 = 1_000;
const COARSE_MS: i64 = 6_000;

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name)])
}

/// Generates counters with occasional resets, gaps, NaN and staleness markers.
fn floats() -> impl Strategy<Value = SampleColumns> {
    let step = prop_oneof![8 => 90_i64..110, 1 => Just(100), 1 => 500_i64..9_000];
    let value = prop_oneof![
        30 => (0..50_i64).prop_map(Some),
        1 => Just(None),
    ];
    let odd = prop_oneof![40 => Just(0_u64), 1 => Just(STALE_NAN_BITS), 1 => Just(NORMAL_NAN_BITS)];
    prop::collection::vec((step, value, odd), 1..400).prop_map(|steps| {
        let mut columns = SampleColumns::default();
        let mut ts = -3_000;
        let mut total = 0;
        for (step, more, odd) in steps {
            ts += step;
            total = more.map_or(0, |more| total + more);
            columns.ts.push(ts);
            columns.values.push(if odd == 0 { total as f64 / 4.0 } else { f64::from_bits(odd) });
        }
        columns
    })
}

fn take(name: &str, samples: &SampleColumns, resolution_ms: i64) -> Downsampled {
    let mut fewer = Downsampled::default();
    fewer.take(&series(name), samples, resolution_ms);
    fewer
}

/// Returns the count, sum, minimum and maximum of the samples in `(start, end]`, as a range selector sees them.
fn aggregates_in(ts: &[i64], of: &Aggregates, start: i64, end: i64) -> (i64, f64, u64, u64) {
    let inside: Vec<_> = (0..ts.len()).filter(|i| start < ts[*i] && ts[*i] <= end && of.counts[*i] > 0).collect();
    let least = inside.iter().fold(f64::NAN, |least, i| f64::min(least, of.mins[*i]));
    let greatest = inside.iter().fold(f64::NAN, |greatest, i| f64::max(greatest, of.maxs[*i]));
    let bits = |value: f64| if value.is_nan() { NORMAL_NAN_BITS } else { value.to_bits() };
    (inside.iter().map(|i| of.counts[*i]).sum(), inside.iter().map(|i| of.sums[*i]).sum(), bits(least), bits(greatest))
}

fn of_all(samples: &SampleColumns) -> Aggregates {
    let counts = samples.values.iter().map(|value| i64::from(!is_stale(*value))).collect();
    let values = || samples.values.clone();
    Aggregates { counts, sums: values(), mins: values(), maxs: values(), ..Aggregates::default() }
}

fn newest(samples: &SampleColumns, end: i64, takes_markers: bool) -> Option<(i64, u64)> {
    let before = samples.ts.iter().zip(&samples.values).filter(|(ts, _)| **ts <= end);
    let mut wanted = before.filter(|(_, value)| takes_markers || !is_stale(**value));
    wanted.next_back().map(|(ts, value)| (*ts, value.to_bits()))
}

/// Returns the increase of a counter from its first to its last sample, like `increase` without extrapolation.
fn increase(samples: &SampleColumns) -> f64 {
    let live: Vec<f64> = samples.values.iter().copied().filter(|value| !is_stale(*value)).collect();
    live.windows(2).map(|pair| if pair[1] < pair[0] { pair[1] } else { pair[1] - pair[0] }).sum()
}

proptest! {
    #[test]
    fn whole_windows_say_the_same(samples in floats()) {
        let fine = take("a_total", &samples, FINE_MS);
        let mut coarse = Downsampled::default();
        coarse.take_from(&fine, COARSE_MS);
        for (fewer, resolution_ms) in [(&fine, FINE_MS), (&coarse, COARSE_MS)] {
            let first = samples.ts[0];
            let last = *samples.ts.last().unwrap();
            let ends = (first.div_euclid(resolution_ms)..=last.div_euclid(resolution_ms) + 1).map(|at| at * resolution_ms);
            for end in ends {
                for takes_markers in [false, true] {
                    prop_assert_eq!(newest(&fewer.samples, end, takes_markers), newest(&samples, end, takes_markers));
                }
                for windows in 1..4 {
                    let start = end - windows * resolution_ms;
                    let all = aggregates_in(&samples.ts, &of_all(&samples), start, end);
                    let found = aggregates_in(&fewer.samples.ts, &fewer.aggregates, start, end);
                    prop_assert_eq!((found.0, found.2, found.3), (all.0, all.2, all.3));
                    prop_assert!(found.1.is_nan() && all.1.is_nan() || (found.1 - all.1).abs() <= all.1.abs() * 1e-12);
                }
            }
            prop_assert!(fewer.samples.ts.is_sorted_by(|a, b| a < b));
        }
    }

    #[test]
    fn the_first_sample_of_each_window_of_a_counter_is_known_and_its_tail_is_whole(samples in floats()) {
        // Space the samples seconds apart, so that tails are not zero.
        let samples = SampleColumns { ts: samples.ts.iter().map(|ts| ts * 50).collect(), ..samples };
        let fine = take("a_total", &samples, 50 * FINE_MS);
        let mut coarse = Downsampled::default();
        coarse.take_from(&fine, 50 * COARSE_MS);
        for (Downsampled { samples: fewer, aggregates, .. }, resolution_ms) in [(fine, 50 * FINE_MS), (coarse, 50 * COARSE_MS)] {
            let mut live = samples.ts.iter().zip(&samples.values).filter(|(_, value)| !is_stale(**value));
            for at in (0..fewer.ts.len()).filter(|at| aggregates.counts[*at] > 0) {
                let run: Vec<_> = live.by_ref().take(aggregates.counts[at] as usize).collect();
                let first = (fewer.ts[at] - aggregates.durations_ms[at], aggregates.mins[at].to_bits());
                prop_assert_eq!(first, (*run[0].0, run[0].1.to_bits()));
                for (ts, _) in &run[..run.len() - 1] {
                    prop_assert!(window_end(**ts, resolution_ms) - **ts >= i64::from(aggregates.tail_secs) * 1_000);
                }
            }
        }
    }

    #[test]
    fn no_reset_of_a_counter_is_lost(samples in floats()) {
        let samples = SampleColumns { values: samples.values.iter().map(|value| if value.is_nan() && !is_stale(*value) { 1.0 } else { *value }).collect(), ..samples };
        let fine = take("a_total", &samples, FINE_MS);
        let mut coarse = Downsampled::default();
        coarse.take_from(&fine, COARSE_MS);
        for fewer in [fine, coarse] {
            prop_assert_eq!(increase(&fewer.samples), increase(&samples));
        }
    }
}

#[test]
fn a_gauge_leaves_one_sample_in_a_window_and_a_counter_its_resets_too() {
    let ts: Vec<i64> = (1..=600).map(|i| i * 100).collect();
    let saw = |period: i64| SampleColumns {
        values: ts.iter().map(|ts| (ts / 100 % period) as f64).collect(),
        ts: ts.clone(),
        ..SampleColumns::default()
    };
    let kept = |name, period| take(name, &saw(period), FINE_MS).samples.ts.len();
    assert_eq!(kept("temperature", 7), 61, "one in each of 60 windows, and the first");
    assert!(kept("a_total", 7) > 170, "both sides of each reset");
    assert_eq!(kept("restarts", 305), 63, "few resets are those of a counter, whatever its name");
}

#[test]
fn a_state_leaves_both_sides_of_its_changes_unless_it_flaps() {
    let kept_minutes = |is_up: fn(i64) -> bool| {
        let ts = (1..=60).map(|minute| minute * 60_000).collect();
        let values = (1..=60).map(|minute| f64::from(u8::from(is_up(minute)))).collect();
        let fine = take("up", &SampleColumns { ts, values, ..SampleColumns::default() }, RESOLUTIONS_MS[0]);
        let mut coarse = Downsampled::default();
        coarse.take_from(&fine, RESOLUTIONS_MS[1]);
        Vec::from_iter(coarse.samples.ts.iter().map(|ts| ts / 60_000))
    };
    assert_eq!(kept_minutes(|minute| !matches!(minute, 12..=14 | 31..=50)), [1, 11, 12, 14, 15, 30, 31, 50, 51, 60]);
    assert_eq!(kept_minutes(|minute| minute % 2 == 0), [1, 60]);
}

#[test]
fn the_first_sample_after_an_absence_is_kept() {
    let ts = vec![100, 200, 300, 200_100, 200_200, 900_100, 900_200, 900_300];
    let samples = SampleColumns { values: vec![1.0; ts.len()], ts, ..SampleColumns::default() };
    assert_eq!(take("a", &samples, FINE_MS).samples.ts, [100, 300, 200_200, 900_100, 900_300]);
}

#[test]
fn histograms_leave_the_newest_and_those_around_resets() {
    let mut samples = SampleColumns::default();
    for i in 1..=60_u32 {
        samples.histogram_ts.push(i64::from(i) * 100);
        samples.histograms.push(std::sync::Arc::new(counter(if i < 25 { i } else { i - 24 })));
    }
    let fewer = take("a", &samples, FINE_MS);
    assert_eq!(fewer.samples.histogram_ts, [100, 1_000, 2_000, 2_400, 2_500, 3_000, 4_000, 5_000, 6_000]);
    assert_eq!(fewer.aggregates.histogram_counts, [1, 9, 10, 4, 1, 5, 10, 10, 10]);
    assert!(fewer.samples.histograms[4].detect_reset(&fewer.samples.histograms[3]));
    assert!(!fewer.samples.histograms[5].detect_reset(&fewer.samples.histograms[4]));
}

#[test]
fn a_staleness_marker_does_not_keep_all_histograms() {
    let mut samples =
        SampleColumns { ts: vec![2_600], values: vec![f64::from_bits(STALE_NAN_BITS)], ..SampleColumns::default() };
    for i in 1..=25_u32 {
        samples.histogram_ts.push(i64::from(i) * 100);
        samples.histograms.push(std::sync::Arc::new(counter(i)));
    }
    let fewer = take("a", &samples, FINE_MS);
    assert_eq!(fewer.samples.histogram_ts, [100, 1_000, 2_000, 2_500]);
    assert_eq!(fewer.samples.ts, [2_600]);
}

#[test]
fn where_floats_and_histograms_alternate_all_stay() {
    let mut samples = SampleColumns { ts: vec![1, 3], values: vec![1.0, 2.0], ..SampleColumns::default() };
    samples.histogram_ts.push(2);
    samples.histograms.push(std::sync::Arc::new(counter(1)));
    let fewer = take("a", &samples, FINE_MS);
    assert_eq!((fewer.samples.ts.len(), fewer.samples.histogram_ts.len()), (2, 1));
}
