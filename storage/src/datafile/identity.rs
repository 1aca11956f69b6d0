//! By what a data file is known, and checked against the list that names it.

use crate::disk_cache::{FileId, Piece};

/// What the manifest says that a file is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileIdentity {
    pub key: String,
    pub index_key: String,
    pub bytes: u64,
    pub crc: u32,
    pub rows: u64,
}

impl FileIdentity {
    pub(crate) fn index_piece(&self) -> Piece {
        Piece { file: FileId::new(&self.key, self.crc), offset: None }
    }
}
