//! Native histograms, with whole and with float counts. All of a chunk have the same buckets.

use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};
use pharos_model::sample::is_stale;
use pharos_model::{CounterResetHint, FloatHistogram};

use super::bits::{BitReader, Damaged, XorFloat};
use super::start_timestamps::StartTimestamps;
use super::{ChunkSample, Value};

/// Of the two bits that say what was before the chunk.
const GAUGE: u64 = 0b11;

pub(super) fn decode(
    mut bits: BitReader<'_>,
    has_starts: bool,
    whole_counts: bool,
    take: &mut dyn FnMut(ChunkSample),
) -> Result<(), Damaged> {
    // Where there are start timestamps, these two bits have moved into the count's.
    let (count, reset, mut starts) = if has_starts {
        let (reset, count) = (bits.bits(2)?, bits.bits(14)?);
        (count, reset, StartTimestamps::new(bits.byte()?))
    } else {
        let (count, reset) = (bits.bits(16)?, bits.bits(2)?);
        bits.bits(6)?;
        (count, reset, StartTimestamps::default())
    };
    if count == 0 {
        return Ok(());
    }
    let layout = layout(&mut bits)?;
    let buckets = (buckets_of(&layout.positive_spans), buckets_of(&layout.negative_spans));
    // Each takes a bit at least, so that no damaged number asks for more memory than there may be need of.
    if buckets.0 + buckets.1 > bits.left() as u64 {
        return Err(Damaged);
    }
    let (positive, negative) = (buckets.0 as usize, buckets.1 as usize);
    let mut numbers = if whole_counts {
        Numbers::Whole {
            totals: [Steps::default(); 2],
            sum: XorFloat::default(),
            buckets: vec![Steps::default(); positive + negative],
        }
    } else {
        Numbers::Float { totals: [XorFloat::default(); 3], buckets: vec![XorFloat::default(); positive + negative] }
    };
    let mut time = Steps::default();
    for i in 0..count {
        let before = time.value;
        let ts = time.read(&mut bits, i)?;
        let sum = numbers.read(&mut bits, i)?;
        let start_ms = starts.read(&mut bits, i, ts, before)?;
        let hint = match (reset, i) {
            (GAUGE, _) => CounterResetHint::Gauge,
            // What is known of the chunk before this one may be of one that is no longer there.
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

/// A whole number: the first as it is, then by how much it changes more than it did before.
#[derive(Clone, Copy, Debug, Default)]
struct Steps {
    value: i64,
    step: i64,
}

impl Steps {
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

/// Counts of the last histogram that was read: of all observations, of the zero bucket, and of the others.
enum Numbers {
    Whole {
        totals: [Steps; 2],
        sum: XorFloat,
        buckets: Vec<Steps>,
    },
    /// The sum is the third of the totals.
    Float {
        totals: [XorFloat; 3],
        buckets: Vec<XorFloat>,
    },
}

impl Numbers {
    /// Reads the next ones, and says the sum. A staleness marker has no buckets, unless it is the first.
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

    /// Puts the counts into a histogram that has everything else.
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

/// Each bucket is how much it differs from the one before.
fn running_sums(buckets: &[Steps]) -> impl Iterator<Item = f64> {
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

/// Everything that all histograms of the chunk share.
fn layout(bits: &mut BitReader<'_>) -> Result<FloatHistogram, Damaged> {
    let zero_threshold = match bits.byte()? {
        0 => 0.0,
        255 => bits.float()?,
        // A power of two.
        exponent => 2f64.powi(i32::from(exponent) - 244),
    };
    let schema = i32::try_from(bits.varbit()?).map_err(|_| Damaged)?;
    let (positive_spans, negative_spans) = (spans(bits)?, spans(bits)?);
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

/// Thousandths and one more, or a float behind a zero.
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
