//! The section of an index object that describes the `duration` column. Layout: `docs/format/index-object.md`.
//!
//! It follows the body as a skippable zstd frame, so that releases without this column can still open the object.

use pharos_model::binary::{Malformed, Reader, put_prefixed32, put_u32};

use super::super::page::PageMetadata;
use super::super::schema::SampleColumn;
use super::pages::{put_pages, read_pages};
use super::{Index, Row};

pub(super) const SKIPPABLE_FRAME: u32 = 0x184d_2a50;
const MAGIC: &[u8; 8] = b"PHARDUR1";
const FIELD: &str = "durations";

/// Encodes the frame. Returns no bytes if the data file lacks the column.
pub(super) fn encode(index: &Index) -> Vec<u8> {
    let pages = index.pages(SampleColumn::Durations);
    if pages.is_empty() {
        return Vec::new();
    }
    let mut content = MAGIC.to_vec();
    put_pages(&mut content, pages);
    let mut has_durations = vec![0; index.len().div_ceil(8)];
    let mut tails = Vec::new();
    for (at, row) in index.rows.iter().enumerate() {
        has_durations[at / 8] |= u8::from(row.layout.tail_secs.is_some()) << (at % 8);
        tails.extend(row.layout.tail_secs);
    }
    content.extend([has_durations, tails].concat());
    let mut frame = Vec::new();
    put_u32(&mut frame, SKIPPABLE_FRAME);
    put_prefixed32(&mut frame, &content);
    frame
}

/// Decodes the pages of the column from the frames after the body, and sets `tail_secs` on the rows that have
/// durations.
pub(super) fn read(frames: &[u8], rows: &mut [Row], file_bytes: u64) -> Result<Vec<PageMetadata>, Malformed> {
    if frames.is_empty() {
        return Ok(Vec::new());
    }
    let mut frames = Reader::new(frames);
    let kind = frames.u32(FIELD)?;
    let content = frames.prefixed32(FIELD)?;
    let content = content.strip_prefix(MAGIC).filter(|_| kind == SKIPPABLE_FRAME);
    // Skip frames of an unknown version, just as older releases skip this version.
    let Some(mut reader) = content.map(Reader::new) else { return Ok(Vec::new()) };
    let pages = read_pages(&mut reader, rows.len() as u64, file_bytes)?;
    let has_durations = reader.bytes(rows.len().div_ceil(8), FIELD)?;
    for (at, row) in rows.iter_mut().enumerate() {
        if has_durations[at / 8] >> (at % 8) & 1 == 1 {
            row.layout.tail_secs = Some(reader.u8(FIELD)?);
        }
    }
    reader.end().map(|()| pages)
}
