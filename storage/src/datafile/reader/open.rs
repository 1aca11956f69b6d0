//! Opens a data file through its index, and rebuilds the index if it is missing or corrupt.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;

use super::super::identity::FileIdentity;
use super::super::index::{Index, SharedTables};
use super::super::page_cache::Derived;
use super::super::rebuild::rebuild_index;
use super::super::schema::SampleColumn;
use crate::disk_cache::{DiskCache, FileId, Piece};
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// An open data file. Its index is in memory, and its pages are fetched on demand.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(super) key: String,
    pub(super) index: Index,
    /// First row of each page of each sample column.
    pub(super) page_firsts: [Vec<u32>; SampleColumn::ALL.len()],
    /// The id of the file in the caches.
    pub(super) id: FileId,
    /// The disk cache that may hold pages of this file.
    pub(super) disk: Option<Arc<DiskCache>>,
}

/// Whether the index was read from its object or had to be rebuilt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexOrigin {
    Object,
    Rebuilt,
}

impl DataFile {
    /// Opens a file. If the index is missing, corrupt or belongs to another file, it is rebuilt by reading the whole
    /// data file.
    pub(crate) async fn open(
        bucket: &Bucket,
        disk: Option<&Arc<DiskCache>>,
        identity: &FileIdentity,
    ) -> Result<(Self, IndexOrigin), ReadError> {
        let piece = identity.index_piece();
        let file = |index| Self { disk: disk.cloned(), ..Self::new(identity, index) };

        if let Some(disk) = disk
            && let Some(bytes) = disk.get(&[piece]).await.pop().flatten()
        {
            match open_index(bytes, identity).await? {
                Ok(index) => return Ok((file(index), IndexOrigin::Object)),
                Err(_) => disk.remove(piece),
            }
        }

        let reason = match bucket.get(&identity.index_key).await {
            Ok(bytes) => match open_index(bytes.clone(), identity).await? {
                Ok(index) => {
                    disk.inspect(|disk| disk.offer(vec![(piece, bytes)]));
                    return Ok((file(index), IndexOrigin::Object));
                }
                Err(reason) => reason,
            },
            Err(ObjectError::NotFound { .. }) => "it does not exist".to_owned(),
            Err(error) => return Err(error.into()),
        };

        warn!(index = %identity.index_key, reason, "rebuilding index from its data file");
        Ok((file(rebuild_index(bucket, identity).await?), IndexOrigin::Rebuilt))
    }

    fn new(identity: &FileIdentity, index: Index) -> Self {
        let page_firsts = SampleColumn::ALL.map(|column| {
            let mut first = 0;
            let firsts = index.pages(column).iter().map(|page| {
                let this = first;
                first += page.rows;
                this
            });
            firsts.collect()
        });
        Self { key: identity.key.clone(), index, page_firsts, id: identity.index_piece().file, disk: None }
    }

    /// Returns the cache key of something that was computed from this file with the given parameters.
    pub(crate) fn derived_piece(&self, kind: Derived, parameters: &[i64]) -> Piece {
        Piece { file: self.id.derive(parameters), offset: Some(kind as u64) }
    }

    /// Returns the memory usage in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + self.page_firsts.iter().map(|firsts| firsts.len() * 4).sum::<usize>()
    }

    /// Interns the tables of the index in `common`. Returns the memory of the file without its tables, and the bytes
    /// added to `common`.
    pub(crate) fn share_tables(&mut self, common: &mut SharedTables) -> (usize, usize) {
        let own = self.index.own_bytes() + self.page_firsts.iter().map(|firsts| firsts.len() * 4).sum::<usize>();
        (own, common.acquire(&mut self.index))
    }
}

/// Decodes the index of this file. The inner error explains why the bytes are not that index.
async fn open_index(bytes: Bytes, identity: &FileIdentity) -> Result<Result<Index, String>, ReadError> {
    Ok(match run_blocking(move || Ok(Index::open(&bytes))).await? {
        Ok(index) if index.check_identity(identity) => Ok(index),
        Ok(_) => Err("it belongs to another data file".to_owned()),
        Err(error) => Err(error.to_string()),
    })
}

impl Index {
    /// Returns whether this index belongs to the given file.
    pub(crate) fn check_identity(&self, identity: &FileIdentity) -> bool {
        self.file.bytes == identity.bytes && self.file.crc == identity.crc && self.len() as u64 == identity.rows
    }
}
