//! Applies the commands of the Raft log to the heads. See `docs/adr/0001-apply-decides.md`.

use std::sync::atomic::Ordering;

use pharos_model::{LabelSet, TenantId, TimeRange, TimestampMs};

use super::state::State;
use super::{BehindWatermark, Partition};
use crate::head::Head;
use crate::record::{Command, encode_delete_response, encode_malformed_response, encode_reference_time, may_scan_head};

impl Partition {
    /// Applies one committed command (see [`crate::record`]) and returns the encoded response. This is deterministic
    /// and never fails: chunks that cannot be written stay in memory.
    pub fn apply(&self, command: &[u8]) -> Vec<u8> {
        self.apply_above(command, |_| TimestampMs::MIN).0
    }

    /// Applies a command like [`Self::apply`]. Also returns the added samples that are not newer than the tenant's
    /// `watermark`.
    pub fn apply_above(
        &self,
        command: &[u8],
        watermark: impl FnOnce(&TenantId) -> TimestampMs,
    ) -> (Vec<u8>, Option<BehindWatermark>) {
        let Some(decoded) = self.decode(command) else { return (encode_malformed_response(), None) };
        self.apply_locked(&mut self.state.write(), decoded, command, watermark)
    }

    pub(super) fn decode(&self, command: &[u8]) -> Option<Command> {
        let decoded = Command::decode(command).inspect_err(|error| {
            tracing::error!(
                dir = %self.dir.display(),
                %error,
                "Raft log entry skipped, this release cannot read it. Run the same release on all nodes"
            );
            self.metrics.counters().malformed_commands.inc();
        });
        decoded.ok()
    }

    pub(super) fn apply_locked(
        &self,
        state: &mut State,
        command: Command,
        encoded: &[u8],
        watermark: impl FnOnce(&TenantId) -> TimestampMs,
    ) -> (Vec<u8>, Option<BehindWatermark>) {
        if !matches!(command, Command::Append(_) | Command::ReadReferenceTime { .. }) {
            self.removals.fetch_add(1, Ordering::Relaxed);
        }
        if may_scan_head(encoded) {
            self.captures.complete(state);
        }

        let tenant = command.tenant().clone();
        let head_bytes = state.head(&tenant).map(Head::charged_bytes);
        let others_bytes = self.charged_bytes() - head_bytes.unwrap_or(0);
        let has_ceiling = matches!(&command, Command::Append(record) if record.ceiling_bytes.is_some());
        self.recorder.record(encoded);

        let mut watched = None;
        if let Command::Append(record) = &command {
            let until_ms = watermark(&record.tenant);
            if until_ms != TimestampMs::MIN {
                state.head_for_append(&record.tenant).0.set_watermark(until_ms);
                watched = Some(record.tenant.clone());
            }
        }
        let response = self.apply_decoded(command, state, others_bytes);
        let behind = watched.and_then(|tenant| {
            let numbers = state.head_numbers(&tenant);
            let exemplars: Vec<_> = numbers.flat_map(|number| state.head_at(number).0.take_noted_exemplars()).collect();
            let numbers = state.head_numbers(&tenant);
            let samples: Vec<_> = numbers.flat_map(|number| state.head_at(number).0.take_behind_watermark()).collect();
            (!samples.is_empty() || !exemplars.is_empty()).then_some(BehindWatermark { tenant, samples, exemplars })
        });

        if has_ceiling && head_bytes.is_none() {
            // Otherwise each refused tenant would still take memory.
            state.discard_new_head_if_empty();
        }
        self.charged_bytes.store(others_bytes + state.head(&tenant).map_or(0, Head::charged_bytes), Ordering::Relaxed);

        let flushed = state.flush_if_due(&*self.files);
        self.record_flush(state, &flushed);
        (response, behind)
    }

    /// Returns whether the commands can be applied immediately, without scanning a whole head or waiting for a reader.
    pub fn applies_at_once(&self, commands: &[impl AsRef<[u8]>]) -> bool {
        !commands.iter().any(|command| may_scan_head(command.as_ref())) && self.state.try_write().is_some()
    }

    /// `others_bytes` is the charge for the heads of the tenants that the command does not concern.
    fn apply_decoded(&self, command: Command, state: &mut State, others_bytes: u64) -> Vec<u8> {
        match command {
            Command::Append(record) => {
                let (head, mut shared) = state.head_for_append(&record.tenant);
                head.set_clock(self.arrival_s(record.time));
                let late_from_ms = head.late_from_ms(&record);
                let (mut response, mut counts) = head.append(&record, &mut shared, others_bytes, |series, bytes| {
                    self.growth.lock().add(&record.tenant, series, bytes);
                });

                if let Some(from_ms) = late_from_ms.filter(|_| !response.rejected.is_empty()) {
                    state.append_late(&record, from_ms, self.arrival_s(record.time), &mut response, &mut counts);
                }

                if counts.damaged_chunks > 0 {
                    self.may_differ.store(true, Ordering::Relaxed);
                }
                self.metrics.count_append(&response, &counts);
                if counts.samples > 0 {
                    self.change_log.note_samples(&record.tenant, record.touched());
                    if let Some(range) = counts.delta_totals {
                        self.change_log.note(&record.tenant, range);
                    }
                }
                response.encode()
            }
            Command::SealFloor { tenant, until_ms } => {
                if let Some((head, _)) = state.head_mut(&tenant) {
                    head.seal_floor(until_ms);
                }
                Vec::new()
            }
            Command::DropCovered { tenant, until_ms } => {
                let (series, chunks) = state.drop_covered(&tenant, until_ms);
                let counters = self.metrics.counters();
                counters.series_removed.inc_by(series);
                counters.chunks_removed.inc_by(chunks);
                counters.truncations.inc();
                Vec::new()
            }
            Command::DeleteSeries(command) => {
                self.change_log.note(&command.tenant, command.range);
                let (touched, removed) = state.delete(&command);
                self.metrics.counters().series_removed.inc_by(removed);
                encode_delete_response(touched)
            }
            Command::ReplaceSamples(command) => {
                self.change_log.note_samples(&command.tenant, command.timestamps());
                state.replace(&command);
                Vec::new()
            }
            Command::FreezeLate { tenant, generation } => {
                if let Some(heads) = state.late.get_mut(&tenant) {
                    heads.freeze(generation);
                }
                Vec::new()
            }
            Command::DropLate { tenant, generation } => {
                state.drop_late(&tenant, generation);
                Vec::new()
            }
            Command::ChooseEnded { tenant, generation, series } => {
                if let Some((head, shared)) = state.head_mut(&tenant) {
                    head.choose(generation, &series, &shared);
                }
                Vec::new()
            }
            Command::ReleaseEnded { tenant, generation } => {
                let on_released = |series: &LabelSet, bytes| self.released.lock().add(&tenant, series, bytes);
                let series = state.release(&tenant, generation, on_released);
                self.metrics.counters().series_removed.inc_by(series);
                self.metrics.counters().series_released.inc_by(series);
                Vec::new()
            }
            Command::DropTenant { tenant } => {
                self.change_log.note(&tenant, TimeRange::ALL);
                self.metrics.counters().series_removed.inc_by(state.drop_tenant(&tenant));
                Vec::new()
            }
            Command::ReadReferenceTime { tenant } => {
                encode_reference_time(state.head(&tenant).map_or(TimestampMs::MIN, Head::reference_ms))
            }
        }
    }
}
