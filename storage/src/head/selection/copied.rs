//! Copies of head selections, which let a node read a head that it has no replica of, and read several heads as one.
//!
//! Samples stay encoded until their series is read. The encoding is described in `docs/format/eras.md`.

mod codec;

use std::collections::HashMap;

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed};
use pharos_model::{LabelSet, TimeRange, TimestampMs};

use super::late::merge_into;
use super::{HeadSelection, retain_samples};
use crate::read::histograms::forget_before;
use crate::read::{CancelCheck, Estimate, ReadError, SampleColumns};
use crate::record::SeriesRef;

/// Maximum size of one copy in bytes.
pub const HEAD_COPY_BYTES_MAX: usize = 256 << 20;
/// The assumed size of an encoded sample, for estimates.
const SAMPLE_BYTES: u64 = 3;

/// The encoded series and samples of a head selection.
#[derive(Clone, Debug)]
pub struct HeadCopy(pub Bytes);

/// The encoded samples of each series, with one piece from each head that has the series.
#[derive(Debug, Default)]
pub(super) struct CopiedSeries {
    /// Indexed by the reference of a series.
    pieces: Vec<Vec<Bytes>>,
    bytes: usize,
}

impl HeadCopy {
    /// Returns a copy without series.
    pub fn empty() -> Self {
        let mut out = Vec::new();
        put_signed(&mut out, TimestampMs::MIN);
        Self(out.into())
    }

    /// Returns a lower bound on the timestamps in the head, or `None` if the copy has no series.
    pub(crate) fn min_ts(&self) -> Option<TimestampMs> {
        let mut reader = Reader::new(&self.0);
        reader.signed("oldest timestamp").ok().filter(|_| !reader.is_empty())
    }
}

impl HeadSelection {
    /// Encodes the series that `keep` accepts and that have samples.
    pub(crate) fn copy(&self, keep: impl Fn(&LabelSet) -> bool, caller: &CancelCheck) -> Result<HeadCopy, ReadError> {
        let mut out = Vec::new();
        let mut piece = Vec::new();
        let mut samples = SampleColumns::default();
        put_signed(&mut out, self.min_ts().unwrap_or(TimestampMs::MIN));
        for i in (0..self.len()).filter(|i| keep(&self.labels(*i))) {
            caller.check()?;
            self.read(i, self.range, &mut samples)?;
            if samples.is_empty() {
                continue;
            }

            piece.clear();
            codec::encode(&samples, &mut piece).map_err(|error| ReadError::Stopped(error.to_string()))?;
            put_prefixed(&mut out, self.label_bytes(i));
            put_prefixed(&mut out, &piece);

            if out.len() > HEAD_COPY_BYTES_MAX {
                return Err(ReadError::Stopped(format!(
                    "the selector matches more than {HEAD_COPY_BYTES_MAX} bytes of recent samples in one partition: \
                     select fewer series"
                )));
            }
        }

        Ok(HeadCopy(out.into()))
    }

    /// Returns a selection that has each series of the copies once, with its samples from all of them.
    pub(crate) fn of_copies(copies: &[HeadCopy], range: TimeRange) -> Result<Self, ReadError> {
        let mut selection = Self::empty(range);
        selection.min_ts = copies.iter().filter_map(HeadCopy::min_ts).min();
        let mut numbers = HashMap::new();
        for copy in copies {
            selection.add_copy(copy, &mut numbers).map_err(undecodable)?;
        }
        Ok(selection)
    }

    fn add_copy<'a>(&mut self, copy: &'a HeadCopy, numbers: &mut HashMap<&'a [u8], usize>) -> Result<(), Malformed> {
        let mut reader = Reader::new(&copy.0);
        reader.signed("oldest timestamp")?;
        self.copied.bytes += copy.0.len();
        while !reader.is_empty() {
            let labels = reader.prefixed("labels")?;
            let piece = reader.prefixed("samples")?;
            let number = *numbers.entry(labels).or_insert(self.len());
            if number == self.len() {
                LabelSet::from_canonical(labels).map_err(|_| Malformed("labels"))?;
                self.push_without_samples(SeriesRef(number as u32), labels);
                self.copied.pieces.push(Vec::with_capacity(1));
            }
            self.copied.pieces[number].push(copy.0.slice_ref(piece));
        }
        Ok(())
    }
}

impl CopiedSeries {
    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    pub(super) fn read(&self, series: SeriesRef, range: TimeRange, out: &mut SampleColumns) -> Result<(), ReadError> {
        let (first, others) = self.pieces[series.0 as usize].split_first().expect("a series has a piece");
        codec::decode(first, out).map_err(undecodable)?;
        let mut more = SampleColumns::default();
        for piece in others {
            codec::decode(piece, &mut more).map_err(undecodable)?;
            merge_into(out, &mut more);
        }
        retain_samples(out, |ts| range.contains(ts));
        // The predecessor of the first histogram may be in another partition.
        out.histograms.first_mut().into_iter().for_each(forget_before);
        Ok(())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes + self.pieces.len() * (size_of::<Vec<Bytes>>() + size_of::<Bytes>())
    }

    pub(super) fn estimate(&self) -> Estimate {
        let bytes = self.pieces.iter().flatten().map(|piece| piece.len() as u64).sum();
        Estimate { series: self.pieces.len() as u64, samples: bytes / SAMPLE_BYTES, bytes }
    }
}

fn undecodable(error: Malformed) -> ReadError {
    ReadError::Stopped(format!("cannot decode the samples of another node: {error}"))
}
