//! Encoding and decoding of index objects. Layout: `docs/format/index-object.md`.
//!
//! The decoder treats its input as untrusted. It verifies the checksum first and still validates everything else.
//! Memory use is bounded by the actual size of the input, never by a count that the input declares.

use std::io::Read;
use std::sync::Arc;

use pharos_model::binary::{Malformed, Reader, put_prefixed, put_prefixed32, put_signed, put_u32, put_varint};
use pharos_model::labels::LABEL_BYTES_MAX;

use super::super::page::PageMetadata;
use super::super::schema::SampleColumn;
use super::builder::build_runs;
use super::pages::{put_pages, read_pages};
use super::rows::RowTable;
use super::{Extremes, FileChecksum, Ids, Index, LabelColumn, Row, RowLayout, StringTable, durations};
use crate::decimal::SCALE_MAX;
use crate::read::NameTag;

const MAGIC: &[u8; 8] = b"PHARIDX2";
/// Magic number for a file with start timestamps.
const MAGIC_START_TIMESTAMPS: &[u8; 8] = b"PHARIDX3";
/// Magic number for a downsampled file.
const MAGIC_DOWNSAMPLED: &[u8; 8] = b"PHARIDX4";
/// Magic number of the first version, which has no histograms.
const MAGIC_FLOATS: &[u8; 8] = b"PHARIDX1";
/// Maximum decoded size of an index object in bytes, enough for about 40 million rows.
pub const INDEX_BYTES_MAX: u64 = 1 << 30;
/// Maximum ratio of decompressed to compressed body size. An index that would exceed it is padded.
const EXPANSION_MAX: u64 = 1_000;
const ZSTD_LEVEL: i32 = 6;
/// Maximum number of labels in one run, which is as many as a series of the head can have.
const RUN_LABELS_MAX: u64 = u16::MAX as u64;

/// The low bits of a row's layout byte hold the scale, or this value if the row has no mantissas.
const NO_MANTISSAS: u8 = 0x1f;
const HAS_DOUBLES: u8 = 0x20;
const HAS_HISTOGRAMS: u8 = 0x40;
const HAS_START_TIMESTAMPS: u8 = 0x80;

/// The reason why an index object is invalid. The data file stays readable, because the index is rebuilt from it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IndexError {
    #[error("index object is {0} bytes long, too short")]
    Short(usize),
    #[error("not an index object of a known version")]
    Magic,
    #[error("index checksum is {found:08x}, not {expected:08x}")]
    Checksum { expected: u32, found: u32 },
    #[error("index body of {0} bytes exceeds the limit")]
    TooLarge(u64),
    #[error("index body does not decompress")]
    Compression,
    #[error("index: {0}")]
    Malformed(#[from] Malformed),
}

impl Index {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        self.put_file(&mut body);
        self.put_labels(&mut body);
        self.put_rows(&mut body);
        self.pages[..columns_of(self.magic())].iter().for_each(|pages| put_pages(&mut body, pages));
        seal_envelope(self.magic(), &body, &durations::encode(self))
    }

    fn magic(&self) -> &'static [u8; 8] {
        match () {
            () if self.is_downsampled() => MAGIC_DOWNSAMPLED,
            () if self.has_start_timestamps() => MAGIC_START_TIMESTAMPS,
            () => MAGIC,
        }
    }

    fn put_file(&self, out: &mut Vec<u8>) {
        put_varint(out, self.file.bytes);
        out.extend_from_slice(&self.file.crc.to_le_bytes());
        put_varint(out, self.file.samples);
        put_signed(out, self.min_ts);
        put_signed(out, self.max_ts);
        put_varint(out, self.rows.len() as u64);
    }

    fn put_labels(&self, out: &mut Vec<u8>) {
        put_varint(out, self.labels.len() as u64);
        for column in &self.labels {
            put_prefixed(out, column.name.as_bytes());
            put_varint(out, column.values.len() as u64);
            column.values.iter().for_each(|value| put_prefixed(out, value.as_bytes()));
        }

        put_varint(out, self.runs.len() as u64);
        for (i, run) in self.runs.iter().enumerate() {
            let end = self.runs.get(i + 1).map_or(self.rows.len() as u32, |next| next.start);
            put_varint(out, u64::from(end - run.start));
            let labels = &self.run_labels[run.labels_start as usize..run.labels_end as usize];
            put_varint(out, labels.len() as u64);
            labels.iter().for_each(|label| put_varint(out, u64::from(label.column)));
        }

        for column in &self.labels {
            match &*column.ids {
                Ids::Same => {}
                Ids::U8(ids) => out.extend_from_slice(ids),
                Ids::U16(ids) => ids.iter().for_each(|id| out.extend_from_slice(&id.to_le_bytes())),
                Ids::U32(ids) => ids.iter().for_each(|id| out.extend_from_slice(&id.to_le_bytes())),
            }
        }
    }

    fn put_rows(&self, out: &mut Vec<u8>) {
        self.rows.iter().for_each(|row| put_varint(out, u64::from(row.samples)));
        self.rows.iter().for_each(|row| put_varint(out, u64::from(row.first_offset_ms)));
        self.rows.iter().for_each(|row| put_varint(out, u64::from(row.last_offset_ms - row.first_offset_ms)));
        out.extend(self.rows.iter().map(|row| row.layout.byte()));
    }

    /// Decodes an index object and checks every invariant of [`Index`].
    pub fn open(bytes: &[u8]) -> Result<Self, IndexError> {
        let Envelope { magic, body, appendix } = open_envelope(bytes)?;
        let mut reader = Reader::new(&body);
        let file = FileChecksum {
            bytes: reader.varint("file size")?,
            crc: reader.u32("file checksum")?,
            samples: reader.varint("sample count")?,
        };
        let min_ts = reader.signed("first time")?;
        let max_ts = reader.signed("last time")?;
        let rows = read_count(&mut reader, "row count")? as u32;

        let (mut labels, value_counts) = read_label_tables(&mut reader)?;
        let shapes = read_shapes(&mut reader, rows, &labels)?;
        let (runs, run_labels) = build_runs(shapes.into_iter(), rows, &mut labels);
        for (column, values) in labels.iter_mut().zip(value_counts) {
            let present = column.segments.iter().map(|segment| (segment.end - segment.start) as usize).sum();
            column.ids = Arc::new(read_ids(&mut reader, present, values)?);
        }

        let mut rows = read_rows(&mut reader, rows, min_ts, max_ts)?;
        let mut pages = <[Vec<PageMetadata>; SampleColumn::ALL.len()]>::default();
        if magic == *MAGIC_DOWNSAMPLED {
            pages[SampleColumn::Durations as usize] = durations::read(appendix, &mut rows, file.bytes)?;
        }
        let rows = RowTable::of(rows);

        let of_histograms = SampleColumn::Histograms as usize;
        for list in &mut pages[..of_histograms] {
            *list = read_pages(&mut reader, rows.len() as u64, file.bytes)?;
        }

        // Data files of the first version have no histogram column, regardless of the version of their index.
        if reader.rest() == [0] {
            reader.u8("page count")?;
        } else if !reader.is_empty() {
            pages[of_histograms] = read_pages(&mut reader, rows.len() as u64, file.bytes)?;
        }

        for column in &SampleColumn::ALL[of_histograms + 1..columns_of(&magic)] {
            // A downsampled file need not have start timestamps.
            if *column == SampleColumn::StartTimestamps
                && magic != *MAGIC_START_TIMESTAMPS
                && reader.rest().first() == Some(&0)
            {
                reader.u8("page count")?;
                continue;
            }
            pages[*column as usize] = read_pages(&mut reader, rows.len() as u64, file.bytes)?;
        }

        let lacks = |column: SampleColumn, has: fn(RowLayout) -> bool| {
            pages[column as usize].is_empty() && rows.iter().any(|row| has(row.layout))
        };
        if lacks(SampleColumn::Histograms, |layout| layout.histograms)
            || lacks(SampleColumn::StartTimestamps, |layout| layout.start_timestamps)
        {
            return Err(Malformed("page").into());
        }
        if !reader.is_empty() {
            return Err(Malformed("end").into());
        }

        let extremes = Extremes::of(&rows, &labels);
        Ok(Self { file, min_ts, max_ts, labels, runs, run_labels, rows, extremes, pages })
    }
}

/// Returns the number of sample columns whose pages are listed in the body.
fn columns_of(magic: &[u8; 8]) -> usize {
    match magic {
        MAGIC_DOWNSAMPLED => SampleColumn::Maxs as usize + 1,
        MAGIC_START_TIMESTAMPS => SampleColumn::StartTimestamps as usize + 1,
        _ => SampleColumn::Histograms as usize + 1,
    }
}

/// The parts of an index object.
pub(super) struct Envelope<'a> {
    pub magic: [u8; 8],
    pub body: Vec<u8>,
    /// Skippable zstd frames that follow the body.
    pub appendix: &'a [u8],
}

/// Compresses the body and wraps it with the magic number, length and checksum.
pub(super) fn seal_envelope(magic: &[u8; 8], body: &[u8], appendix: &[u8]) -> Vec<u8> {
    let compressed = zstd::bulk::compress(body, ZSTD_LEVEL).expect("compressing into memory has no way to fail");
    let mut out = Vec::with_capacity(MAGIC.len() + 12 + compressed.len() + appendix.len());
    out.extend_from_slice(magic);
    out.extend_from_slice(&(body.len() as u64).to_le_bytes());
    out.extend_from_slice(&compressed);
    out.extend_from_slice(appendix);
    // Very regular labels compress better than the decoder allows, and every read would then rebuild the index.
    let padding = body.len().div_ceil(EXPANSION_MAX as usize).saturating_sub(compressed.len() + appendix.len());
    if padding > 0 {
        put_u32(&mut out, durations::SKIPPABLE_FRAME);
        put_prefixed32(&mut out, &vec![0; padding]);
    }
    out.extend_from_slice(&crc32fast::hash(&out).to_le_bytes());
    out
}

/// Checks the envelope and decompresses the body.
pub(super) fn open_envelope(bytes: &[u8]) -> Result<Envelope<'_>, IndexError> {
    let short = || IndexError::Short(bytes.len());
    let (content, crc) = bytes.split_last_chunk::<4>().ok_or_else(short)?;
    let (magic, rest) = content.split_first_chunk::<8>().ok_or_else(short)?;
    let (body_len, compressed) = rest.split_first_chunk::<8>().ok_or_else(short)?;
    if ![MAGIC, MAGIC_START_TIMESTAMPS, MAGIC_DOWNSAMPLED, MAGIC_FLOATS].contains(&magic) {
        return Err(IndexError::Magic);
    }

    let expected = u32::from_le_bytes(*crc);
    let found = crc32fast::hash(content);
    if expected != found {
        return Err(IndexError::Checksum { expected, found });
    }

    let body_len = u64::from_le_bytes(*body_len);
    if body_len > INDEX_BYTES_MAX || body_len > (compressed.len() as u64).saturating_mul(EXPANSION_MAX) {
        return Err(IndexError::TooLarge(body_len));
    }

    let mut body = Vec::new();
    let decoder = zstd::stream::read::Decoder::with_buffer(compressed).map_err(|_| IndexError::Compression)?;
    decoder.take(body_len + 1).read_to_end(&mut body).map_err(|_| IndexError::Compression)?;
    if body.len() as u64 != body_len {
        return Err(IndexError::Compression);
    }

    let body_end = zstd::zstd_safe::find_frame_compressed_size(compressed).map_err(|_| IndexError::Compression)?;
    Ok(Envelope { magic: *magic, body, appendix: &compressed[body_end..] })
}

/// Reads a count of items that take at least one byte each, and rejects it if it exceeds the remaining input.
fn read_count(reader: &mut Reader<'_>, field: &'static str) -> Result<usize, Malformed> {
    let count = reader.varint32(field)? as usize;
    if count > reader.rest().len() {
        return Err(Malformed(field));
    }
    Ok(count)
}

/// Reads the label names and dictionaries, without value ids, and the size of each dictionary. The checks here make the
/// labels of every row canonical: names and values are neither empty nor too long, and names ascend with the column
/// number.
fn read_label_tables(reader: &mut Reader<'_>) -> Result<(Vec<LabelColumn>, Vec<usize>), Malformed> {
    let mut labels: Vec<LabelColumn> = Vec::new();
    let mut counts = Vec::new();
    for _ in 0..read_count(reader, "label count")? {
        let name = reader.prefixed_str("label name")?;
        if name.is_empty()
            || name.len() > LABEL_BYTES_MAX
            || labels.last().is_some_and(|last| last.name.as_str() >= name)
        {
            return Err(Malformed("label order"));
        }

        let mut values = StringTable::default();
        let count = read_count(reader, "value count")?;
        for i in 0..count {
            let value = reader.prefixed_str("label value")?;
            if value.is_empty() || value.len() > LABEL_BYTES_MAX || i > 0 && values.get(i - 1) >= value {
                return Err(Malformed("value order"));
            }
            values.bytes.push_str(value);
            values.ends.push(u32::try_from(values.bytes.len()).map_err(|_| Malformed("value table"))?);
        }

        values.bytes.shrink_to_fit();
        values.ends.shrink_to_fit();
        let values = Arc::new(values);
        let ids = Arc::new(Ids::Same);
        labels.push(LabelColumn {
            name: name.to_owned(),
            name_tag: NameTag::of(name),
            values,
            ids,
            segments: Vec::new(),
        });
        counts.push(count);
    }
    Ok((labels, counts))
}

/// Reads the first row and the columns of each run. The runs must cover exactly `rows` rows.
fn read_shapes(reader: &mut Reader<'_>, rows: u32, labels: &[LabelColumn]) -> Result<Vec<(u32, Vec<u32>)>, Malformed> {
    let mut shapes = Vec::new();
    let mut start = 0_u32;
    for _ in 0..read_count(reader, "run count")? {
        let len = reader.varint32("run length")?;
        let label_count = reader.varint("run labels")?;
        if len == 0 || len > rows - start || label_count > RUN_LABELS_MAX {
            return Err(Malformed("run"));
        }

        let mut shape: Vec<u32> = Vec::new();
        for _ in 0..label_count {
            let column = reader.varint32("run label")?;
            let known = labels.get(column as usize).is_some_and(|label| label.values.len() > 0);
            if !known || shape.last().is_some_and(|last| *last >= column) {
                return Err(Malformed("run label"));
            }
            shape.push(column);
        }

        shapes.push((start, shape));
        start += len;
    }

    if start != rows {
        return Err(Malformed("run"));
    }
    Ok(shapes)
}

fn read_ids(reader: &mut Reader<'_>, present: usize, values: usize) -> Result<Ids, Malformed> {
    const FIELD: &str = "value numbers";
    let within = |id: usize| if id < values { Ok(()) } else { Err(Malformed(FIELD)) };
    let take = |reader: &mut Reader<'_>, width: usize| {
        reader.bytes(present.checked_mul(width).ok_or(Malformed(FIELD))?, FIELD).map(<[u8]>::to_vec)
    };

    match values {
        0..=1 => Ok(Ids::Same),
        2..=0x100 => {
            let ids = take(reader, 1)?;
            ids.iter().try_for_each(|id| within(usize::from(*id)))?;
            Ok(Ids::U8(ids))
        }
        0x101..=0x1_0000 => {
            let bytes = take(reader, 2)?;
            let ids: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| u16::from_le_bytes(*pair)).collect();
            ids.iter().try_for_each(|id| within(usize::from(*id)))?;
            Ok(Ids::U16(ids))
        }
        _ => {
            let bytes = take(reader, 4)?;
            let ids: Vec<u32> = bytes.as_chunks().0.iter().map(|quad| u32::from_le_bytes(*quad)).collect();
            ids.iter().try_for_each(|id| within(*id as usize))?;
            Ok(Ids::U32(ids))
        }
    }
}

fn read_rows(reader: &mut Reader<'_>, count: u32, min_ts: i64, max_ts: i64) -> Result<Vec<Row>, Malformed> {
    if count as usize > reader.rest().len() {
        return Err(Malformed("row count"));
    }

    let span = max_ts.checked_sub(min_ts).and_then(|span| u32::try_from(span).ok()).ok_or(Malformed("file times"))?;
    let mut rows =
        vec![Row { first_offset_ms: 0, last_offset_ms: 0, samples: 0, layout: RowLayout::default() }; count as usize];

    for row in &mut rows {
        row.samples = reader.varint32("samples of a row")?;
    }
    for row in &mut rows {
        row.first_offset_ms = reader.varint32("first time of a row")?;
    }
    for row in &mut rows {
        let len = reader.varint32("last time of a row")?;
        row.last_offset_ms =
            row.first_offset_ms.checked_add(len).filter(|last| *last <= span).ok_or(Malformed("row times"))?;
    }
    for row in &mut rows {
        row.layout = RowLayout::from_byte(reader.u8("row layout")?).ok_or(Malformed("row layout"))?;
    }

    Ok(rows)
}

impl RowLayout {
    fn byte(self) -> u8 {
        let doubles = if self.doubles { HAS_DOUBLES } else { 0 };
        let histograms = if self.histograms { HAS_HISTOGRAMS } else { 0 };
        let start_timestamps = if self.start_timestamps { HAS_START_TIMESTAMPS } else { 0 };
        self.scale.unwrap_or(NO_MANTISSAS) | doubles | histograms | start_timestamps
    }

    fn from_byte(byte: u8) -> Option<Self> {
        let scale = match byte & !(HAS_DOUBLES | HAS_HISTOGRAMS | HAS_START_TIMESTAMPS) {
            NO_MANTISSAS => None,
            scale if scale <= SCALE_MAX => Some(scale),
            _ => return None,
        };
        let has = |flag: u8| byte & flag != 0;
        Some(Self {
            scale,
            doubles: has(HAS_DOUBLES),
            histograms: has(HAS_HISTOGRAMS),
            start_timestamps: has(HAS_START_TIMESTAMPS),
            tail_secs: None,
        })
    }
}
