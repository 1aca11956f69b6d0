//! The state that commands modify: the heads, their series references and their chunk segments.

use std::collections::HashMap;
use std::io;

use pharos_fs::FileSystem;
use pharos_model::binary::Reader;
use pharos_model::{TenantId, TimestampMs};

use crate::chunk::files::ChunkFiles;
use crate::head::refs::SeriesRefTable;
use crate::head::{Head, HeadOptions, Shared};
use crate::record::DeleteCommand;

/// Chunks are buffered in memory until they reach this many bytes.
const FLUSH_BYTES: usize = 64 << 10;
/// A head is rebuilt after a deletion that removes at least one series in this many.
const REBUILD_ONE_IN: usize = 8;

#[derive(Debug)]
pub(super) struct State {
    pub(super) heads: Vec<Head>,
    pub(super) by_tenant: HashMap<TenantId, u32>,
    pub(super) refs: SeriesRefTable,
    pub(super) files: ChunkFiles,
    options: HeadOptions,
    /// The number of buffered bytes that triggers the next write. It rises while writes fail, so that not every command
    /// retries.
    flush_at: usize,
}

impl State {
    pub(super) fn new(files: ChunkFiles, options: HeadOptions) -> Self {
        Self::restore(Vec::new(), SeriesRefTable::default(), files, options)
    }

    pub(super) fn restore(heads: Vec<Head>, refs: SeriesRefTable, files: ChunkFiles, options: HeadOptions) -> Self {
        let by_tenant = heads.iter().map(|head| (head.tenant().clone(), head.head_number())).collect();
        Self { heads, by_tenant, refs, files, options, flush_at: FLUSH_BYTES }
    }

    pub(super) fn head(&self, tenant: &TenantId) -> Option<&Head> {
        self.by_tenant.get(tenant).map(|&head_number| &self.heads[head_number as usize])
    }

    /// Returns the tenant's head and the shared state, or `None` if nothing was ever appended for the tenant.
    pub(super) fn head_mut(&mut self, tenant: &TenantId) -> Option<(&mut Head, Shared<'_>)> {
        let head_number = *self.by_tenant.get(tenant)?;
        Some((&mut self.heads[head_number as usize], Shared { refs: &mut self.refs, files: &mut self.files }))
    }

    /// Returns the head like [`Self::head_mut`], creating it on first use.
    pub(super) fn head_for_append(&mut self, tenant: &TenantId) -> (&mut Head, Shared<'_>) {
        if !self.by_tenant.contains_key(tenant) {
            let head_number = self.heads.len() as u32;
            self.heads.push(Head::new(tenant.clone(), head_number, self.options));
            self.by_tenant.insert(tenant.clone(), head_number);
        }
        self.head_mut(tenant).expect("the head was just made")
    }

    /// Returns the charge for all heads.
    pub(super) fn charged_bytes(&self) -> u64 {
        self.heads.iter().map(Head::charged_bytes).sum()
    }

    /// Removes the most recently created head if it has no series. Only the command that created it may call this.
    pub(super) fn discard_new_head_if_empty(&mut self) {
        if let Some(head) = self.heads.pop_if(|head| head.index().len() == 0) {
            self.by_tenant.remove(head.tenant());
        }
    }

    /// Applies a deletion. Returns the number of affected series, and how many of them were removed.
    pub(super) fn delete(&mut self, command: &DeleteCommand) -> (u64, u64) {
        let Some((head, mut shared)) = self.head_mut(&command.tenant) else { return (0, 0) };
        let (head_number, before) = (head.head_number(), head.index().len());
        let touched = head.delete(command, &mut shared);
        let removed = before - head.index().len();
        if removed > 0 && (removed * REBUILD_ONE_IN >= before || head.needs_rebuild()) {
            self.rebuild(head_number);
        }
        (touched, removed as u64)
    }

    /// Drops the samples of a tenant that data files cover. Returns the number of removed series and chunks.
    pub(super) fn drop_covered(&mut self, tenant: &TenantId, until_ms: TimestampMs) -> (u64, u64) {
        let Some((head, mut shared)) = self.head_mut(tenant) else { return (0, 0) };
        let head_number = head.head_number();
        let series = head.drop_sealed(until_ms, &mut shared);
        let chunks_before = self.files.chunks();
        let heads = &self.heads;
        self.files.remove_covered(|head_number| heads[head_number as usize].dropped_until_ms());
        let chunks = chunks_before - self.files.chunks();
        if self.heads[head_number as usize].needs_rebuild() {
            self.rebuild(head_number);
        }
        (series, chunks as u64)
    }

    /// Rebuilds a head by encoding and decoding it, which frees the leftovers of removed series.
    fn rebuild(&mut self, head_number: u32) {
        let mut bytes = Vec::new();
        let old = &mut self.heads[head_number as usize];
        old.encode(&mut bytes);
        // Free the old head first, so that both are never in memory together.
        *old = Head::new(old.tenant().clone(), head_number, self.options);
        let head = Head::decode(&mut Reader::new(&bytes), head_number, self.options, &mut self.refs)
            .expect("a head reads back what it wrote");
        self.heads[head_number as usize] = head;
    }

    pub(super) fn optimize(&mut self) {
        self.heads.iter_mut().for_each(Head::optimize);
    }

    /// Writes the buffered chunks if they have reached the threshold.
    pub(super) fn flush_if_due(&mut self, files: &dyn FileSystem) -> io::Result<()> {
        if self.files.tail_bytes() < self.flush_at {
            return Ok(());
        }
        self.flush(files)
    }

    pub(super) fn flush(&mut self, files: &dyn FileSystem) -> io::Result<()> {
        let result = self.files.flush(files);
        self.flush_at = self.files.tail_bytes() + FLUSH_BYTES;
        result
    }
}
