//! Errors in reading a block, with their file and offset.

use std::io;
use std::path::{Path, PathBuf};

use pharos_model::LabelsError;
use pharos_model::text::NotText;

/// The error for a block file that is unreadable or corrupt.
#[derive(Debug, thiserror::Error)]
#[error("{}{}", file.display(), offset.map(|offset| format!(", at byte {offset}")).unwrap_or_default())]
pub struct BlockError {
    pub file: PathBuf,
    /// `None` if the error concerns the file as a whole.
    pub offset: Option<u64>,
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
    /// The flaw of one series. `labels` is only for display, because they may be what is wrong.
    #[error("series {labels}")]
    Series { labels: String, source: Box<Reason> },
    #[error(transparent)]
    NotText(#[from] NotText),
    #[error("JSON")]
    Json(#[from] serde_json::Error),
}

impl Reason {
    pub(crate) fn at(self, file: &Path, offset: u64) -> BlockError {
        BlockError { file: file.to_owned(), offset: Some(offset), reason: self }
    }

    pub(crate) fn in_file(self, file: &Path) -> BlockError {
        BlockError { file: file.to_owned(), offset: None, reason: self }
    }
}
