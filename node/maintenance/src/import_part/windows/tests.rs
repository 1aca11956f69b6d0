use pharos_tsdb_block::chunk::aggregate::ENCODING;

use super::*;

const WINDOW_MS: i64 = 300_000;
const PER_WINDOW: usize = 5;
const PER_CHUNK: usize = 3 * PER_WINDOW;

fn increase(values: &[f64]) -> f64 {
    values.windows(2).map(|pair| if pair[1] < pair[0] { pair[1] } else { pair[1] - pair[0] }).sum()
}

fn largest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::NAN, f64::max)
}

fn smallest(values: &[f64]) -> f64 {
    values.iter().copied().fold(f64::NAN, f64::min)
}

/// Downsamples one value per minute, and converts the chunks.
fn row(name: &str, values: &[f64]) -> (SampleColumns, Aggregates) {
    let mut series = SeriesWindows::new(WINDOW_MS, BlockSpan::new(0, 100 * WINDOW_MS), &[]);
    for (chunk, start_ms) in values.chunks(PER_CHUNK).zip((0..).step_by(PER_CHUNK * 60_000)) {
        let window = |(values, number): (&[f64], usize)| Window {
            ts: start_ms + number as i64 * WINDOW_MS - 1,
            count: values.len() as u32,
            sum: values.iter().sum(),
            min: smallest(values),
            max: largest(values),
            counter: chunk[0] + increase(&chunk[..number * PER_WINDOW]),
        };
        let windows = chunk.chunks(PER_WINDOW).zip(1..).map(window).collect();
        let first = Some(Sample { ts: start_ms, value: chunk[0] });
        let data = AggregateChunk { first, windows, last_value: chunk.last().copied(), valueless_windows: 0 }.encode();
        series.add(RawChunk { encoding: ENCODING, data: &data }).unwrap();
    }
    series.into_row(&LabelSet::from_pairs([("__name__", name)]))
}

#[test]
fn a_counter_keeps_its_increase_and_its_aggregates_wherever_it_resets() {
    let length = 2 * PER_CHUNK;
    for resets in (0..length).flat_map(|one| (one..=length).map(move |other| [one, other])) {
        let mut value = 1000.0;
        let next = |at: usize| {
            value = if resets.contains(&at) { 0.0 } else { value } + (at as f64 + 2.0).sqrt();
            value
        };
        let values = Vec::from_iter((0..length).map(next));
        let (samples, aggregates) = row("m_total", &values);
        assert!(samples.ts.is_sorted_by(|a, b| a < b), "{resets:?}");
        assert!((increase(&samples.values) - increase(&values)).abs() < 1e-6, "{resets:?}: {:?}", samples.values);
        assert_eq!(samples.values.last(), values.last());
        assert_eq!(aggregates.counts.iter().sum::<i64>(), length as i64);
        assert!((aggregates.sums.iter().sum::<f64>() - values.iter().sum::<f64>()).abs() < 1e-6);
        assert_eq!([smallest(&aggregates.mins), largest(&aggregates.maxs)], [smallest(&values), largest(&values)]);
    }
}

#[test]
fn a_gauge_gets_the_mean_of_each_window() {
    let (samples, aggregates) = row("m", &[5.0, 1.0, 4.0, 2.0, 3.0, 9.0, 7.0, 8.0, 9.0, 7.0]);
    assert_eq!(samples.ts, [1, WINDOW_MS - 1, 2 * WINDOW_MS - 1]);
    assert_eq!(samples.values, [3.0, 3.0, 8.0]);
    assert_eq!(aggregates.counts, [1, 4, 5]);
    assert!(aggregates.durations_ms.is_empty());
}
