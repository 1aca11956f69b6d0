//! Decodes an append record from untrusted bytes. Memory use is bounded by the size of the input.

use pharos_model::binary::{Malformed, Reader, unzigzag};
use pharos_model::{Exemplar, LabelSet, RecordKind, TenantId, TimestampMs};

use super::super::histograms;
use super::super::start_timestamps::SampleStartTimestamps;
use super::super::{RecordError, SeriesRef};
use super::values::{VALUE_BYTES, take_decimals, take_planes};
use super::{AppendLimits, AppendRecord, FreshSeries, RECORD_BODY_BYTES_MAX, RecordTime, SeriesExemplar};
use crate::start_timestamps::StartTimestampMode;

/// Maximum expansion ratio of LZ4.
const LZ4_RATIO_MAX: u64 = 255;
/// Allowance beyond that ratio, for the final literals of a block.
const LZ4_SLACK_BYTES: u64 = 64;
/// As many samples as the largest body holds in byte planes.
const SAMPLES_MAX: u64 = RECORD_BODY_BYTES_MAX / (1 + VALUE_BYTES as u64);

impl AppendRecord {
    /// Decodes an append record whose first kind is `kind`. Each prefix is optional, and is followed by the next kind.
    pub(in crate::record) fn decode(
        mut kind: RecordKind,
        tenant: TenantId,
        reader: &mut Reader<'_>,
    ) -> Result<Self, RecordError> {
        let creates_series_only = kind == RecordKind::AppendSeriesOnly;
        if creates_series_only {
            kind = next_kind(reader)?;
        }
        let limits_active_series = kind == RecordKind::AppendActiveLimit;
        let has_version_7_rules = limits_active_series || kind == RecordKind::AppendVersion7;
        if has_version_7_rules {
            kind = next_kind(reader)?;
        }

        let mut ceiling_bytes = None;
        if kind == RecordKind::AppendCeiling {
            ceiling_bytes = Some(reader.varint("memory ceiling")?);
            kind = next_kind(reader)?;
        }

        let has_ids = kind == RecordKind::AppendIdentifiedDelta;
        let is_delta = has_ids || kind == RecordKind::AppendDelta;
        if is_delta {
            kind = next_kind(reader)?;
        }

        let mut time = RecordTime::UNKNOWN;
        if kind == RecordKind::AppendTimed {
            let settled_ms = reader.signed("settled time")?;
            let future_from_ms = settled_ms.wrapping_add(reader.signed("begin of the future")?);
            time = RecordTime { settled_ms, future_from_ms };
            kind = next_kind(reader)?;
        }

        let has_decimals = kind == RecordKind::AppendDecimals;
        if has_decimals {
            kind = next_kind(reader)?;
        }

        if !matches!(kind, RecordKind::Append | RecordKind::AppendMixed | RecordKind::AppendStarted) {
            return Err(Malformed("kind of append").into());
        }
        let body = Self::decode_body(kind, has_ids, has_decimals, tenant, reader)?;
        Ok(Self {
            has_version_7_rules,
            limits_active_series,
            creates_series_only,
            ceiling_bytes,
            is_delta,
            time,
            ..body
        })
    }

    fn decode_body(
        kind: RecordKind,
        has_ids: bool,
        has_decimals: bool,
        tenant: TenantId,
        reader: &mut Reader<'_>,
    ) -> Result<Self, RecordError> {
        let limits = AppendLimits {
            out_of_order_window_ms: reader.signed("out-of-order window")?,
            max_timestamp_ms: reader.signed("newest allowed time")?,
            series_max: reader.varint32("series limit")?,
        };

        let known = reader.varint32("count of known samples")? as usize;
        let fresh = reader.varint32("count of fresh samples")? as usize;
        let exemplars = reader.varint32("count of exemplars")? as usize;
        let histograms = if kind == RecordKind::Append { 0 } else { reader.varint32("count of histograms")? as usize };
        let start_rule = if kind == RecordKind::AppendStarted { Some(StartTimestampMode::take(reader)?) } else { None };

        let body_bytes = reader.varint("body length")?;
        let body = decompress(reader.rest(), body_bytes)?;

        // Each sample takes at least one byte of timestamp, and one or eight of value. Checking the counts bounds the
        // allocations below.
        let value_bytes_min = if has_decimals { 1 } else { VALUE_BYTES as u64 };
        let samples = known as u64 + fresh as u64;
        let others = exemplars as u64 + histograms as u64;
        if samples > SAMPLES_MAX || samples * (1 + value_bytes_min) > body_bytes || others > body_bytes {
            return Err(Malformed("sample counts").into());
        }

        let mut body = Reader::new(&body);
        let known_refs = decode_refs(&mut body, known)?;
        let mut known_ts = decode_timestamps(&mut body, known + fresh)?;
        let take_values = if has_decimals { take_decimals } else { take_planes };
        let mut known_value_bits = take_values(&mut body, known + fresh)?;
        let fresh_ts = known_ts.split_off(known);
        let fresh_values = known_value_bits.split_off(known);

        let mut last = None;
        let fresh: Vec<_> = std::iter::zip(fresh_ts, fresh_values)
            .map(|(ts, value_bits)| {
                let labels = decode_series(&mut body, &mut last, "labels of a fresh series")?;
                Ok(FreshSeries { labels, ts, value_bits })
            })
            .collect::<Result<_, RecordError>>()?;

        let mut last = None;
        let exemplars =
            (0..exemplars).map(|_| decode_exemplar(&mut body, &mut last)).collect::<Result<_, RecordError>>()?;

        let histograms = histograms::decode(&mut body, histograms, known_ts.len() + fresh.len())?;
        let start_timestamps = match start_rule {
            Some(rule) => SampleStartTimestamps::take(&mut body, rule, known_ts.len(), fresh.len())?,
            None => SampleStartTimestamps::default(),
        };
        let ids = if has_ids { samples } else { 0 };
        let delta_ids = (0..ids).map(|_| body.u64("ID of a delta")).collect::<Result<_, _>>()?;

        if !body.is_empty() {
            return Err(Malformed("end of record").into());
        }

        Ok(Self {
            tenant,
            limits,
            time: RecordTime::UNKNOWN,
            is_delta: false,
            delta_ids,
            ceiling_bytes: None,
            has_version_7_rules: false,
            limits_active_series: false,
            creates_series_only: false,
            known_refs,
            known_ts,
            known_value_bits,
            fresh,
            exemplars,
            histograms,
            start_timestamps,
        })
    }
}

fn decompress(block: &[u8], body_bytes: u64) -> Result<Vec<u8>, RecordError> {
    if body_bytes > RECORD_BODY_BYTES_MAX {
        return Err(RecordError::BodyTooLarge { bytes: body_bytes });
    }
    if body_bytes > block.len() as u64 * LZ4_RATIO_MAX + LZ4_SLACK_BYTES {
        return Err(Malformed("body length").into());
    }
    let mut body = vec![0; body_bytes as usize];
    match lz4_flex::block::decompress_into(block, &mut body) {
        Ok(len) if len == body.len() => Ok(body),
        _ => Err(Malformed("compressed body").into()),
    }
}

fn decode_refs(body: &mut Reader<'_>, count: usize) -> Result<Vec<SeriesRef>, RecordError> {
    let mut refs = Vec::with_capacity(count);
    let mut last = 0_u32;
    for _ in 0..count {
        let step = body.signed("series reference")?;
        let next = i64::from(last).checked_add(step).and_then(|next| u32::try_from(next).ok());
        last = next.ok_or(Malformed("series reference"))?;
        refs.push(SeriesRef(last));
    }
    Ok(refs)
}

fn decode_timestamps(body: &mut Reader<'_>, count: usize) -> Result<Vec<TimestampMs>, RecordError> {
    let mut timestamps = Vec::with_capacity(count);
    let mut last: TimestampMs = 0;
    for _ in 0..count {
        last = last.wrapping_add(unzigzag(body.varint("timestamp")?));
        timestamps.push(last);
    }
    Ok(timestamps)
}

fn decode_series(
    body: &mut Reader<'_>,
    last: &mut Option<LabelSet>,
    field: &'static str,
) -> Result<LabelSet, RecordError> {
    let bytes = body.prefixed(field)?;
    if !bytes.is_empty() {
        *last = Some(LabelSet::from_canonical(bytes)?);
    }
    last.clone().ok_or(Malformed(field).into())
}

fn decode_exemplar(body: &mut Reader<'_>, last: &mut Option<LabelSet>) -> Result<SeriesExemplar, RecordError> {
    let series = decode_series(body, last, "series of an exemplar")?;
    let labels = LabelSet::from_canonical(body.prefixed("labels of an exemplar")?)?;
    let ts = body.signed("time of an exemplar")?;
    let value = f64::from_bits(body.u64("value of an exemplar")?);
    Ok(SeriesExemplar { series, exemplar: Exemplar { labels, value, ts } })
}

fn next_kind(reader: &mut Reader<'_>) -> Result<RecordKind, Malformed> {
    RecordKind::from_byte(reader.u8("kind of append")?).ok_or(Malformed("kind of append"))
}
