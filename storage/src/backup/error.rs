//! The errors of examining, copying and giving back a store.

use crate::manifest::CommitError;
use crate::object::{ClaimError, ObjectError};
use crate::read::ReadError;
use crate::restore::StateObjectError;
use crate::shipping::LoadError;

/// The reason why a store could not be examined or changed.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Claim(#[from] ClaimError),
    #[error(transparent)]
    Manifest(#[from] CommitError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    State(#[from] StateObjectError),
    #[error("{key} is corrupt, or a newer release wrote it: {reason}")]
    Unreadable { key: String, reason: String },
    #[error("{key} is missing or damaged, or objects before it are: `pharos backup verify` names what is lost")]
    Damaged { key: String },
    #[error(
        "the source is older than the copy, which has {key}: check the order of the arguments, or copy to an empty location"
    )]
    OlderSource { key: String },
}

impl BackupError {
    fn object_error(&self) -> Option<&ObjectError> {
        match self {
            Self::Object(error)
            | Self::Claim(ClaimError::Object(error))
            | Self::Manifest(CommitError::Object(error))
            | Self::Load(LoadError::Object(error))
            | Self::State(StateObjectError::Object(error)) => Some(error),
            _ => None,
        }
    }

    /// Returns whether a request to the store has failed, and may succeed later.
    pub fn is_temporary(&self) -> bool {
        let is_read = matches!(
            self,
            Self::Read(ReadError::ObjectStore(_)) | Self::Manifest(CommitError::Read(ReadError::ObjectStore(_)))
        );
        is_read || self.object_error().is_some()
    }

    /// Returns whether the cause may be that a running cluster replaced objects while they were being read.
    pub fn may_be_race(&self) -> bool {
        matches!(self, Self::Damaged { .. }) || matches!(self.object_error(), Some(ObjectError::NotFound { .. }))
    }
}
