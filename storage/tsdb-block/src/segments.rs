//! Reads the segment files in the `chunks` directory.

use std::path::{Path, PathBuf};

use crate::bytes::Cursor;
use crate::read_at::ReadAt;
use crate::{BlockError, ChunkMeta, Reason, crc32c};

pub(crate) const MAGIC: u32 = 0x85bd_40dd;
pub(crate) const VERSION: u8 = 1;
const HEADER_BYTES: usize = 8;
/// The maximum size of a chunk's prefix, which holds its length and its encoding.
const PREFIX_BYTES: usize = 6;
const CHECKSUM_BYTES: usize = 4;
/// The read-ahead size. A chunk is about a kilobyte, and the chunks that follow it belong to the same series.
const READ_BYTES: u64 = 1 << 15;
const WHAT: &str = "a chunk";

/// A chunk as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawChunk<'a> {
    pub encoding: u8,
    pub data: &'a [u8],
}

/// The chunk files of a block, with a read-ahead buffer.
#[derive(Debug)]
pub struct Segments<R> {
    files: Vec<(PathBuf, R, u64)>,
    buffer: Vec<u8>,
    /// The file index and the offset of the buffered data.
    buffer_at: (usize, u64),
}

impl<R: ReadAt> Segments<R> {
    /// Opens the chunk files, which must be given in order with their paths.
    pub fn open(files: Vec<(PathBuf, R)>) -> Result<Self, BlockError> {
        let open = |(path, file): (PathBuf, R)| {
            let size = check(&file).map_err(|reason| reason.at(&path, 0))?;
            Ok((path, file, size))
        };
        let files = files.into_iter().map(open).collect::<Result<_, BlockError>>()?;
        Ok(Self { files, buffer: Vec::new(), buffer_at: (0, 0) })
    }

    pub fn read(&mut self, chunk: &ChunkMeta) -> Result<RawChunk<'_>, BlockError> {
        let file = (chunk.reference >> 32) as usize;
        let at = chunk.reference & u64::from(u32::MAX);
        let Some(path) = self.files.get(file).map(|(path, ..)| path.clone()) else {
            let folder = self.files.first().and_then(|(path, ..)| path.parent()).unwrap_or(Path::new("chunks"));
            return Err(Reason::Malformed("the index refers to a chunk file that does not exist").in_file(folder));
        };
        self.read_at(file, at).map_err(|reason| reason.at(&path, at))
    }

    fn read_at(&mut self, file: usize, at: u64) -> Result<RawChunk<'_>, Reason> {
        let left = self.files[file].2.saturating_sub(at);
        let head = self.bytes(file, at, left.min(PREFIX_BYTES as u64))?;
        let mut cursor = Cursor::new(head, WHAT);
        let length = cursor.uvarint()?;
        let prefix = (head.len() - cursor.rest.len()) as u64;
        let whole = length.saturating_add(1 + CHECKSUM_BYTES as u64);
        if whole > left - prefix {
            return Err(Reason::Truncated(WHAT));
        }
        let bytes = self.bytes(file, at + prefix, whole)?;
        let (checked, expected) = bytes.split_at(bytes.len() - CHECKSUM_BYTES);
        if crc32c(checked).to_be_bytes() != *expected {
            return Err(Reason::Checksum(WHAT));
        }
        Ok(RawChunk { encoding: checked[0], data: &checked[1..] })
    }

    /// Returns `bytes` bytes of a file from the offset `at`. The caller must ensure that they exist.
    fn bytes(&mut self, file: usize, at: u64, bytes: u64) -> Result<&[u8], Reason> {
        let (held_file, start) = self.buffer_at;
        if held_file != file || at < start || at + bytes > start + self.buffer.len() as u64 {
            let (_, source, size) = &self.files[file];
            self.buffer.resize(bytes.max(READ_BYTES).min(size - at) as usize, 0);
            self.buffer_at = (file, at);
            source.read_exact_at(&mut self.buffer, at)?;
        }
        let from = (at - self.buffer_at.1) as usize;
        Ok(&self.buffer[from..from + bytes as usize])
    }
}

/// Validates the header of a chunk file and returns the file's size.
fn check(file: &impl ReadAt) -> Result<u64, Reason> {
    let size = file.size()?;
    if size < HEADER_BYTES as u64 {
        return Err(Reason::Truncated("its header"));
    }
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, 0)?;
    let mut header = Cursor::new(&header, "its header");
    if header.u32()? != MAGIC {
        return Err(Reason::Magic("a chunk file"));
    }
    match header.byte()? {
        VERSION => Ok(size),
        other => Err(Reason::Version { what: "a chunk file", found: other.into() }),
    }
}
