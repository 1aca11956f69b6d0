//! The command that gives stored samples other values, or removes them.

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_u64, put_varint, require};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::histogram::wire;
use pharos_model::{LabelSet, RecordKind, TenantId, TimeRange, TimestampMs};

use super::{RecordError, begin};

const REMOVED: u8 = 0;
const FLOAT: u8 = 1;
const HISTOGRAM: u8 = 2;

/// Changes samples that exist, and creates none. Applying it twice has the effect of applying it once.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplaceCommand {
    pub tenant: TenantId,
    /// Sorted by labels, without duplicates.
    pub series: Vec<ReplacedSeries>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ReplacedSeries {
    pub labels: LabelSet,
    /// Sorted by time, without duplicates.
    pub samples: Vec<(TimestampMs, NewValue)>,
}

/// What becomes of a stored sample.
#[derive(Clone, Debug, PartialEq)]
pub enum NewValue {
    Removed,
    /// The bits of a float.
    Float(u64),
    Histogram(PackedHistogram),
}

impl ReplaceCommand {
    /// Encodes the command, whose response is empty.
    pub fn encode(&self) -> Bytes {
        let mut out = begin(RecordKind::ReplaceSamples, &self.tenant);
        for ReplacedSeries { labels, samples } in &self.series {
            put_prefixed(&mut out, labels.as_bytes());
            put_varint(&mut out, samples.len() as u64);
            let mut previous: TimestampMs = 0;
            for (ts, value) in samples {
                put_signed(&mut out, ts.wrapping_sub(previous));
                previous = *ts;
                value.put(&mut out);
            }
        }
        out.into()
    }

    pub(super) fn decode_body(tenant: TenantId, reader: &mut Reader<'_>) -> Result<Self, RecordError> {
        let mut series = Vec::new();
        while !reader.is_empty() {
            let labels = LabelSet::from_canonical(reader.prefixed("labels of a series")?)?;
            let mut samples = Vec::new();
            let mut ts: TimestampMs = 0;
            for _ in 0..reader.varint("count of samples")? {
                ts = ts.wrapping_add(reader.signed("timestamp")?);
                samples.push((ts, NewValue::read(reader)?));
            }
            require(samples.is_sorted_by(|one, next| one.0 < next.0), "order of samples")?;
            series.push(ReplacedSeries { labels, samples });
        }

        require(series.is_sorted_by(|one, next| one.labels < next.labels), "order of series")?;
        Ok(Self { tenant, series })
    }

    pub fn timestamps(&self) -> impl Iterator<Item = TimestampMs> {
        self.series.iter().flat_map(|series| &series.samples).map(|(ts, _)| *ts)
    }
}

impl ReplacedSeries {
    /// Returns the samples in `range`.
    pub(crate) fn within(&self, range: TimeRange) -> &[(TimestampMs, NewValue)] {
        let rest = &self.samples[self.samples.partition_point(|(ts, _)| *ts < range.start_ms)..];
        &rest[..rest.partition_point(|(ts, _)| *ts <= range.end_ms)]
    }
}

impl NewValue {
    /// Returns an upper bound on the size of a sample with this value in a command.
    pub fn encoded_bytes_max(&self) -> usize {
        /// A timestamp, a kind, and either a float or a length.
        const SAMPLE_BYTES_MAX: usize = 19;
        let mut encoded = Vec::new();
        if let Self::Histogram(histogram) = self {
            wire::put(&mut encoded, histogram);
        }
        SAMPLE_BYTES_MAX + encoded.len()
    }

    fn put(&self, out: &mut Vec<u8>) {
        match self {
            Self::Removed => out.push(REMOVED),
            Self::Float(bits) => {
                out.push(FLOAT);
                put_u64(out, *bits);
            }
            Self::Histogram(histogram) => {
                let mut encoded = Vec::new();
                wire::put(&mut encoded, histogram);
                out.push(HISTOGRAM);
                put_prefixed(out, &encoded);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FIELD: &str = "new value";
        match reader.u8(FIELD)? {
            REMOVED => Ok(Self::Removed),
            FLOAT => reader.u64(FIELD).map(Self::Float),
            HISTOGRAM => wire::decode(reader.prefixed(FIELD)?).map(Self::Histogram).map_err(|_| Malformed(FIELD)),
            _ => Err(Malformed(FIELD)),
        }
    }
}
