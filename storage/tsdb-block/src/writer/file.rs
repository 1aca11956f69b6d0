//! A buffered writer for a file that is written sequentially.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use super::WriteError;

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct FileWriter {
    pub(super) path: PathBuf,
    out: BufWriter<File>,
    /// The offset of the next byte to write.
    pub(super) at: u64,
}

impl FileWriter {
    pub(super) fn create(path: &Path) -> Result<Self, WriteError> {
        let file = File::create(path).map_err(WriteError::of(path))?;
        Ok(Self { path: path.to_owned(), out: BufWriter::with_capacity(BUFFER_BYTES, file), at: 0 })
    }

    pub(super) fn put(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        self.at += bytes.len() as u64;
        self.out.write_all(bytes).map_err(WriteError::of(&self.path))
    }

    /// Pads with zeros to the next multiple of `alignment`, which must be at most 16.
    pub(super) fn align(&mut self, alignment: u64) -> Result<(), WriteError> {
        let missing = self.at.next_multiple_of(alignment) - self.at;
        self.put(&[0; 16][..missing as usize])
    }

    /// Flushes the file and syncs it to disk.
    pub(super) fn finish(self) -> Result<(), WriteError> {
        let file = self.out.into_inner().map_err(io::IntoInnerError::into_error);
        file.and_then(|file| file.sync_all()).map_err(WriteError::of(&self.path))
    }
}
