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
}
