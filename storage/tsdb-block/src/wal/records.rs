//! Decodes the records of the WAL, up to Prometheus 3.17.

use pharos_model::histogram::{CUSTOM_BUCKETS_SCHEMA, Span};
use pharos_model::{CounterResetHint, FloatHistogram, LabelSet, LabelsError, TimeRange, TimestampMs};

use crate::Reason;
use crate::bytes::Cursor;
use crate::chunk::Value;

/// The number of a series is its reference in the head.
#[derive(Debug)]
pub(super) enum Record<'a> {
    Series(Vec<(u64, LabelSet)>),
    Samples(Vec<Sample<'a>>),
    Tombstones(Vec<(u64, TimeRange)>),
    Other,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'a> {
    pub series: u64,
    pub ts: TimestampMs,
    /// The start timestamp, or 0 if it is unknown.
    pub start_ms: TimestampMs,
    pub kind: Kind,
    /// The encoded value, which [`Kind::decode`] accepts.
    pub value: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Float,
    IntegerHistogram,
    FloatHistogram,
}

pub(super) fn decode(bytes: &[u8]) -> Result<Record<'_>, Reason> {
    let cursor = &mut Cursor::new(bytes, "a record");
    Ok(match cursor.byte()? {
        1 => Record::Series(until_end(cursor, |cursor| Ok((cursor.u64()?, labels(cursor)?)))?),
        2 => Record::Samples(samples(cursor, Kind::Float)?),
        3 => Record::Tombstones(until_end(cursor, |cursor| {
            Ok((cursor.u64()?, TimeRange::new(cursor.varint()?, cursor.varint()?)))
        })?),
        7 | 9 => Record::Samples(samples(cursor, Kind::IntegerHistogram)?),
        8 | 10 => Record::Samples(samples(cursor, Kind::FloatHistogram)?),
        11 => Record::Samples(samples_with_starts(cursor, Kind::Float)?),
        12 => Record::Samples(samples_with_starts(cursor, Kind::IntegerHistogram)?),
        13 => Record::Samples(samples_with_starts(cursor, Kind::FloatHistogram)?),
        // Exemplars, markers of mapped chunks, metadata, and the start of the head.
        4..=6 | 14 => Record::Other,
        other => return Err(Reason::Version { what: "a record", found: other.into() }),
    })
}

fn until_end<'a, T>(
    cursor: &mut Cursor<'a>,
    mut read: impl FnMut(&mut Cursor<'a>) -> Result<T, Reason>,
) -> Result<Vec<T>, Reason> {
    let mut all = Vec::new();
    while !cursor.rest.is_empty() {
        all.push(read(cursor)?);
    }
    Ok(all)
}

/// Reads a list that begins with its length.
fn list<'a, T>(
    cursor: &mut Cursor<'a>,
    mut read: impl FnMut(&mut Cursor<'a>) -> Result<T, Reason>,
) -> Result<Vec<T>, Reason> {
    (0..cursor.uvarint()?).map(|_| read(cursor)).collect()
}

fn labels(cursor: &mut Cursor<'_>) -> Result<LabelSet, Reason> {
    let text = |bytes| std::str::from_utf8(bytes).map_err(|_| LabelsError::InvalidUtf8);
    Ok(LabelSet::from_pairs(list(cursor, |cursor| Ok((text(cursor.prefixed()?)?, text(cursor.prefixed()?)?)))?))
}

fn samples<'a>(cursor: &mut Cursor<'a>, kind: Kind) -> Result<Vec<Sample<'a>>, Reason> {
    if cursor.rest.is_empty() {
        return Ok(Vec::new());
    }
    let first_series = cursor.u64()?;
    let first_ms = cursor.u64()? as i64;
    until_end(cursor, |cursor| {
        let series = first_series.wrapping_add_signed(cursor.varint()?);
        let ts = first_ms.wrapping_add(cursor.varint()?);
        Ok(Sample { series, ts, start_ms: 0, kind, value: kind.take(cursor)? })
    })
}

/// Each reference is relative to the previous one, and each time to the first.
fn samples_with_starts<'a>(cursor: &mut Cursor<'a>, kind: Kind) -> Result<Vec<Sample<'a>>, Reason> {
    const NO_START: u8 = 0;
    const SAME_START: u8 = 1;
    let mut series = 0_u64;
    let mut start_ms = 0;
    let mut first: Option<(TimestampMs, TimestampMs)> = None;
    until_end(cursor, |cursor| {
        series = series.wrapping_add_signed(cursor.varint()?);
        let ts = first.map_or(0, |(first_ms, _)| first_ms).wrapping_add(cursor.varint()?);
        start_ms = match first {
            None => cursor.varint()?,
            Some((_, first_start_ms)) => match cursor.byte()? {
                NO_START => 0,
                SAME_START => start_ms,
                _ => first_start_ms.wrapping_add(cursor.varint()?),
            },
        };
        first.get_or_insert((ts, start_ms));
        Ok(Sample { series, ts, start_ms, kind, value: kind.take(cursor)? })
    })
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [Self::Float, Self::IntegerHistogram, Self::FloatHistogram];

    pub(super) fn decode(self, cursor: &mut Cursor<'_>) -> Result<Value, Reason> {
        match self {
            Self::Float => float(cursor).map(Value::Float),
            Self::IntegerHistogram | Self::FloatHistogram => self.histogram(cursor).map(Value::Histogram),
        }
    }

    /// Returns the bytes of the next value.
    fn take<'a>(self, cursor: &mut Cursor<'a>) -> Result<&'a [u8], Reason> {
        let before = cursor.rest;
        self.decode(cursor)?;
        Ok(&before[..before.len() - cursor.rest.len()])
    }

    fn histogram(self, cursor: &mut Cursor<'_>) -> Result<FloatHistogram, Reason> {
        let counter_reset_hint = match cursor.byte()? {
            1 => CounterResetHint::CounterReset,
            3 => CounterResetHint::Gauge,
            _ => CounterResetHint::Unknown,
        };
        let schema = cursor.varint()? as i32;
        Ok(FloatHistogram {
            counter_reset_hint,
            schema,
            zero_threshold: float(cursor)?,
            zero_count: self.count(cursor)?,
            count: self.count(cursor)?,
            sum: float(cursor)?,
            positive_spans: list(cursor, span)?,
            negative_spans: list(cursor, span)?,
            positive_buckets: self.buckets(cursor)?,
            negative_buckets: self.buckets(cursor)?,
            custom_values: if schema == CUSTOM_BUCKETS_SCHEMA { list(cursor, float)? } else { Vec::new() },
        })
    }

    fn count(self, cursor: &mut Cursor<'_>) -> Result<f64, Reason> {
        if self == Self::IntegerHistogram { Ok(cursor.uvarint()? as f64) } else { float(cursor) }
    }

    fn buckets(self, cursor: &mut Cursor<'_>) -> Result<Vec<f64>, Reason> {
        if self == Self::FloatHistogram {
            return list(cursor, float);
        }
        let mut count = 0_i64;
        list(cursor, |cursor| {
            count = count.wrapping_add(cursor.varint()?);
            Ok(count as f64)
        })
    }
}

fn float(cursor: &mut Cursor<'_>) -> Result<f64, Reason> {
    cursor.u64().map(f64::from_bits)
}

fn span(cursor: &mut Cursor<'_>) -> Result<Span, Reason> {
    Ok(Span { offset: cursor.varint()? as i32, length: cursor.uvarint()? as u32 })
}
