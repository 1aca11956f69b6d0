//! Decodes the chunks of a selection into sample columns, including start timestamps.

use pharos_model::binary::Malformed;
use pharos_model::{TimeRange, TimestampMs};

use super::super::start_timestamps::OutOfOrderStartTimestamps;
use crate::chunk::chunk_file::ChunkKind;
use crate::chunk::codec::decode;
use crate::chunk::histogram;
use crate::read::SampleColumns;
use crate::read::histograms::{HistogramRequest, HistogramRun};
use crate::start_timestamps;

/// An encoded chunk.
#[derive(Clone, Copy)]
pub(super) struct StoredChunk<'a> {
    pub(super) stream: &'a [u8],
    /// Empty when no sample has a start timestamp.
    pub(super) start_timestamps: &'a [u8],
    pub(super) count: u8,
    pub(super) kind: ChunkKind,
}

impl StoredChunk<'_> {
    pub(super) fn decode(self, wanted: HistogramRequest, out: &mut SampleColumns) -> Result<(), &'static str> {
        let floats = out.ts.len();
        let histograms = out.histogram_ts.len();
        decode_into(self.stream, self.count, self.kind, wanted, out)?;
        if self.start_timestamps.is_empty() {
            return Ok(());
        }

        let start_timestamps =
            start_timestamps::decode(self.start_timestamps, self.count.into()).map_err(|malformed| malformed.0)?;
        let skipped = self.samples_before(wanted.range)?;
        match self.kind {
            ChunkKind::Float => {
                let taken = out.ts.len() - floats;
                start_timestamps::append(&mut out.start_ts, floats, &start_timestamps[skipped..skipped + taken]);
            }
            ChunkKind::Histogram => {
                let taken = out.histogram_ts.len() - histograms;
                start_timestamps::append(
                    &mut out.histogram_start_ts,
                    histograms,
                    &start_timestamps[skipped..skipped + taken],
                );
            }
        }
        Ok(())
    }

    /// Returns the number of samples before `range`. The stream must have been decoded successfully before.
    fn samples_before(self, range: TimeRange) -> Result<usize, &'static str> {
        let mut before = 0;
        let mut count = |ts: TimestampMs| before += usize::from(ts < range.start_ms);
        let decoded = match self.kind {
            _ if range == TimeRange::ALL => Ok(()),
            ChunkKind::Float => decode(self.stream, self.count, |ts, _| count(ts)),
            ChunkKind::Histogram => histogram::decode(self.stream, self.count, |ts, _, _| count(ts)),
        };
        decoded.map(|()| before).map_err(|malformed| malformed.0)
    }
}

pub(super) fn decode_into(
    stream: &[u8],
    count: u8,
    kind: ChunkKind,
    wanted: HistogramRequest,
    out: &mut SampleColumns,
) -> Result<(), &'static str> {
    let decoded = match kind {
        ChunkKind::Float => decode_floats(stream, count, wanted.range, out),
        ChunkKind::Histogram => {
            let mut run = HistogramRun::new(wanted, out);
            let mut left = count;
            histogram::decode(stream, count, |ts, histogram, before| {
                left -= 1;
                run.push(ts, histogram, before, left == 0);
            })
        }
    };
    decoded.map_err(|malformed| malformed.0)
}

fn decode_floats(stream: &[u8], count: u8, range: TimeRange, out: &mut SampleColumns) -> Result<(), Malformed> {
    if count == 0 {
        return Ok(());
    }

    // Writing to slots that exist keeps the lengths of the columns out of the loop.
    let start = out.ts.len();
    out.ts.resize(start + usize::from(count), 0);
    out.values.resize(start + usize::from(count), 0.0);
    let mut slots = out.ts[start..].iter_mut().zip(&mut out.values[start..]);
    decode(stream, count, |ts, bits| {
        if let Some(slot) = slots.next() {
            (*slot.0, *slot.1) = (ts, f64::from_bits(bits));
        }
    })?;

    // Most chunks lie entirely within the requested range.
    if range != TimeRange::ALL {
        let end = start + out.ts[start..].partition_point(|ts| *ts <= range.end_ms);
        let first = start + out.ts[start..end].partition_point(|ts| *ts < range.start_ms);
        out.ts.truncate(end);
        out.values.truncate(end);
        out.ts.drain(start..first);
        out.values.drain(start..first);
    }
    Ok(())
}

#[inline]
pub(super) fn push(out: &mut SampleColumns, ts: TimestampMs, bits: u64) {
    out.ts.push(ts);
    out.values.push(f64::from_bits(bits));
}

/// The start timestamps of the samples of a series that are not yet in a full chunk.
#[derive(Debug, Default)]
pub(super) struct SelectedStartTimestamps {
    pub(super) open: Vec<u8>,
    pub(super) out_of_order: OutOfOrderStartTimestamps,
}

impl SelectedStartTimestamps {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.open.len() + self.out_of_order.len() * 2 * size_of::<TimestampMs>()
    }

    /// Adds the start timestamps of the buffered out-of-order samples, which begin at offsets `floats` and `histograms`
    /// in `out`.
    pub(super) fn read_out_of_order(&self, floats: usize, histograms: usize, out: &mut SampleColumns) {
        let of = |times: &[TimestampMs]| -> Vec<_> {
            times.iter().map(|ts| self.out_of_order.get(ts).copied().unwrap_or(0)).collect()
        };
        start_timestamps::append(&mut out.start_ts, floats, &of(&out.ts[floats..]));
        start_timestamps::append(&mut out.histogram_start_ts, histograms, &of(&out.histogram_ts[histograms..]));
    }
}
