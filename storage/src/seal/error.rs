//! Sealing errors.

use pharos_model::TenantId;

use crate::datafile::WriteError;
use crate::manifest::CommitError;
use crate::object::ObjectError;
use crate::read::ReadError;

/// The reason why sealing stopped. A retry resumes at the same step.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    #[error("cannot read the samples for a data file")]
    Read(#[from] ReadError),
    #[error("cannot write the data file")]
    Write(#[from] WriteError),
    #[error("cannot write the data file")]
    Sink(#[from] std::io::Error),
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    Log(#[from] HeadLogError),
    #[error("the manifest changed while {key} was written, and does not list it")]
    NotListed { key: String },
    #[error("samples of tenant `{tenant}` in memory are spread over more than {max} data files")]
    TooManyBlocks { tenant: TenantId, max: usize },
}

/// A command was not committed to the partition's Raft log, or its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("partition log: {0}")]
pub struct HeadLogError(pub String);
