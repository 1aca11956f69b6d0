//! Why a compaction failed.

use crate::datafile::WriteError;
use crate::manifest::CommitError;
use crate::object::ObjectError;
use crate::read::ReadError;

/// Why files were not compacted. They are there as before, and it can be tried again.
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
    #[error("the data files were deleted or replaced meanwhile")]
    Overtaken,
    #[error("the compacted data file has {found} samples, those that it was made of have {expected}")]
    Samples { found: u64, expected: u64 },
}
