//! Writes the segment files in the `chunks` directory.

use std::path::PathBuf;

use pharos_model::binary::put_varint;

use super::WriteError;
use super::file::FileWriter;
use crate::chunk::EncodedChunk;
use crate::crc32c;
use crate::segments::{MAGIC, VERSION};

/// The maximum size of a segment file, the same as in Prometheus. An offset within a file must fit in 32 bits.
const SEGMENT_BYTES_MAX: u64 = 512 << 20;

#[derive(Debug)]
pub(super) struct SegmentWriter {
    folder: PathBuf,
    files: u64,
    open: Option<FileWriter>,
    buffer: Vec<u8>,
}

impl SegmentWriter {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, files: 0, open: None, buffer: Vec::new() }
    }

    /// Appends a chunk and returns its reference, in the format of [`crate::ChunkMeta`].
    pub(super) fn append(&mut self, chunk: &EncodedChunk) -> Result<u64, WriteError> {
        self.buffer.clear();
        put_varint(&mut self.buffer, chunk.data.len() as u64);
        let checked_from = self.buffer.len();
        self.buffer.push(chunk.encoding as u8);
        self.buffer.extend_from_slice(&chunk.data);
        let checksum = crc32c(&self.buffer[checked_from..]);
        self.buffer.extend(checksum.to_be_bytes());

        let bytes = self.buffer.len() as u64;
        if let Some(full) = self.open.take_if(|file| file.at + bytes > SEGMENT_BYTES_MAX) {
            full.finish()?;
        }
        let file = match &mut self.open {
            Some(file) => file,
            None => {
                self.files += 1;
                let mut file = FileWriter::create(&self.folder.join(format!("{:06}", self.files)))?;
                file.put(&MAGIC.to_be_bytes())?;
                file.put(&[VERSION, 0, 0, 0])?;
                self.open.insert(file)
            }
        };

        let reference = (self.files - 1) << 32 | file.at;
        file.put(&self.buffer)?;
        Ok(reference)
    }

    pub(super) fn finish(self) -> Result<(), WriteError> {
        self.open.map_or(Ok(()), FileWriter::finish)
    }
}
