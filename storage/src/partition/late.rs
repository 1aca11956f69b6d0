//! Stores late samples in a tenant's late heads, and offers those heads for flushing.
//!
//! A late head is an ordinary [`Head`] without a seal floor, so it shares the code for chunks, deletions, reads and
//! checkpoints. See `docs/adr/0028-late-samples.md`.

use pharos_append::{RejectReason, SamplePosition};
use pharos_model::{BlockSpan, TenantId, TimestampMs};

use super::Partition;
use super::late_heads::{LateHead, LateHeads, LateSize};
use super::state::State;
use crate::head::{AppendCounts, Head, HeadSelection, LateSamples};
use crate::record::{AppendLimits, AppendRecord, AppendResponse, RejectedSample};

impl State {
    /// Stores the samples from `from_ms` on that the head has rejected as too old, and corrects its response.
    #[cold]
    pub(super) fn append_late(
        &mut self,
        record: &AppendRecord,
        from_ms: TimestampMs,
        now_s: Option<u16>,
        response: &mut AppendResponse,
        counts: &mut AppendCounts,
    ) {
        let (head, shared) = self.head_for_append(&record.tenant);
        let LateSamples { record: late, positions } = head.take_late(record, from_ms, &shared, response, counts);
        let watermark_ms = head.watermark_ms();
        if positions.is_empty() {
            return;
        }
        let mut heads = self.late_heads_for_append(&record.tenant);
        // Nothing flushes a partition while it is being restored, so a replay must not wait for a flush.
        if record.limits != AppendLimits::NONE && self.late_size(&record.tenant, heads.in_use()).is_full() {
            response.deferred = positions.len() as u32;
            return;
        }
        let (head, mut shared) = self.head_at(heads.open.number);
        head.set_watermark(watermark_ms);
        head.set_clock(now_s);
        let (of_late, stored) = head.append(&late, &mut shared, 0, |_, _| {});
        if heads.open.samples == 0 {
            heads.open.opened_ms = record.time.future_from_ms;
        }
        heads.open.samples += stored.samples;
        self.late.insert(record.tenant.clone(), heads);

        counts.samples += stored.samples;
        counts.out_of_order_samples += stored.samples;
        counts.late_samples += stored.samples;
        counts.damaged_chunks += stored.damaged_chunks;
        response.duplicates = response.duplicates.saturating_add(of_late.duplicates);
        for RejectedSample { position, reason } in of_late.rejected {
            let (SamplePosition::Known(at) | SamplePosition::Fresh(at)) = position;
            match reason {
                // The index of the late head has no room, which a flush changes.
                RejectReason::SeriesLimit => response.deferred += 1,
                reason => response.rejected.push(RejectedSample { position: positions[at], reason }),
            }
        }
        response.rejected.sort_by_key(|rejected| rejected.position);
    }

    /// Returns the bookkeeping of a tenant's late heads, which are created on first use.
    fn late_heads_for_append(&mut self, tenant: &TenantId) -> LateHeads {
        if !self.late.contains_key(tenant) {
            self.late.insert(tenant.clone(), LateHeads::new(self.heads.len() as u32));
            self.push_head(tenant);
            self.push_head(tenant);
        }
        self.late[tenant]
    }

    fn late_size(&self, tenant: &TenantId, heads: impl Iterator<Item = LateHead>) -> LateSize {
        let head_bytes = self.head(tenant).map_or(0, Head::charged_bytes);
        heads.fold(LateSize { samples: 0, charged_bytes: 0, head_bytes }, |size, late| LateSize {
            samples: size.samples + late.samples,
            charged_bytes: size.charged_bytes + self.heads[late.number as usize].charged_bytes(),
            head_bytes,
        })
    }

    /// Empties the frozen head if it has this generation.
    pub(super) fn drop_late(&mut self, tenant: &TenantId, generation: u64) {
        if let Some(heads) = self.late.get_mut(tenant).filter(|heads| heads.is_frozen(generation)) {
            heads.frozen.samples = 0;
            let number = heads.frozen.number;
            self.clear_head(number);
        }
    }

    /// Returns the tenant's late heads that have samples, the newest first.
    pub(super) fn late_heads_of(&self, tenant: &TenantId) -> Vec<&Head> {
        let in_use = self.late.get(tenant).into_iter().flat_map(LateHeads::in_use);
        let mut heads: Vec<&Head> = in_use.map(|late| &self.heads[late.number as usize]).collect();
        heads.reverse();
        heads
    }

    fn late_head(&self, tenant: &TenantId, generation: u64) -> Option<&Head> {
        let late = self.late.get(tenant)?.in_use().find(|late| late.generation == generation)?;
        Some(&self.heads[late.number as usize])
    }
}

impl Partition {
    /// Returns the tenant and the generation of each late head that should be flushed now, because it is frozen, large,
    /// or at least `age_ms` old. A head from the future counts as old, because a clock was wrong.
    pub fn due_late_heads(&self, now_ms: TimestampMs, age_ms: u64) -> Vec<(TenantId, u64)> {
        let state = self.state.read();
        let due = state.late.iter().filter_map(|(tenant, heads)| {
            let oldest = heads.in_use().next()?;
            let is_due = heads.is_frozen(oldest.generation)
                || now_ms.abs_diff(oldest.opened_ms) >= age_ms
                || state.late_size(tenant, heads.in_use()).needs_flush();
            is_due.then(|| (tenant.clone(), oldest.generation))
        });
        due.collect()
    }

    /// Returns the time at which the oldest late sample that is not flushed arrived.
    pub(crate) fn late_since_ms(&self) -> Option<TimestampMs> {
        self.state.read().late.values().flat_map(LateHeads::in_use).map(|late| late.opened_ms).min()
    }

    /// Returns the generations of the tenant's late heads that are in use, oldest first.
    pub(crate) fn late_generations(&self, tenant: &TenantId) -> Vec<u64> {
        self.state.read().late.get(tenant).into_iter().flat_map(LateHeads::in_use).map(|late| late.generation).collect()
    }

    /// Returns whether data files may have late samples that this tenant's late heads once had.
    pub(crate) fn has_flushed_late(&self, tenant: &TenantId) -> bool {
        self.state.read().late.get(tenant).is_some_and(|heads| heads.open.generation > 0)
    }

    pub(crate) fn is_late_head_frozen(&self, tenant: &TenantId, generation: u64) -> bool {
        self.state.read().late.get(tenant).is_some_and(|heads| heads.is_frozen(generation))
    }

    /// Returns the blocks in which a late head may have samples, oldest first. A head that was dropped has none.
    pub(crate) fn late_blocks(&self, tenant: &TenantId, generation: u64, block_ms: i64) -> Vec<BlockSpan> {
        let state = self.state.read();
        state.late_head(tenant, generation).map_or_else(Vec::new, |head| head.occupied_blocks(block_ms).collect())
    }

    /// Selects from a late head what [`Self::select_block`] selects from the head.
    pub(crate) fn select_late_block(&self, tenant: &TenantId, generation: u64, span: BlockSpan) -> HeadSelection {
        self.copy_block(tenant, span, |state| state.late_head(tenant, generation), |head| head.index().live_slots())
    }
}
