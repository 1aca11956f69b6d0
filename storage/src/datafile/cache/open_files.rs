//! Decides which open data files stay in memory.
//!
//! The least recently used file is evicted first. A read of a long history can open more files than fit, and would then
//! evict everything, including what it needs first when it is repeated. A full cache therefore admits a file only when it
//! is opened again, and only if some cached file has been unused since the previous time.

use std::sync::Arc;

use crate::datafile::identity::FileIdentity;
use crate::datafile::index::SharedTables;
use crate::datafile::reader::DataFile;
use crate::disk_cache::FileId;
use crate::lru::Lru;

/// The number of refused files that are remembered. One that is forgotten counts as never opened.
const REFUSED_FILES_MAX: u64 = 4_096;

/// Open files within a memory limit. Tables that are identical across indexes are stored once.
#[derive(Debug)]
pub(super) struct OpenFiles {
    bytes_max: usize,
    /// Each file counts without the tables that it may share with other files.
    files: Lru<Arc<str>, Arc<DataFile>>,
    tables: SharedTables,
    /// The memory of `tables`, in bytes.
    table_bytes: usize,
    /// When each file was last refused, in the logical time of `files`.
    refused: Lru<FileId, u64>,
}

impl OpenFiles {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            files: Lru::default(),
            tables: SharedTables::default(),
            table_bytes: 0,
            refused: Lru::default(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.files.bytes() as usize + self.table_bytes
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.files.keys()
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.files.contains(key)
    }

    pub(super) fn get(&mut self, key: &str) -> Option<Arc<DataFile>> {
        self.files.get(key).cloned()
    }

    /// Keeps a file that has just been loaded if it is admitted, and returns it in any case.
    pub(super) fn offer(&mut self, identity: &FileIdentity, mut file: DataFile) -> Arc<DataFile> {
        let key = identity.key.as_str();
        self.remove(key);
        if file.memory_bytes() + key.len() > self.bytes_max {
            return Arc::new(file);
        }
        let (own_bytes, new_table_bytes) = file.share_tables(&mut self.tables);
        let own_bytes = own_bytes + key.len();
        self.table_bytes += new_table_bytes;
        if self.bytes() + own_bytes > self.bytes_max && !self.may_evict_for(identity.index_piece().file) {
            self.table_bytes -= self.tables.release(file.index());
            return Arc::new(file);
        }
        self.make_room(own_bytes);
        let file = Arc::new(file);
        self.files.insert(key.into(), Arc::clone(&file), own_bytes as u64);
        file
    }

    pub(super) fn resize(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.make_room(0);
    }

    fn make_room(&mut self, bytes: usize) {
        while let Some((_, oldest)) =
            self.files.evict_above(self.bytes_max.saturating_sub(bytes + self.table_bytes) as u64)
        {
            self.table_bytes -= self.tables.release(oldest.index());
        }
    }

    /// Returns whether a file is needed more often than the one that it would evict. Otherwise records its refusal.
    fn may_evict_for(&mut self, file: FileId) -> bool {
        if self.refused.remove(&file).is_some_and(|refused_at| !self.files.are_all_used_since(refused_at)) {
            return true;
        }
        self.refused.insert(file, self.files.now(), 1);
        self.refused.evict_above(REFUSED_FILES_MAX);
        false
    }

    pub(super) fn remove(&mut self, key: &str) {
        if let Some(file) = self.files.remove(key) {
            self.table_bytes -= self.tables.release(file.index());
        }
    }
}
