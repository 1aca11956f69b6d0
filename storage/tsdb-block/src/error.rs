//! What is wrong with a block, and where.

use std::io;
use std::path::{Path, PathBuf};

use pharos_model::LabelsError;

/// A file of a block that cannot be read, or is not what it should be.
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
    #[error("this is no {0}")]
    Magic(&'static str),
    #[error("{what} has version {found}, which is not known")]
    Version { what: &'static str, found: u32 },
    #[error("{0} has another checksum than it should")]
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
