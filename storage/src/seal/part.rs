//! The parts of a head that are written to data files.

use pharos_model::BlockSpan;

use crate::keys::ENDED_HEAD;

/// The part of a tenant's heads that is written to data files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushed {
    /// The oldest block of the head.
    Block(BlockSpan),
    /// The late head of this generation.
    Late(u64),
    /// The series that are chosen for the release of this generation.
    Ended(u64),
}

impl Flushed {
    /// Returns the name that tells the parts apart in the keys of their files.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Block(_) => "head".to_owned(),
            Self::Late(generation) => generation.to_string(),
            Self::Ended(generation) => format!("{ENDED_HEAD}{generation}"),
        }
    }
}
