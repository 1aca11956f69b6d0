//! The responses to commands. An append response reports the outcome of each sample that was not simply stored.

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::binary::{Malformed, Reader, put_signed, put_varint};
use pharos_model::{ResponseKind, TimestampMs};

use super::{RecordError, SeriesRef};

/// A rejected sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RejectedSample {
    pub position: SamplePosition,
    pub reason: RejectReason,
}

/// The response to an append record. Samples that it does not mention are in the head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppendResponse {
    /// The series reference of each fresh sample, or `None` if its series is not in the head.
    pub fresh: Vec<Option<SeriesRef>>,
    /// The ascending positions of known samples with a stale reference. They were not stored and must be resent with
    /// labels.
    pub unknown_refs: Vec<u32>,
    /// The rejected samples, in record order.
    pub rejected: Vec<RejectedSample>,
    /// Number of samples that were already stored with the same value.
    pub duplicates: u32,
    /// Number of late samples that were not stored because the late heads are full. The record must be sent again.
    pub deferred: u32,
}

impl AppendResponse {
    /// Encodes the response. The result is empty if every sample was known and stored.
    pub fn encode(&self) -> Vec<u8> {
        if *self == Self::default() {
            return Vec::new();
        }

        let mut out = vec![ResponseKind::Append as u8];
        put_varint(&mut out, u64::from(self.duplicates));

        put_varint(&mut out, self.fresh.len() as u64);
        let mut last = 0_i64;
        for series in &self.fresh {
            // "No series" is encoded as a delta that cannot occur between 32-bit references.
            let step = series.map_or(NO_SERIES_STEP, |series| i64::from(series.0) - last);
            put_signed(&mut out, step);
            last = series.map_or(last, |series| i64::from(series.0));
        }

        put_varint(&mut out, self.unknown_refs.len() as u64);
        let mut last = 0;
        for &position in &self.unknown_refs {
            put_signed(&mut out, i64::from(position) - last);
            last = i64::from(position);
        }

        put_varint(&mut out, self.rejected.len() as u64);
        for RejectedSample { position, reason } in &self.rejected {
            let (index, list) = match *position {
                SamplePosition::Known(index) => (index, 0),
                SamplePosition::Fresh(index) => (index, 1),
            };
            put_varint(&mut out, (index as u64) << 1 | list);
            out.push(number(*reason));
        }

        if self.deferred > 0 {
            put_varint(&mut out, u64::from(self.deferred));
        }
        out
    }

    /// Decodes the bytes that [`crate::partition::Partition::apply`] returned for an append record.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::new(bytes);
        if reader.is_empty() {
            return Ok(Self::default());
        }
        expect_tag(&mut reader, ResponseKind::Append)?;
        let duplicates = reader.varint32("count of duplicates")?;
        let fresh = decode_fresh(&mut reader)?;
        let unknown_refs = decode_stale(&mut reader)?;
        let count = bounded_count(&mut reader)?;
        let rejected = (0..count).map(|_| decode_rejected(&mut reader)).collect::<Result<_, _>>()?;
        let deferred = if reader.is_empty() { 0 } else { reader.varint32("count of deferred samples")? };
        Ok(Self { fresh, unknown_refs, rejected, duplicates, deferred })
    }
}

const NO_SERIES_STEP: i64 = i64::MAX;

/// The rejection reasons of the store, indexed by their code in a response.
const REJECT_REASONS: [RejectReason; 8] = [
    RejectReason::OutOfOrder,
    RejectReason::TooOld,
    RejectReason::OutOfBounds,
    RejectReason::DuplicateTimestamp,
    RejectReason::SeriesLimit,
    RejectReason::MemoryLimit,
    RejectReason::UndecidableDelta,
    RejectReason::AwaitedDelta,
];

fn number(reason: RejectReason) -> u8 {
    match reason {
        RejectReason::OutOfOrder => 0,
        RejectReason::TooOld => 1,
        RejectReason::OutOfBounds | RejectReason::TooFarAhead => 2,
        RejectReason::DuplicateTimestamp => 3,
        RejectReason::SeriesLimit => 4,
        RejectReason::MemoryLimit => 5,
        RejectReason::UndecidableDelta => 6,
        RejectReason::AwaitedDelta => 7,
    }
}

/// Reads a count of items that take at least one byte each, and rejects it if it exceeds the remaining input.
fn bounded_count(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    let count = reader.varint32("count in an answer")? as usize;
    if count > reader.rest().len() { Err(Malformed("count in an answer")) } else { Ok(count) }
}

fn decode_fresh(reader: &mut Reader<'_>) -> Result<Vec<Option<SeriesRef>>, Malformed> {
    const FIELD: &str = "reference of a fresh series";
    let count = bounded_count(reader)?;
    let mut last = 0_i64;
    (0..count)
        .map(|_| match reader.signed(FIELD)? {
            NO_SERIES_STEP => Ok(None),
            step => {
                last = last.checked_add(step).ok_or(Malformed(FIELD))?;
                u32::try_from(last).map(|series| Some(SeriesRef(series))).map_err(|_| Malformed(FIELD))
            }
        })
        .collect()
}

fn decode_stale(reader: &mut Reader<'_>) -> Result<Vec<u32>, Malformed> {
    const FIELD: &str = "position of a stale reference";
    let count = bounded_count(reader)?;
    let mut last = 0_i64;
    (0..count)
        .map(|_| {
            last = last.checked_add(reader.signed(FIELD)?).ok_or(Malformed(FIELD))?;
            u32::try_from(last).map_err(|_| Malformed(FIELD))
        })
        .collect()
}

fn decode_rejected(reader: &mut Reader<'_>) -> Result<RejectedSample, Malformed> {
    let tagged = reader.varint("position of a refused sample")?;
    let index = u32::try_from(tagged >> 1).map_err(|_| Malformed("position of a refused sample"))? as usize;
    let position = if tagged & 1 == 0 { SamplePosition::Known(index) } else { SamplePosition::Fresh(index) };
    let number = usize::from(reader.u8("refusal")?);
    let reason = *REJECT_REASONS.get(number).ok_or(Malformed("refusal"))?;
    Ok(RejectedSample { position, reason })
}

fn expect_tag(reader: &mut Reader<'_>, tag: ResponseKind) -> Result<(), RecordError> {
    match ResponseKind::from_byte(reader.u8("answer")?) {
        Some(found) if found == tag => Ok(()),
        Some(ResponseKind::Malformed) => Err(RecordError::RejectedAsMalformed),
        _ => Err(Malformed("answer").into()),
    }
}

pub(crate) fn encode_malformed_response() -> Vec<u8> {
    vec![ResponseKind::Malformed as u8]
}

pub(crate) fn encode_delete_response(series: u64) -> Vec<u8> {
    let mut out = vec![ResponseKind::Delete as u8];
    put_varint(&mut out, series);
    out
}

/// Decodes the response to a delete command: the number of affected series in the head.
pub fn decode_delete_response(bytes: &[u8]) -> Result<u64, RecordError> {
    let mut reader = Reader::new(bytes);
    expect_tag(&mut reader, ResponseKind::Delete)?;
    Ok(reader.varint("count of deleted series")?)
}

pub(crate) fn encode_reference_time(reference_ms: TimestampMs) -> Vec<u8> {
    let mut out = vec![ResponseKind::ReferenceTime as u8];
    put_signed(&mut out, reference_ms);
    out
}

/// Decodes the response to [`super::read_reference_time`]. It is the minimum timestamp if the tenant has no samples.
pub fn decode_reference_time(bytes: &[u8]) -> Result<TimestampMs, RecordError> {
    let mut reader = Reader::new(bytes);
    expect_tag(&mut reader, ResponseKind::ReferenceTime)?;
    Ok(reader.signed("reference time")?)
}
