//! Tests of the estimates for single series.

use pharos_model::TimeRange;
use pharos_model::sample::stale_nan;

use super::*;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const HOURLY: DownsampledSpan = DownsampledSpan {
    times: TimeRange { start_ms: 0, end_ms: 100 * HOUR_MS },
    resolution_ms: HOUR_MS,
    tail_secs: None,
    is_imported: false,
    is_past_raw: true,
};

/// The minute of a sample, its value, and the number of omitted samples before it.
type Sample = (i64, f64, i64);

/// Returns the samples that are put back for one step, and the kept samples that they change.
fn estimates(quantity: Quantity, name: &str, kept: &[Sample], [start, end]: [i64; 2]) -> Vec<Sample> {
    let columns = SampleColumns {
        ts: kept.iter().map(|sample| sample.0 * MINUTE_MS).collect(),
        values: kept.iter().map(|sample| sample.1).collect(),
        left_out: kept.iter().map(|sample| sample.2).collect(),
        ..SampleColumns::default()
    };
    let bounds = Bounds { ends: Grid::instant(end * MINUTE_MS), range_ms: (end - start) * MINUTE_MS };
    let mut out = SampleColumns::default();
    let estimator = Estimator { quantity, bounds, adds_histograms: false, condensing: None };
    let caveats = estimator.fill((&columns).into(), &[HOURLY], name, &mut out);
    assert!((out.ts.len() - kept.len()) * ESTIMATE_BYTES <= estimator.added_bytes_max(&(&columns).into()));

    let all =
        (0..out.ts.len()).map(|at| (out.ts[at] / MINUTE_MS, (out.values[at] * 1e6).round() / 1e6, out.left_out[at]));
    let changed: Vec<_> = all.filter(|sample| !sample.1.is_nan() && !kept.contains(sample)).collect();
    assert_eq!(caveats.is_estimated, !changed.is_empty());
    changed
}

#[test]
fn a_counter_gets_the_first_and_the_last_sample_of_a_range() {
    let kept = [(60, 100.0, 0), (120, 160.0, 59)];
    let found = estimates(Quantity::Counter, "m", &kept, [70, 75]);
    assert_eq!(found, [(71, 111.0, 10), (75, 115.0, 3), (120, 160.0, 44)]);
}

#[test]
fn a_sum_is_divided_only_if_a_range_ends_within_its_window() {
    let kept = [(60, 2.0, 0), (120, 120.0, 59)];
    assert_eq!(estimates(Quantity::Sum, "m", &kept, [70, 75]), [(70, 20.0, 9), (75, 10.0, 4), (120, 90.0, 44)]);
    assert_eq!(estimates(Quantity::Sum, "m", &kept, [60, 120]), []);
}

#[test]
fn a_selector_interpolates_only_a_counter() {
    let kept = [(60, 0.0, 0), (120, 6.0, 59)];
    assert_eq!(estimates(Quantity::Sample, "m_total", &kept, [90, 90])[0], (90, 3.0, 29));
    assert_eq!(estimates(Quantity::Sample, "state", &kept, [90, 90])[0], (90, 0.0, 29));
}

#[test]
fn a_series_that_returns_in_a_file_of_an_earlier_release_has_the_interval_of_its_next_window() {
    let kept = [(50, 1.0, 0), (51, stale_nan(), 0), (300, 7.0, 9), (360, 8.0, 59)];
    assert_eq!(estimates(Quantity::Sample, "m", &kept, [290, 290]), []);
    assert_eq!(estimates(Quantity::Sample, "m", &kept, [291, 291])[0], (291, 7.0, 0));
}

#[test]
fn omitted_samples_have_distinct_times_within_their_window() {
    let mut random = fastrand::Rng::with_seed(1);
    let mut stretches = 0;
    for _ in 0..5_000 {
        let gap_ms_max = if random.bool() { 200 } else { 2 * HOUR_MS };
        let kept_ms = random.i64(3 * HOUR_MS + 1..=4 * HOUR_MS);
        let ts = [kept_ms - random.i64(1..gap_ms_max), kept_ms, kept_ms + random.i64(1..gap_ms_max)];
        let kept = Column { ts: &ts, values: &[1.0; 3], left_out: &[0, random.i64(1..100), random.i64(0..100)] };
        let span = DownsampledSpan { tail_secs: Some(random.u8(..)), ..HOURLY };
        let Some(stretch) = Stretch::before(1, &kept, &span, f64::is_marker) else { continue };

        stretches += 1;
        let mut previous_ms = ts[0].max(3 * HOUR_MS);
        for number in 1..=stretch.omitted {
            let at_ms = stretch.time_of(number);
            assert!(previous_ms < at_ms && at_ms < kept_ms, "{number} of {stretch:?}");
            assert_eq!(
                [stretch.count_until(at_ms - 1), stretch.count_until(at_ms)],
                [number - 1, number],
                "{stretch:?}"
            );
            previous_ms = at_ms;
        }
    }
    assert!(stretches > 4_000, "{stretches}");
}
