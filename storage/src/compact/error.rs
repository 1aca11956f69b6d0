//! Compaction errors.

use crate::datafile::WriteError;
use crate::manifest::CommitError;
use crate::object::ObjectError;
use crate::read::ReadError;

/// The reason why a compaction failed. The input files are unchanged, so the compaction can be retried.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    #[error("cannot read the data files to compact")]
    Read(#[from] ReadError),
    #[error("cannot write the compacted data file")]
    Write(#[from] WriteError),
    #[error("cannot write the compacted data file")]
    Sink(#[from] std::io::Error),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error("the input files were deleted or replaced during the compaction")]
    Overtaken,
    #[error("the compacted data file has {found} samples, but its input files have {expected}")]
    Samples { found: u64, expected: u64 },
    #[error(
        "data file {file} needs {} MiB of memory, but a compaction may use {} MiB: raise --memory.limit",
        .bytes.div_ceil(1 << 20),
        .bytes_max >> 20
    )]
    Memory { file: String, bytes: usize, bytes_max: usize },
}

impl CompactError {
    /// Returns the key of the input that has caused the failure, if jobs without it can succeed.
    pub fn file(&self) -> Option<&str> {
        match self {
            Self::Read(ReadError::DataFile { file, .. }) | Self::Memory { file, .. } => Some(file),
            _ => None,
        }
    }
}
