use std::sync::Arc;

use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};
use pharos_model::sample::stale_nan;
use pharos_model::{CounterResetHint, FloatHistogram, TimestampMs};

use super::*;
use crate::chunk::{ChunkSample, Value, decode};

fn read(chunk: &EncodedChunk) -> Vec<ChunkSample> {
    let mut samples = Vec::new();
    decode(chunk.encoding as u8, &chunk.data, |sample| samples.push(sample)).unwrap();
    assert_eq!((samples[0].ts, samples[samples.len() - 1].ts), (chunk.min_ts, chunk.max_ts));
    samples
}

fn floats<'a>(ts: &'a [TimestampMs], values: &'a [f64]) -> SeriesSamples<'a> {
    SeriesSamples { ts, values, ..SeriesSamples::default() }
}

#[test]
fn floats_come_back_bit_by_bit() {
    // The time deltas lie on both sides of each size class boundary, and the values cover every XOR case.
    let steps =
        [1, 1, 0, 15_000, 15_000, 15_001, 8_192 + 15_001, 15_001, 23_193, 100_000, 34_464, 1, 600_000, 0, 1 << 40, 5];
    let values = [0.0, 1.0, 1.0, -1.0, 0.1, 0.3, f64::INFINITY, stale_nan(), f64::MIN_POSITIVE, 1e300, 12.5, 12.25];
    let mut last = -7;
    let next = |at: usize| {
        last += steps[at % steps.len()];
        (last, values[at * 7 % values.len()] * if at.is_multiple_of(11) { 3.7 } else { 1.0 })
    };
    let (ts, values): (Vec<_>, Vec<_>) = (0..300).map(next).unzip();
    let chunks: Vec<_> = encode(floats(&ts, &values)).collect();
    assert!(chunks.iter().all(|chunk| chunk.encoding == Encoding::Xor));
    let samples: Vec<_> = chunks.iter().map(read).collect();
    assert_eq!(samples.iter().map(Vec::len).collect::<Vec<_>>(), [120, 120, 60]);
    let bits = |sample: &ChunkSample| match sample.value {
        Value::Float(value) => (sample.ts, value.to_bits()),
        Value::Histogram(_) => panic!("a float was written"),
    };
    let written = ts.iter().copied().zip(values.iter().map(|value| value.to_bits()));
    assert_eq!(samples.iter().flatten().map(bits).collect::<Vec<_>>(), written.collect::<Vec<_>>());
}

/// The expected bytes are Prometheus' encoding: the count, the first timestamp and value, the first delta, and then the
/// bit stream.
#[test]
fn a_steady_series_takes_two_bits_a_sample() {
    let ts: Vec<_> = (0..10).map(|at| at * 1000).collect();
    let chunk = encode(floats(&ts, &[1.0; 10])).next().unwrap();
    let mut expected = vec![0, 10, 0, 0x3f, 0xf0, 0, 0, 0, 0, 0, 0, 0xe8, 0x07];
    expected.extend([0, 0, 0]);
    assert_eq!(chunk.data, expected);
}

#[test]
fn histograms_share_a_chunk_while_their_buckets_are_the_same() {
    let first = FloatHistogram {
        counter_reset_hint: CounterResetHint::Unknown,
        schema: 3,
        zero_threshold: 2f64.powi(-128),
        zero_count: 1.0,
        count: 6.0,
        sum: 12.5,
        positive_spans: vec![Span { offset: -3, length: 2 }, Span { offset: 400, length: 1 }],
        negative_spans: vec![Span { offset: 0, length: 1 }],
        positive_buckets: vec![1.0, 2.0, 0.5],
        negative_buckets: vec![1.5],
        custom_values: Vec::new(),
    };
    let next = FloatHistogram {
        counter_reset_hint: CounterResetHint::NotCounterReset,
        count: 9.0,
        sum: 20.0,
        positive_buckets: vec![2.0, 2.0, 2.5],
        ..first.clone()
    };
    let reset = FloatHistogram { counter_reset_hint: CounterResetHint::CounterReset, ..first.clone() };
    let custom = FloatHistogram {
        counter_reset_hint: CounterResetHint::Gauge,
        schema: CUSTOM_BUCKETS_SCHEMA,
        zero_threshold: 0.0,
        positive_spans: vec![Span { offset: 0, length: 3 }],
        negative_spans: Vec::new(),
        negative_buckets: Vec::new(),
        custom_values: vec![-1.0, 0.005, 2.5, 1e9],
        ..first.clone()
    };
    let list = [&first, &next, &next, &reset, &custom, &custom];
    let histograms = list.map(|histogram| Arc::new(histogram.clone()));
    let histogram_ts: Vec<_> = (0..6).map(|at| at * 15_000).collect();
    // One float lies between the histograms, and another has the same timestamp as the last histogram.
    let samples = SeriesSamples {
        ts: &[20_000, 75_000],
        values: &[1.0, stale_nan()],
        histogram_ts: &histogram_ts,
        histograms: &histograms,
        start_timestamps: &[],
    };
    let chunks: Vec<_> = encode(samples).collect();
    let times: Vec<_> = chunks.iter().map(|chunk| (chunk.encoding, chunk.min_ts, chunk.max_ts)).collect();
    let xor = Encoding::Xor;
    let histogram = Encoding::FloatHistogram;
    let expected = [
        (histogram, 0, 15_000),
        (xor, 20_000, 20_000),
        (histogram, 30_000, 30_000),
        (histogram, 45_000, 45_000),
        (histogram, 60_000, 60_000),
        (histogram, 75_000, 75_000),
        (xor, 75_000, 75_000),
    ];
    assert_eq!(times, expected);
    let of_histograms = || chunks.iter().filter(|chunk| chunk.encoding == histogram);
    // A chunk's header records the counter reset hint of its first sample.
    assert_eq!(of_histograms().map(|chunk| chunk.data[2] >> 6).collect::<Vec<_>>(), [0b00, 0b01, 0b10, 0b11, 0b11]);
    let found: Vec<_> = of_histograms().flat_map(read).map(|sample| (sample.ts, sample.value)).collect();
    let expected = histogram_ts.iter().zip(list).enumerate().map(|(at, (ts, histogram))| {
        // A reader ignores the hint of the first sample in a chunk, unless it is a gauge.
        let is_first = matches!(at, 0 | 2 | 3);
        let hint = if is_first { CounterResetHint::Unknown } else { histogram.counter_reset_hint };
        (*ts, Value::Histogram(FloatHistogram { counter_reset_hint: hint, ..histogram.clone() }))
    });
    assert_eq!(found, expected.collect::<Vec<_>>());
}

/// The expected bytes come from a remote-read response of Prometheus 2.42 for the same samples.
#[test]
fn chunks_are_those_of_prometheus() {
    const START: i64 = 1_798_092_000_000;
    let values = [0.0, 1.0, 1.0, 2.5, 0.1, -3.75, 1e9, f64::INFINITY, 12.5, 12.25];
    let at = |i: usize| START + i as i64 * 15_000 + [0, 1, 8_190, 0, 9_000][i % 5];
    let ts: Vec<_> = (0..values.len()).map(at).collect();
    let histogram = |more: f64, counter_reset_hint| {
        Arc::new(FloatHistogram {
            counter_reset_hint,
            schema: 3,
            zero_threshold: 2f64.powi(-128),
            zero_count: 1.0,
            count: 6.0 + more,
            sum: 12.5 + more,
            positive_spans: vec![Span { offset: -3, length: 2 }],
            negative_spans: vec![Span { offset: 0, length: 1 }],
            positive_buckets: vec![1.0 + more, 2.5],
            negative_buckets: vec![1.5],
            custom_values: Vec::new(),
        })
    };
    let histograms = [
        histogram(0.0, CounterResetHint::Unknown),
        histogram(1.0, CounterResetHint::NotCounterReset),
        histogram(3.0, CounterResetHint::NotCounterReset),
    ];
    let data = |samples: SeriesSamples<'_>| -> String {
        let chunks: Vec<_> = encode(samples).collect();
        assert_eq!(chunks.len(), 1);
        chunks[0].data.iter().map(|byte| format!("{byte:02x}")).collect()
    };
    let floats_there = "000a80ac94ead46800000000000000009975c457ff3ff8dc005c26fff710c9b0fdfef666666666666edcd860fffede66666666666e1194\
        d03879aca000000027ff23e3dcd6500000001b800b1fec800000000000c432680006000000000000";
    assert_eq!(data(floats(&ts, &values)), floats_there);
    let histograms_there = "000300749c6558c5fc0003454d45160080300000000000007fe000000000000080520000000000007fe000000000000080080000000000\
        007ff0000000000001f07531b41b703c25fff23a85fb68380080";
    let histogram_ts = [START, START + 15_000, START + 30_001];
    let samples = SeriesSamples { histogram_ts: &histogram_ts, histograms: &histograms, ..SeriesSamples::default() };
    assert_eq!(data(samples), histograms_there);
}

#[test]
fn start_timestamps_come_back() {
    let ts = [10, 20, 30, 40, 50, 61, 9_000, 9_000_000, 9_000_001, 9_000_002];
    let values = [stale_nan(), 1.0, 1.0, 3.0, stale_nan(), 2.0, 0.1, stale_nan(), 0.1, 0.3];
    let gauge = Arc::new(FloatHistogram { counter_reset_hint: CounterResetHint::Gauge, ..FloatHistogram::default() });
    let histograms = vec![gauge; ts.len()];

    for starts in [[5; 10], [0, 0, 25, 25, 0, 55, 55, -7, 9_000_000, 9_000_001], [5, 15, 15, 15, 15, 15, 0, 0, 0, 0]] {
        let known: Vec<_> = ts.into_iter().zip(starts).filter(|(_, start)| *start != 0).collect();
        let only_starts = SeriesSamples { start_timestamps: &known, ..SeriesSamples::default() };
        let decoded = |samples| {
            let mut all = Vec::new();
            for chunk in encode(samples) {
                decode(chunk.encoding as u8, &chunk.data, |sample| all.push(sample)).unwrap();
            }
            assert!(all.iter().map(|sample| (sample.ts, sample.start_ms)).eq(ts.into_iter().zip(starts)), "{all:?}");
            all
        };

        decoded(SeriesSamples { histogram_ts: &ts, histograms: &histograms, ..only_starts });
        for (sample, value) in decoded(SeriesSamples { ts: &ts, values: &values, ..only_starts }).iter().zip(values) {
            assert!(matches!(sample.value, Value::Float(found) if found.to_bits() == value.to_bits()), "{sample:?}");
        }
    }
}
