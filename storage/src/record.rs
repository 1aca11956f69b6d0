//! The commands that change a partition, as encoded in its Raft log, and the responses from applying them.
//!
//! The Raft log treats a command as an opaque byte string. The first byte is its [`RecordKind`]. A new layout gets a new kind, so
//! that logs written by older versions stay readable. Layout: `docs/format/append-record.md`. The decoder treats bytes
//! from a disk or a peer as untrusted: its memory is bounded, and it returns errors instead of panicking.

mod append;
mod control;
mod histograms;
mod replace;
mod response;
mod start_timestamps;
pub mod without_proof;

pub use append::{
    AppendLimits, AppendRecord, AppendRecordBuilder, FreshSeries, RECORD_BODY_BYTES_MAX, RecordTime, SeriesExemplar,
};
pub use control::{
    DeleteCommand, MATCHERS_MAX, TooManyMatchers, choose_ended, close_head, delete_and_remove_series, delete_series,
    drop_tenant, freeze_late, read_reference_time, seal_floor,
};
pub use replace::{NewValue, ReplaceCommand, ReplacedSeries};
pub use response::{AppendResponse, RejectedSample, decode_delete_response, decode_reference_time};
pub use start_timestamps::SampleStartTimestamps;

pub use crate::start_timestamps::StartTimestampMode;

pub(crate) use response::{encode_delete_response, encode_malformed_response, encode_reference_time};
#[cfg(test)]
pub(crate) use without_proof::{drop_covered, drop_late, release_ended};

use pharos_model::binary::{Malformed, Reader, put_prefixed};
use pharos_model::{RecordKind, TenantId, TimestampMs};

/// Identifies a series within one partition. It is assigned when the first sample of the series is applied and is never
/// reused. A reference to a removed series is reported as stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SeriesRef(pub u32);

/// The reason why a command cannot be decoded, either locally or according to a response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("unknown command kind {0}")]
    UnknownKind(u8),
    #[error("record body of {bytes} bytes is over the limit of {RECORD_BODY_BYTES_MAX}")]
    BodyTooLarge { bytes: u64 },
    #[error("labels of a fresh series: {0}")]
    Labels(#[from] pharos_model::LabelsError),
    #[error("matcher of a delete command: {0}")]
    Matcher(#[from] pharos_model::regex::RegexError),
    #[error("the partition could not read the command")]
    RejectedAsMalformed,
}

/// One decoded command.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly all commands are appends, and only one is decoded at a time")]
pub enum Command {
    Append(AppendRecord),
    /// Rejects the tenant's samples before `until_ms` from this point on, because they are being sealed into a data
    /// file.
    SealFloor {
        tenant: TenantId,
        until_ms: TimestampMs,
    },
    /// Drops the tenant's samples before `until_ms` from the head, because data files hold them. Series without
    /// remaining samples are removed.
    DropCovered {
        tenant: TenantId,
        until_ms: TimestampMs,
    },
    DeleteSeries(DeleteCommand),
    ReplaceSamples(ReplaceCommand),
    /// See [`freeze_late`].
    FreezeLate {
        tenant: TenantId,
        generation: u64,
    },
    /// See [`without_proof::drop_late`].
    DropLate {
        tenant: TenantId,
        generation: u64,
    },
    /// See [`choose_ended`].
    ChooseEnded {
        tenant: TenantId,
        generation: u64,
        series: Vec<SeriesRef>,
    },
    /// See [`without_proof::release_ended`].
    ReleaseEnded {
        tenant: TenantId,
        generation: u64,
    },
    /// See [`drop_tenant`].
    DropTenant {
        tenant: TenantId,
    },
    /// See [`read_reference_time`].
    ReadReferenceTime {
        tenant: TenantId,
    },
}

impl Command {
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::new(bytes);
        let byte = reader.u8("command kind")?;
        let tenant = decode_tenant(&mut reader)?;
        let kind = RecordKind::from_byte(byte).ok_or(RecordError::UnknownKind(byte))?;

        match kind {
            RecordKind::Append
            | RecordKind::AppendMixed
            | RecordKind::AppendStarted
            | RecordKind::AppendTimed
            | RecordKind::AppendDelta
            | RecordKind::AppendIdentifiedDelta
            | RecordKind::AppendCeiling
            | RecordKind::AppendDecimals
            | RecordKind::AppendSeriesOnly
            | RecordKind::AppendActiveLimit
            | RecordKind::AppendVersion7 => AppendRecord::decode(kind, tenant, &mut reader).map(Self::Append),
            RecordKind::SealFloor => Ok(Self::SealFloor { tenant, until_ms: reader.signed("seal floor")? }),
            RecordKind::DropCovered => Ok(Self::DropCovered { tenant, until_ms: reader.signed("drop floor")? }),
            RecordKind::DeleteSeries | RecordKind::RemoveSeries => {
                DeleteCommand::decode_body(kind, tenant, &mut reader).map(Self::DeleteSeries)
            }
            RecordKind::ReplaceSamples => ReplaceCommand::decode_body(tenant, &mut reader).map(Self::ReplaceSamples),
            RecordKind::FreezeLate => Ok(Self::FreezeLate { tenant, generation: reader.varint("generation")? }),
            RecordKind::DropLate => Ok(Self::DropLate { tenant, generation: reader.varint("generation")? }),
            RecordKind::ChooseEnded => {
                let generation = reader.varint("generation")?;
                Ok(Self::ChooseEnded { tenant, generation, series: control::decode_series(&mut reader)? })
            }
            RecordKind::ReleaseEnded => Ok(Self::ReleaseEnded { tenant, generation: reader.varint("generation")? }),
            RecordKind::DropTenant => Ok(Self::DropTenant { tenant }),
            RecordKind::ReadReferenceTime => Ok(Self::ReadReferenceTime { tenant }),
            _ => Err(RecordError::UnknownKind(byte)),
        }
    }

    /// Returns the tenant whose head the command changes.
    pub fn tenant(&self) -> &TenantId {
        match self {
            Self::Append(AppendRecord { tenant, .. })
            | Self::SealFloor { tenant, .. }
            | Self::DropCovered { tenant, .. }
            | Self::FreezeLate { tenant, .. }
            | Self::DropLate { tenant, .. }
            | Self::ChooseEnded { tenant, .. }
            | Self::ReleaseEnded { tenant, .. }
            | Self::DropTenant { tenant }
            | Self::ReadReferenceTime { tenant }
            | Self::ReplaceSamples(ReplaceCommand { tenant, .. })
            | Self::DeleteSeries(DeleteCommand { tenant, .. }) => tenant,
        }
    }
}

/// Returns whether applying a command may scan a whole head, and so take longer than its size suggests. Only these
/// commands remove series.
pub(crate) fn may_scan_head(command: &[u8]) -> bool {
    matches!(
        RecordKind::of(command),
        Some(
            RecordKind::DropCovered
                | RecordKind::DeleteSeries
                | RecordKind::RemoveSeries
                | RecordKind::ReplaceSamples
                | RecordKind::DropLate
                | RecordKind::ChooseEnded
                | RecordKind::ReleaseEnded
                | RecordKind::DropTenant
        )
    )
}

/// Returns the tenant of a command that drops samples from a head because data files hold them.
pub(crate) fn tenant_of_drop(command: &[u8]) -> Option<TenantId> {
    let is_drop = matches!(
        RecordKind::of(command),
        Some(RecordKind::DropCovered | RecordKind::DropLate | RecordKind::ReleaseEnded)
    );
    is_drop.then(|| decode_tenant(&mut Reader::new(&command[1..])).ok()).flatten()
}

fn begin(kind: RecordKind, tenant: &TenantId) -> Vec<u8> {
    let mut out = vec![kind as u8];
    put_prefixed(&mut out, tenant.as_str().as_bytes());
    out
}

fn decode_tenant(reader: &mut Reader<'_>) -> Result<TenantId, RecordError> {
    let id = reader.prefixed_str("tenant id")?;
    TenantId::new(id).map_err(|_| Malformed("tenant id").into())
}

#[cfg(test)]
mod tests;
