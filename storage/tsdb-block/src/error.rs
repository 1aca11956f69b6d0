//! Errors in reading a block, with their file and offset.

use std::io;
use std::path::{Path, PathBuf};

use pharos_model::LabelsError;

/// The error for a block file that is unreadable or corrupt.
#[derive(Debug, thiserror::Error)]
#[error("{}, at byte {offset}", file.display())]
pub struct BlockError {
    pub file: PathBuf,
    pub offset: u64,
    #[source]
    pub reason: Reason,
}

#[derive(Debug, thiserror::Error)]
pub enum Reason {
    #[error("cannot be read")]
    Io(#[from] io::Error),
    #[error("the file ends in the middle of {0}")]
    Truncated(&'static str),
    #[error("invalid magic number for {0}")]
    Magic(&'static str),
    #[error("{what} has unsupported version {found}")]
    Version { what: &'static str, found: u32 },
    #[error("checksum mismatch in {0}")]
    Checksum(&'static str),
    #[error("{0}")]
    Malformed(&'static str),
    #[error("labels of a series")]
    Labels(#[from] LabelsError),
    #[error("JSON")]
    Json(#[from] serde_json::Error),
}

impl Reason {
    pub(crate) fn at(self, file: &Path, offset: u64) -> BlockError {
        BlockError { file: file.to_owned(), offset, reason: self }
    }
}
