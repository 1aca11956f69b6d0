//! The state that commands modify: the heads, their series references and their chunk segments.

use std::collections::{BTreeMap, HashMap};
use std::io;

use pharos_fs::FileSystem;
use pharos_model::binary::Reader;
use pharos_model::{LabelSet, TenantId, TimestampMs};

use super::late_heads::LateHeads;
use crate::chunk::files::ChunkFiles;
use crate::head::refs::SeriesRefTable;
use crate::head::{Head, HeadOptions, Shared};
use crate::record::{DeleteCommand, ReplaceCommand};

/// Chunks are buffered in memory until they reach this many bytes.
const FLUSH_BYTES: usize = 64 << 10;
/// A head is rebuilt after a deletion or a release that removes at least one series in this many.
const REBUILD_ONE_IN: usize = 8;

#[derive(Debug)]
pub(super) struct State {
    /// All heads, including late heads, indexed by their numbers.
    pub(super) heads: Vec<Head>,
    pub(super) by_tenant: HashMap<TenantId, u32>,
    /// The late heads of the tenants that have ever had a late sample.
    pub(super) late: BTreeMap<TenantId, LateHeads>,
    pub(super) refs: SeriesRefTable,
    pub(super) files: ChunkFiles,
    options: HeadOptions,
    /// The number of buffered bytes that triggers the next write. It rises while writes fail, so that not every command
    /// retries.
    flush_at: usize,
}

impl State {
    pub(super) fn new(files: ChunkFiles, options: HeadOptions) -> Self {
        Self::restore(Vec::new(), BTreeMap::new(), SeriesRefTable::default(), files, options)
    }

    pub(super) fn restore(
        heads: Vec<Head>,
        late: BTreeMap<TenantId, LateHeads>,
        refs: SeriesRefTable,
        files: ChunkFiles,
        options: HeadOptions,
    ) -> Self {
        // A tenant's head is created before its late heads, so it is inserted last here.
        let by_tenant = heads.iter().rev().map(|head| (head.tenant().clone(), head.head_number())).collect();
        Self { heads, by_tenant, late, refs, files, options, flush_at: FLUSH_BYTES }
    }

    /// Returns the head of each tenant, without the late heads.
    pub(super) fn tenant_heads(&self) -> impl Iterator<Item = &Head> {
        self.heads.iter().filter(|head| self.by_tenant.get(head.tenant()) == Some(&head.head_number()))
    }

    /// Returns the numbers of the tenant's head and of its late heads that are in use, oldest first.
    pub(super) fn head_numbers(&self, tenant: &TenantId) -> impl Iterator<Item = u32> + use<> {
        let late = self.late.get(tenant).map(LateHeads::in_use).into_iter().flatten();
        self.by_tenant.get(tenant).copied().into_iter().chain(late.map(|late| late.number))
    }

    /// Returns the heads that [`Self::head_numbers`] lists.
    pub(super) fn heads_of(&self, tenant: &TenantId) -> impl Iterator<Item = &Head> {
        self.head_numbers(tenant).map(|number| &self.heads[number as usize])
    }

    pub(super) fn head_at(&mut self, head_number: u32) -> (&mut Head, Shared<'_>) {
        (&mut self.heads[head_number as usize], Shared { refs: &mut self.refs, files: &mut self.files })
    }

    pub(super) fn push_head(&mut self, tenant: &TenantId) {
        self.heads.push(Head::new(tenant.clone(), self.heads.len() as u32, self.options));
    }

    /// Replaces a head with an empty one, and removes the segments that only it needed.
    pub(super) fn clear_head(&mut self, head_number: u32) {
        let options = self.options;
        let (head, mut shared) = self.head_at(head_number);
        head.release_series(&mut shared);
        let earlier = std::mem::replace(head, Head::new(head.tenant().clone(), head_number, options));
        head.succeed(&earlier);
        self.files.forget_head(head_number);
        self.remove_covered_segments();
    }

    fn remove_covered_segments(&mut self) {
        let heads = &self.heads;
        self.files.remove_covered(|head_number| heads[head_number as usize].dropped_until_ms());
    }

    pub(super) fn head(&self, tenant: &TenantId) -> Option<&Head> {
        self.by_tenant.get(tenant).map(|&head_number| &self.heads[head_number as usize])
    }

    /// Returns the tenant's head and the shared state, or `None` if nothing was ever appended for the tenant.
    pub(super) fn head_mut(&mut self, tenant: &TenantId) -> Option<(&mut Head, Shared<'_>)> {
        let head_number = *self.by_tenant.get(tenant)?;
        Some(self.head_at(head_number))
    }

    /// Returns the head like [`Self::head_mut`], creating it on first use.
    pub(super) fn head_for_append(&mut self, tenant: &TenantId) -> (&mut Head, Shared<'_>) {
        if !self.by_tenant.contains_key(tenant) {
            self.by_tenant.insert(tenant.clone(), self.heads.len() as u32);
            self.push_head(tenant);
        }
        self.head_mut(tenant).expect("the head was just made")
    }

    /// Returns the charge for all heads. Late heads have bounds of their own, and are not charged.
    pub(super) fn charged_bytes(&self) -> u64 {
        self.tenant_heads().map(Head::charged_bytes).sum()
    }

    /// Removes the most recently created head if it has no series. Only the command that created it may call this.
    pub(super) fn discard_new_head_if_empty(&mut self) {
        if let Some(head) = self.heads.pop_if(|head| head.index().len() == 0) {
            self.by_tenant.remove(head.tenant());
        }
    }

    /// Applies a deletion. Returns the number of affected series in the tenant's head, and how many of them were
    /// removed.
    pub(super) fn delete(&mut self, command: &DeleteCommand) -> (u64, u64) {
        let mut numbers = self.head_numbers(&command.tenant);
        let counts = numbers.next().map_or((0, 0), |number| self.delete_from(number, command));
        for late in numbers {
            self.delete_from(late, command);
        }
        counts
    }

    fn delete_from(&mut self, head_number: u32, command: &DeleteCommand) -> (u64, u64) {
        let (head, mut shared) = self.head_at(head_number);
        let before = head.index().len();
        let touched = head.delete(command, &mut shared);
        (touched, self.reclaim(head_number, before))
    }

    /// Applies a replacement to the tenant's head and late heads.
    pub(super) fn replace(&mut self, command: &ReplaceCommand) {
        for number in self.head_numbers(&command.tenant) {
            let (head, shared) = self.head_at(number);
            head.replace(command, shared.files);
        }
    }

    /// Releases the chosen series of a tenant, and returns their number. See [`Head::release`].
    pub(super) fn release(
        &mut self,
        tenant: &TenantId,
        generation: u64,
        on_released: impl FnMut(&LabelSet, u64),
    ) -> u64 {
        let Some((head, mut shared)) = self.head_mut(tenant) else { return 0 };
        let head_number = head.head_number();
        let before = head.index().len();
        head.release(generation, &mut shared, on_released);
        self.reclaim(head_number, before)
    }

    /// Rebuilds a head that had `before` series if that frees much. Returns the number of series that it has lost.
    fn reclaim(&mut self, head_number: u32, before: usize) -> u64 {
        let head = &self.heads[head_number as usize];
        let removed = before - head.index().len();
        if removed > 0 && (removed * REBUILD_ONE_IN >= before || head.needs_rebuild()) {
            self.rebuild(head_number);
        }
        removed as u64
    }

    /// Drops the samples of a tenant that data files cover. Returns the number of removed series and chunks.
    pub(super) fn drop_covered(&mut self, tenant: &TenantId, until_ms: TimestampMs) -> (u64, u64) {
        let Some((head, mut shared)) = self.head_mut(tenant) else { return (0, 0) };
        let head_number = head.head_number();
        let series = head.drop_sealed(until_ms, &mut shared);
        let chunks_before = self.files.chunks();
        self.remove_covered_segments();
        self.relocate_idle_heads(until_ms);
        self.remove_covered_segments();
        let chunks = chunks_before.saturating_sub(self.files.chunks());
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
        let arrivals = old.arrivals();
        // Free the old head first, so that both are never in memory together.
        *old = Head::new(old.tenant().clone(), head_number, self.options);
        let mut head = Head::decode(&mut Reader::new(&bytes), head_number, self.options, &mut self.refs)
            .expect("a head reads back what it wrote");
        head.restore_arrivals(arrivals, &self.refs);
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
