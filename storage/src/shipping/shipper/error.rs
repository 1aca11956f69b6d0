//! Shipping errors.

use crate::manifest::CommitError;
use crate::object::ObjectError;
use crate::read::ReadError;
use crate::shipping::replay::ReplayError;
use crate::shipping::stored::ForeignObject;

/// The reason why an attempt to ship failed. The shipper retries.
#[derive(Debug, thiserror::Error)]
pub enum ShipError {
    #[error(transparent)]
    Object(#[from] ObjectError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("cannot publish a manifest")]
    Manifest(#[from] CommitError),
    #[error("cannot confirm that this node leads the partition: {0}")]
    Leadership(String),
    #[error("cannot commit the name of the next object: {0}")]
    Ledger(String),
    #[error(transparent)]
    Foreign(#[from] ForeignObject),
    #[error("cannot compare the heads with the shipped WAL of an earlier release")]
    Adoption(#[source] Box<ReplayError>),
    #[error("the head is damaged: {0}")]
    Damaged(String),
    #[error(
        "a restore of the partition has not finished: repeat it, or delete {key} to give up the samples that it lacks"
    )]
    Protected { key: String },
}
