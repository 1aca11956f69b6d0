//! Joins the fragments of a WAL segment to records, and decompresses them.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use crate::bytes::Cursor;
use crate::{Reason, crc32c};

const PAGE_BYTES: usize = 32 << 10;
const RECORD_BYTES_MAX: usize = 256 << 20;
const TOO_LARGE: Reason = Reason::Malformed("a record has more than 256 MiB");

/// The parts of the first byte of a fragment.
const KIND_MASK: u8 = 0b111;
const SNAPPY: u8 = 1 << 3;
const ZSTD: u8 = 1 << 4;

const PADDING: u8 = 0;
const WHOLE: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

#[derive(Debug)]
pub(super) struct Segment {
    file: File,
    page: Vec<u8>,
    /// The number of bytes of the page that have been read.
    at: usize,
}

impl Segment {
    pub(super) fn open(path: &Path) -> Result<Self, Reason> {
        Ok(Self { file: File::open(path)?, page: Vec::new(), at: 0 })
    }

    /// Returns `None` at the end. A record that a crash has cut off counts as the end, because it was never committed.
    pub(super) fn next_record(&mut self) -> Result<Option<Vec<u8>>, Reason> {
        let mut record = Vec::new();
        let mut expected = [WHOLE, FIRST];
        while let Some((header, data)) = self.next_fragment()? {
            let kind = header & KIND_MASK;
            if !expected.contains(&kind) {
                return Err(Reason::Malformed("the fragments of a record are out of order"));
            }
            if record.len() + data.len() > RECORD_BYTES_MAX {
                return Err(TOO_LARGE);
            }

            record.extend_from_slice(data);
            if kind == WHOLE || kind == LAST {
                return decompressed(header, record).map(Some);
            }
            expected = [MIDDLE, LAST];
        }
        Ok(None)
    }

    fn next_fragment(&mut self) -> Result<Option<(u8, &[u8])>, Reason> {
        while self.page.get(self.at).is_none_or(|header| header & KIND_MASK == PADDING) {
            if self.page[self.at..].iter().any(|byte| *byte != 0) {
                return Err(Reason::Malformed("the padding of a page is not zero"));
            }
            self.page.clear();
            self.at = 0;
            if (&self.file).take(PAGE_BYTES as u64).read_to_end(&mut self.page)? == 0 {
                return Ok(None);
            }
        }

        let mut cursor = Cursor::new(&self.page[self.at..], "a record");
        match fragment(&mut cursor) {
            Ok(fragment) => {
                self.at = self.page.len() - cursor.rest.len();
                Ok(Some(fragment))
            }
            Err(Reason::Truncated(_)) if self.page.len() < PAGE_BYTES => Ok(None),
            Err(reason) => Err(reason),
        }
    }
}

fn fragment<'a>(cursor: &mut Cursor<'a>) -> Result<(u8, &'a [u8]), Reason> {
    let header = cursor.byte()?;
    let bytes = u16::from_be_bytes([cursor.byte()?, cursor.byte()?]);
    let checksum = cursor.u32()?;
    let data = cursor.take(bytes.into())?;
    if crc32c(data) == checksum { Ok((header, data)) } else { Err(Reason::Checksum("a record")) }
}

fn decompressed(header: u8, record: Vec<u8>) -> Result<Vec<u8>, Reason> {
    const DAMAGED: Reason = Reason::Malformed("a record cannot be decompressed");
    if header & SNAPPY != 0 {
        if snap::raw::decompress_len(&record).map_err(|_| DAMAGED)? > RECORD_BYTES_MAX {
            return Err(TOO_LARGE);
        }
        return snap::raw::Decoder::new().decompress_vec(&record).map_err(|_| DAMAGED);
    }
    if header & ZSTD == 0 {
        return Ok(record);
    }

    let mut plain = Vec::new();
    let decoder = zstd::stream::read::Decoder::with_buffer(record.as_slice())?;
    decoder.take(RECORD_BYTES_MAX as u64 + 1).read_to_end(&mut plain).map_err(|_| DAMAGED)?;
    if plain.len() > RECORD_BYTES_MAX { Err(TOO_LARGE) } else { Ok(plain) }
}
