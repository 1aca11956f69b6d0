//! Measures the ended series of a partition's heads, and offers them for a release. The node decides when.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use pharos_model::{BlockSpan, TenantId, TimestampMs};

use super::Partition;
use super::late_heads::LateHeads;
use super::memory::LOCK_WAIT_MAX;
use super::state::State;
use crate::head::{EndedCounts, Head, HeadSelection};
use crate::record::{self, RecordTime};

/// Maximum number of series in one release, so that its command fits into a Raft log entry.
const CHOSEN_SERIES_MAX: usize = 100_000;
/// A record that was proposed longer ago is being replayed, or reaches a replica that is catching up.
const RECORD_AGE_MAX_MS: i64 = 30_000;
/// The value of the partition's clock until it is set.
pub(super) const NO_TIME: u32 = u32::MAX;

/// The charge for the series of a partition that have ended or may be ending.
#[derive(Clone, Copy, Debug, Default)]
pub struct EndingBytes {
    /// The series that have a staleness marker or are silent.
    pub ended: u64,
    /// The series that have missed a sample, but are not silent yet.
    pub overdue: u64,
    /// The overdue series, and those whose next sample is still awaited.
    pub awaited: u64,
}

impl Partition {
    /// Sets the monotonic and the wall-clock time, by which series are found to be silent. No result of a command
    /// depends on them.
    pub fn set_clock(&self, now: Duration, now_ms: TimestampMs) {
        self.clock_ms.store(now_ms, Ordering::Relaxed);
        self.clock_s.store(u32::from(now.as_secs() as u16), Ordering::Relaxed);
    }

    pub(super) fn now_s(&self) -> Option<u16> {
        u16::try_from(self.clock_s.load(Ordering::Relaxed)).ok()
    }

    /// Returns the time at which the samples of a record arrive, or `None` if that was long ago.
    pub(super) fn arrival_s(&self, time: RecordTime) -> Option<u16> {
        let age_ms = self.clock_ms.load(Ordering::Relaxed).saturating_sub(time.future_from_ms);
        self.now_s().filter(|_| age_ms <= RECORD_AGE_MAX_MS)
    }

    /// Looks for silent series at once if a head of the tenant has just been restored or replayed.
    pub(super) fn sweep_if_restored(&self, tenant: &TenantId) {
        let Some(now_s) = self.now_s() else { return };
        if !self.state.read().heads_of(tenant).any(|head| head.lacks_sweep(now_s)) {
            return;
        }

        let mut state = self.state.write();
        for number in state.head_numbers(tenant) {
            state.head_at(number).0.sweep(now_s, self.clock_ms.load(Ordering::Relaxed), u16::MAX);
        }
    }

    /// Looks for silent series, unless the partition is busy. It visits every series. Regular series that have had no
    /// sample for `awaited_for` are counted as awaited, as overdue ones always are.
    pub fn sweep(&self, awaited_for: Option<Duration>) {
        let awaited_s = awaited_for.and_then(|time| u16::try_from(time.as_secs()).ok()).unwrap_or(u16::MAX);
        let Some(mut state) = self.state.try_write_for(LOCK_WAIT_MAX) else { return };
        let Some(now_s) = self.now_s() else { return };
        let now_ms = self.clock_ms.load(Ordering::Relaxed);
        let State { heads, by_tenant, late, .. } = &mut *state;
        let of_late = late.values().flat_map(LateHeads::in_use).map(|late| late.number);
        by_tenant
            .values()
            .copied()
            .chain(of_late)
            .for_each(|number| heads[number as usize].sweep(now_s, now_ms, awaited_s));
    }

    /// Estimates the charge for the ended, the overdue and the awaited series. Returns `None` if the partition is busy.
    pub fn ending_bytes(&self) -> Option<EndingBytes> {
        let state = self.state.try_read_for(LOCK_WAIT_MAX)?;
        let mut bytes = EndingBytes::default();
        for head in state.tenant_heads() {
            let counts = head.ended_counts();
            let series_bytes = head.charged_bytes() / counts.series.max(1);
            bytes.ended += counts.ended() * series_bytes;
            bytes.overdue += counts.overdue * series_bytes;
            bytes.awaited += counts.awaited * series_bytes;
        }
        Some(bytes)
    }

    /// Returns the tenants whose heads have ended series.
    pub fn ended_series(&self) -> Vec<(TenantId, EndedCounts)> {
        let state = self.state.read();
        let heads = state.tenant_heads().filter(|head| head.ended_counts().ended() > 0);
        heads.map(|head| (head.tenant().clone(), head.ended_counts())).collect()
    }

    /// Returns the next generation, and the command that chooses the tenant's ended series under it.
    pub(crate) fn next_choice(&self, tenant: &TenantId) -> Option<(u64, Bytes)> {
        let state = self.state.read();
        let head = state.head(tenant)?;
        let generation = head.release_generation() + 1;
        let mut series = head.ended_series().take(CHOSEN_SERIES_MAX).collect::<Vec<_>>();
        drop(state);
        series.sort_unstable();
        (!series.is_empty()).then(|| (generation, record::choose_ended(tenant, generation, &series)))
    }

    /// Returns the number of times that series of the tenant were chosen for a release.
    pub(crate) fn release_generation(&self, tenant: &TenantId) -> u64 {
        self.state.read().head(tenant).map_or(0, Head::release_generation)
    }

    /// Selects from the chosen series what [`Self::select_block`] selects from the whole head.
    pub(crate) fn select_chosen_block(&self, tenant: &TenantId, span: BlockSpan) -> HeadSelection {
        self.copy_block(tenant, span, |state| state.head(tenant), Head::chosen_slots)
    }
}
