//! The commands other than appends.

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};
use pharos_model::{MatchOp, Matcher, RecordKind, TenantId, TimeRange, TimestampMs};

use super::{AppendLimits, AppendRecordBuilder, RecordError, SeriesRef, begin};

/// Maximum number of matchers in a delete command.
pub const MATCHERS_MAX: usize = 256;

/// Hides the samples in `range` of series that satisfy all `matchers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteCommand {
    pub tenant: TenantId,
    pub matchers: Vec<Matcher>,
    pub range: TimeRange,
    /// Whether a series that loses all its samples is removed from the head, which frees its memory.
    pub removes_series: bool,
}

/// Encodes a command that rejects the tenant's samples before `until_ms`. It never lowers the seal floor, and its
/// response is empty.
pub fn seal_floor(tenant: &TenantId, until_ms: TimestampMs) -> Bytes {
    floor(RecordKind::SealFloor, tenant, until_ms)
}

/// Encodes the commands that raise the seal floor of a head that may not exist yet.
pub fn close_head(tenant: &TenantId, until_ms: TimestampMs) -> [Bytes; 2] {
    // A floor applies only to a head that exists, and an append without samples creates one.
    let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: until_ms, series_max: 0 };
    [AppendRecordBuilder::new(tenant.clone(), limits).finish(), seal_floor(tenant, until_ms)]
}

pub(super) fn floor(kind: RecordKind, tenant: &TenantId, until_ms: TimestampMs) -> Bytes {
    let mut out = begin(kind, tenant);
    put_signed(&mut out, until_ms);
    out.into()
}

/// Encodes a command that freezes the tenant's open late head, if it has this generation and no other head is frozen.
/// Its response is empty.
pub fn freeze_late(tenant: &TenantId, generation: u64) -> Bytes {
    of_generation(RecordKind::FreezeLate, tenant, generation)
}

/// Encodes a command that chooses series for a release, if `generation` follows that of the head's previous choice. Its
/// response is empty.
pub fn choose_ended(tenant: &TenantId, generation: u64, series: &[SeriesRef]) -> Bytes {
    let mut out = of_generation(RecordKind::ChooseEnded, tenant, generation).to_vec();
    let mut previous = 0;
    for series in series {
        put_signed(&mut out, i64::from(series.0) - i64::from(std::mem::replace(&mut previous, series.0)));
    }
    out.into()
}

pub(super) fn decode_series(reader: &mut Reader<'_>) -> Result<Vec<SeriesRef>, Malformed> {
    const FIELD: &str = "series reference";
    let mut series = Vec::new();
    let mut previous = 0_u32;
    while !reader.is_empty() {
        let next = i64::from(previous).saturating_add(reader.signed(FIELD)?);
        previous = u32::try_from(next).map_err(|_| Malformed(FIELD))?;
        series.push(SeriesRef(previous));
    }
    Ok(series)
}

pub(super) fn of_generation(kind: RecordKind, tenant: &TenantId, generation: u64) -> Bytes {
    let mut out = begin(kind, tenant);
    put_varint(&mut out, generation);
    out.into()
}

/// Encodes a command that empties all heads of a tenant. Its response is empty.
pub fn drop_tenant(tenant: &TenantId) -> Bytes {
    begin(RecordKind::DropTenant, tenant).into()
}

/// Encodes a command that changes nothing, and returns the time from which the age of the tenant's samples is measured.
/// [`super::decode_reference_time`] decodes its response.
pub fn read_reference_time(tenant: &TenantId) -> Bytes {
    begin(RecordKind::ReadReferenceTime, tenant).into()
}

/// The error for a delete command with too many matchers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{matchers} matchers in one selector, a deletion takes at most {MATCHERS_MAX}")]
pub struct TooManyMatchers {
    pub matchers: usize,
}

/// Encodes a command that deletes the samples in `range` of the series that satisfy all matchers.
/// [`super::decode_delete_response`] decodes its response.
pub fn delete_series(tenant: &TenantId, matchers: &[Matcher], range: TimeRange) -> Result<Bytes, TooManyMatchers> {
    deletion(RecordKind::DeleteSeries, tenant, matchers, range)
}

/// Encodes a command like [`delete_series`] that also removes the series that lose all their samples.
pub fn delete_and_remove_series(
    tenant: &TenantId,
    matchers: &[Matcher],
    range: TimeRange,
) -> Result<Bytes, TooManyMatchers> {
    deletion(RecordKind::RemoveSeries, tenant, matchers, range)
}

fn deletion(
    kind: RecordKind,
    tenant: &TenantId,
    matchers: &[Matcher],
    range: TimeRange,
) -> Result<Bytes, TooManyMatchers> {
    if matchers.len() > MATCHERS_MAX {
        return Err(TooManyMatchers { matchers: matchers.len() });
    }

    let mut out = begin(kind, tenant);
    put_signed(&mut out, range.start_ms);
    put_signed(&mut out, range.end_ms);

    put_varint(&mut out, matchers.len() as u64);
    for matcher in matchers {
        out.push(op_code(matcher.op));
        put_prefixed(&mut out, matcher.name.as_bytes());
        put_prefixed(&mut out, matcher.value.as_bytes());
    }
    Ok(out.into())
}

impl DeleteCommand {
    pub(super) fn decode_body(
        kind: RecordKind,
        tenant: TenantId,
        reader: &mut Reader<'_>,
    ) -> Result<Self, RecordError> {
        let range = TimeRange::new(reader.signed("range start")?, reader.signed("range end")?);
        let count = reader.varint("count of matchers")?;
        if count > MATCHERS_MAX as u64 {
            return Err(Malformed("count of matchers").into());
        }
        let matchers = (0..count).map(|_| decode_matcher(reader)).collect::<Result<_, _>>()?;
        Ok(Self { tenant, matchers, range, removes_series: kind == RecordKind::RemoveSeries })
    }
}

fn op_code(op: MatchOp) -> u8 {
    match op {
        MatchOp::Equal => 0,
        MatchOp::NotEqual => 1,
        MatchOp::Regex => 2,
        MatchOp::NotRegex => 3,
    }
}

fn decode_matcher(reader: &mut Reader<'_>) -> Result<Matcher, RecordError> {
    let op = match reader.u8("matcher operator")? {
        0 => MatchOp::Equal,
        1 => MatchOp::NotEqual,
        2 => MatchOp::Regex,
        3 => MatchOp::NotRegex,
        _ => return Err(Malformed("matcher operator").into()),
    };
    let name = reader.prefixed_str("matcher label")?;
    let value = reader.prefixed_str("matcher value")?;
    Ok(Matcher::new(op, name, value)?)
}
