//! Opens a data file by its index, and makes the index anew when it is missing or damaged.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;

use super::super::identity::FileIdentity;
use super::super::index::{Index, SharedTables};
use super::super::rebuild::rebuild_index;
use super::super::schema::SampleColumn;
use crate::disk_cache::{DiskCache, FileId};
use crate::object::{Bucket, ObjectError};
use crate::read::{ReadError, run_blocking};

/// An open data file: its index is in memory, its pages are fetched as they are wanted.
#[derive(Debug)]
pub(crate) struct DataFile {
    pub(super) key: String,
    pub(super) index: Index,
    /// First row of each page of each sample column.
    pub(super) page_firsts: [Vec<u32>; SampleColumn::ALL.len()],
    /// Where its pages may be, and by which name.
    pub(super) disk: Option<(Arc<DiskCache>, FileId)>,
}

/// Whether the index came from its object or had to be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexOrigin {
    Object,
    Rebuilt,
}

impl DataFile {
    /// Opens a file. The index must be of exactly this file; else it is rebuilt, which reads the file once.
    pub(crate) async fn open(
        bucket: &Bucket,
        disk: Option<&Arc<DiskCache>>,
        identity: &FileIdentity,
    ) -> Result<(Self, IndexOrigin), ReadError> {
        let piece = identity.index_piece();
        let file = |index| Self { disk: disk.map(|disk| (Arc::clone(disk), piece.file)), ..Self::new(identity, index) };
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
        Self { key: identity.key.clone(), index, page_firsts, disk: None }
    }

    /// Bytes held in memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.index.memory_bytes() + self.page_firsts.iter().map(|firsts| firsts.len() * 4).sum::<usize>()
    }

    /// Has `common` hold the tables of the index. Returns the bytes of the file itself, and those that its tables
    /// take more than before.
    pub(crate) fn share_tables(&mut self, common: &mut SharedTables) -> (usize, usize) {
        let own = self.index.own_bytes() + self.page_firsts.iter().map(|firsts| firsts.len() * 4).sum::<usize>();
        (own, common.acquire(&mut self.index))
    }
}

/// The index of this file, or why the bytes are not that.
async fn open_index(bytes: Bytes, identity: &FileIdentity) -> Result<Result<Index, String>, ReadError> {
    Ok(match run_blocking(move || Ok(Index::open(&bytes))).await? {
        Ok(index) if index.check_identity(identity) => Ok(index),
        Ok(_) => Err("it belongs to another data file".to_owned()),
        Err(error) => Err(error.to_string()),
    })
}

impl Index {
    /// Whether it is the index of this file.
    pub(crate) fn check_identity(&self, identity: &FileIdentity) -> bool {
        self.file.bytes == identity.bytes && self.file.crc == identity.crc && self.len() as u64 == identity.rows
    }
}
