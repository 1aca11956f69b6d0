//! Decodes a part, which is untrusted input.

use bytes::Bytes;
use pharos_model::binary::{Malformed, Reader};
use pharos_model::{BlockSpan, LabelSet, LabelsError, TimeRange};
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::import::{ImportPart, ReadSeries};
use pharos_storage::manifest::ProgressName;
use pharos_storage::select::SampleColumns;
use pharos_tsdb_block::{RawChunk, chunk};

use super::{CHECKSUM_BYTES, FORMAT_DOWNSAMPLED, FORMAT_RAW, PartHeader, SeriesWindows, is_block_name, samples};

/// The reason why a part is invalid.
#[derive(Debug, thiserror::Error)]
pub enum PartError {
    #[error("the block part is truncated")]
    Truncated,
    #[error("the block part has a checksum mismatch")]
    Checksum,
    #[error("the block part has an invalid header")]
    Header(#[from] serde_json::Error),
    #[error(
        "the block part has format {0}, but only formats up to {FORMAT_DOWNSAMPLED} are supported: use `pharos import` from the cluster's release"
    )]
    Format(u32),
    #[error("the block part has an invalid block name or an empty time range")]
    Name,
    #[error("the resolution of the block part does not match its format, its name or its time range")]
    Resolution,
    #[error("the block part has a series with invalid labels")]
    Labels(#[from] LabelsError),
}

/// A received part, with its chunks still encoded.
#[derive(Debug)]
pub struct Part {
    pub header: PartHeader,
    series: Vec<PartSeries>,
}

#[derive(Debug)]
struct PartSeries {
    labels: LabelSet,
    deleted: Vec<TimeRange>,
    chunks: Vec<(u8, Bytes)>,
}

impl From<Malformed> for PartError {
    fn from(_: Malformed) -> Self {
        Self::Truncated
    }
}

impl PartSeries {
    /// Reads one series. Its chunks are slices of `message`, which `reader` points into.
    fn read(reader: &mut Reader<'_>, message: &Bytes) -> Result<Self, PartError> {
        let labels = LabelSet::from_canonical(reader.prefixed32("labels")?)?;
        let deleted = reader.list32(16, |reader| Ok(TimeRange::new(reader.i64("start")?, reader.i64("end")?)))?;
        let chunks =
            reader.list32(5, |reader| Ok((reader.u8("encoding")?, message.slice_ref(reader.prefixed32("chunk")?))))?;
        Ok(Self { labels, deleted, chunks })
    }
}

impl Part {
    /// Decodes only the header, which is enough to route the part.
    pub fn header(message: &[u8]) -> Result<PartHeader, PartError> {
        let header: PartHeader = serde_json::from_slice(Reader::new(message).prefixed32("header")?)?;
        if ![FORMAT_RAW, FORMAT_DOWNSAMPLED].contains(&header.format) {
            return Err(PartError::Format(header.format));
        }
        if !is_block_name(&header.block) || header.start_ms >= header.end_ms {
            return Err(PartError::Name);
        }
        if !has_valid_resolution(&header) {
            return Err(PartError::Resolution);
        }
        Ok(header)
    }

    pub fn decode(message: Bytes) -> Result<Self, PartError> {
        let (body, checksum) = message.split_last_chunk::<CHECKSUM_BYTES>().ok_or(PartError::Truncated)?;
        if twox_hash::XxHash64::oneshot(0, body).to_le_bytes() != *checksum {
            return Err(PartError::Checksum);
        }
        let header = Self::header(body)?;
        let mut reader = Reader::new(body);
        reader.prefixed32("header")?;
        let mut series = Vec::new();
        while !reader.is_empty() {
            series.push(PartSeries::read(&mut reader, &message)?);
        }
        Ok(Self { header, series })
    }

    pub fn labels(&self) -> impl Iterator<Item = &LabelSet> {
        self.series.iter().map(|series| &series.labels)
    }

    fn chunks(&self, i: usize) -> impl Iterator<Item = RawChunk<'_>> {
        self.series[i].chunks.iter().map(|(encoding, data)| RawChunk { encoding: *encoding, data })
    }

    /// Converts the part to the form that the storage imports.
    pub fn into_import(self) -> ImportPart {
        let PartHeader { block, from, to, start_ms, end_ms, resolution_ms, .. } = self.header.clone();
        let has_start_timestamps = resolution_ms == 0
            && (0..self.series.len()).any(|i| self.chunks(i).any(|raw| chunk::has_starts(raw.encoding, raw.data)));
        let window = BlockSpan { start_ms, end_ms };
        let labels = self.labels().cloned().collect();
        ImportPart {
            block,
            from: from.map(Into::into),
            to: to.into(),
            window,
            labels,
            has_start_timestamps,
            read: self.into_reader(window),
        }
    }

    fn into_reader(self, window: BlockSpan) -> ReadSeries {
        let resolution_ms = self.header.stored_resolution_ms();
        if resolution_ms == 0 {
            return ReadSeries::Raw(Box::new(move |i: usize, out: &mut SampleColumns| {
                samples::read(self.chunks(i), window, &self.series[i].deleted, out).map_err(|error| error.to_string())
            }));
        }
        let read = move |i: usize| {
            let PartSeries { labels, deleted, .. } = &self.series[i];
            let mut windows = SeriesWindows::new(self.header.resolution_ms, window, deleted);
            self.chunks(i).try_for_each(|chunk| windows.add(chunk)).map_err(|error| error.to_string())?;
            Ok(windows.into_row(labels))
        };
        ReadSeries::Downsampled { resolution_ms, read: Box::new(read) }
    }
}

fn has_valid_resolution(header: &PartHeader) -> bool {
    if header.format == FORMAT_RAW {
        return header.resolution_ms == 0 && header.stored_resolution_ms() == 0;
    }
    let has_times = |name: ProgressName<'_>| name.span.start_ms <= header.start_ms && header.end_ms <= name.span.end_ms;
    RESOLUTIONS_MS.contains(&header.resolution_ms)
        && header.resolution_ms <= header.stored_resolution_ms()
        && ProgressName::decode(&header.block).is_some_and(has_times)
}
