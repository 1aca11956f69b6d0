//! Decodes chunks of native histograms with integer or float counts. All histograms in a chunk have the same bucket
//! layout.

use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::bits::{BitReader, Damaged, XorFloat};
use super::start_timestamps::StartTimestamps;
use super::{ChunkSample, Value};

/// The value of the two counter reset header bits that marks a gauge histogram.
const GAUGE: u64 = 0b11;

pub(super) fn decode(
    mut bits: BitReader<'_>,
    has_starts: bool,
    whole_counts: bool,
    take: &mut dyn FnMut(ChunkSample),
) -> Result<(), Damaged> {
    // In encodings with start timestamps, the two counter reset bits are the top bits of the sample count.
    let (count, reset, mut starts) = if has_starts {
        let reset = bits.bits(2)?;
        let count = bits.bits(14)?;
        (count, reset, StartTimestamps::new(bits.byte()?))
    } else {
        let count = bits.bits(16)?;
        let reset = bits.bits(2)?;
        bits.bits(6)?;
        (count, reset, StartTimestamps::default())
    };
    if count == 0 {
        return Ok(());
    }

    let layout = layout(&mut bits)?;
    let buckets = (buckets_of(&layout.positive_spans), buckets_of(&layout.negative_spans));
    // Each bucket takes at least one bit, which keeps a corrupt count from causing an excessive allocation.
    if buckets.0 + buckets.1 > bits.left() as u64 {
        return Err(Damaged);
    }

    let positive = buckets.0 as usize;
    let negative = buckets.1 as usize;
    let mut numbers = if whole_counts {
        Numbers::Whole {
            totals: [DeltaOfDelta::default(); 2],
            sum: XorFloat::default(),
            buckets: vec![DeltaOfDelta::default(); positive + negative],
        }
    } else {
        Numbers::Float { totals: [XorFloat::default(); 3], buckets: vec![XorFloat::default(); positive + negative] }
    };

    let mut time = DeltaOfDelta::default();
    for i in 0..count {
        let before = time.value;
        let ts = time.read(&mut bits, i)?;
        let sum = numbers.read(&mut bits, i)?;
        let start_ms = starts.read(&mut bits, i, ts, before)?;

        let hint = match (reset, i) {
            (GAUGE, _) => CounterResetHint::Gauge,
            // The header's hint refers to the previous chunk, which may no longer exist.
            (_, 0) => CounterResetHint::Unknown,
            _ => CounterResetHint::NotCounterReset,
        };
        let mut histogram = if is_stale(sum) {
            FloatHistogram { sum, ..FloatHistogram::default() }
        } else {
            numbers.fill(FloatHistogram { counter_reset_hint: hint, sum, ..layout.clone() }, positive)
        };
        histogram.reduce_reserved_resolution();
        take(ChunkSample { ts, value: Value::Histogram(histogram), start_ms });
    }
    Ok(())
}

/// The decoder state for an integer sequence. The first value is absolute, and the others are delta-of-delta encoded.
#[derive(Clone, Copy, Debug, Default)]
struct DeltaOfDelta {
    value: i64,
    step: i64,
}

impl DeltaOfDelta {
    fn read(&mut self, bits: &mut BitReader<'_>, i: u64) -> Result<i64, Damaged> {
        let read = bits.varbit()?;
        if i == 0 {
            self.value = read;
        } else {
            self.step = self.step.wrapping_add(read);
            self.value = self.value.wrapping_add(self.step);
        }
        Ok(self.value)
    }
}

/// The counts of the last decoded histogram: the total count, the zero count and the buckets.
enum Numbers {
    Whole {
        totals: [DeltaOfDelta; 2],
        sum: XorFloat,
        buckets: Vec<DeltaOfDelta>,
    },
    /// `totals` holds the count, the zero count and the sum.
    Float {
        totals: [XorFloat; 3],
        buckets: Vec<XorFloat>,
    },
}

impl Numbers {
    /// Decodes the counts of the next histogram and returns its sum. A staleness marker has no buckets, unless it is
    /// the first sample.
    fn read(&mut self, bits: &mut BitReader<'_>, i: u64) -> Result<f64, Damaged> {
        match self {
            Self::Whole { totals, sum, buckets } => {
                for total in totals.iter_mut() {
                    if i == 0 {
                        total.value = bits.uvarbit()? as i64;
                    } else {
                        total.read(bits, i)?;
                    }
                }

                read_float(sum, bits, i)?;
                if i == 0 || !is_stale(sum.value) {
                    buckets.iter_mut().try_for_each(|bucket| bucket.read(bits, i).map(drop))?;
                }
                Ok(sum.value)
            }
            Self::Float { totals, buckets } => {
                totals.iter_mut().try_for_each(|total| read_float(total, bits, i))?;
                let sum = totals[2].value;
                if i == 0 || !is_stale(sum) {
                    buckets.iter_mut().try_for_each(|bucket| read_float(bucket, bits, i))?;
                }
                Ok(sum)
            }
        }
    }

    /// Fills the counts into a histogram whose other fields are already set.
    fn fill(&self, mut histogram: FloatHistogram, positive: usize) -> FloatHistogram {
        let counts: Vec<f64> = match self {
            Self::Whole { totals, buckets, .. } => {
                [histogram.count, histogram.zero_count] = totals.map(|total| total.value as u64 as f64);
                let (positive, negative) = buckets.split_at(positive);
                running_sums(positive).chain(running_sums(negative)).collect()
            }
            Self::Float { totals, buckets } => {
                [histogram.count, histogram.zero_count, _] = totals.map(|total| total.value);
                buckets.iter().map(|bucket| bucket.value).collect()
            }
        };
        let (positive, negative) = counts.split_at(positive);
        (histogram.positive_buckets, histogram.negative_buckets) = (positive.to_vec(), negative.to_vec());
        histogram
    }
}

/// Converts bucket deltas into absolute counts.
fn running_sums(buckets: &[DeltaOfDelta]) -> impl Iterator<Item = f64> {
    buckets.iter().scan(0i64, |count, bucket| {
        *count = count.wrapping_add(bucket.value);
        Some(*count as f64)
    })
}

fn read_float(float: &mut XorFloat, bits: &mut BitReader<'_>, i: u64) -> Result<(), Damaged> {
    if i == 0 {
        *float = XorFloat::of(bits.float()?);
    } else {
        float.read(bits)?;
    }
    Ok(())
}

fn buckets_of(spans: &[Span]) -> u64 {
    spans.iter().map(|span| u64::from(span.length)).sum()
}

/// Decodes the layout that all histograms in the chunk share.
fn layout(bits: &mut BitReader<'_>) -> Result<FloatHistogram, Damaged> {
    let zero_threshold = match bits.byte()? {
        0 => 0.0,
        255 => bits.float()?,
        // Any other byte encodes a power of two.
        exponent => 2f64.powi(i32::from(exponent) - 244),
    };
    let schema = i32::try_from(bits.varbit()?).map_err(|_| Damaged)?;
    let positive_spans = spans(bits)?;
    let negative_spans = spans(bits)?;
    let custom_values = if schema == CUSTOM_BUCKETS_SCHEMA { list(bits, bound)? } else { Vec::new() };
    Ok(FloatHistogram {
        schema,
        zero_threshold,
        positive_spans,
        negative_spans,
        custom_values,
        ..FloatHistogram::default()
    })
}

fn spans(bits: &mut BitReader<'_>) -> Result<Vec<Span>, Damaged> {
    list(bits, |bits| {
        let length = u32::try_from(bits.uvarbit()?).map_err(|_| Damaged)?;
        let offset = i32::try_from(bits.varbit()?).map_err(|_| Damaged)?;
        Ok(Span { offset, length })
    })
}

/// Decodes a custom bound. It is stored either in thousandths plus one, or as a zero followed by a float.
fn bound(bits: &mut BitReader<'_>) -> Result<f64, Damaged> {
    match bits.uvarbit()? {
        0 => bits.float(),
        thousandths => Ok((thousandths - 1) as f64 / 1000.0),
    }
}

fn list<'a, T>(
    bits: &mut BitReader<'a>,
    mut read: impl FnMut(&mut BitReader<'a>) -> Result<T, Damaged>,
) -> Result<Vec<T>, Damaged> {
    let count = bits.uvarbit()?;
    if count > bits.left() as u64 {
        return Err(Damaged);
    }
    (0..count).map(|_| read(bits)).collect()
}
