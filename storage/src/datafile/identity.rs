//! The identity of a data file, used to verify the file against the manifest.

use crate::disk_cache::{FileId, Piece};

/// The properties that a file has according to the manifest.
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
