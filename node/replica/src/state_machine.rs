//! The state machine of a partition's Raft group. It replicates the samples, the state of the partition's rule groups,
//! the positions of remote write destinations, the elections of HA pairs, the series lists of scrape targets and, in one
//! partition, the metrics that batch jobs have pushed.

mod auxiliary;

use std::sync::Arc;

use bytes::Bytes;
use pharos_cluster::{CheckpointError, Export, FinishCheckpoint, Import, StateMachine};
use pharos_ingest::ha::Elections;
use pharos_ingest::scrape::series_lists::SeriesLists;
use pharos_model::{RecordKind, TenantId, TimeRange, TimestampMs};
use pharos_pushgateway::Groups;
use pharos_remote_write::position::{AcceptedExemplar, ExemplarRoom, Positions};
use pharos_rules::snapshot::ReplicatedGroups;
use pharos_storage::partition::{self, Partition};
use pharos_storage::record;
use pharos_storage::shipping::ChainLedger;

use super::dropped_tenants;
use super::fence::Fence;
use super::series_labels;
use super::whole_scrapes;
pub use auxiliary::Malformed;
use auxiliary::{AuxiliaryReader, AuxiliaryState};

/// Remote write assumes that a stored exemplar was sent if it is this much older than the samples that were sent.
const EXEMPLAR_AGE_MAX_MS: i64 = 60_000;

/// Dispatches each committed command by its first byte to the store or to a part of the auxiliary state.
#[derive(Debug)]
pub(crate) struct PartitionStateMachine {
    partition: Arc<Partition>,
    auxiliary: AuxiliaryState,
}

impl PartitionStateMachine {
    /// Restores the state machine from a checkpoint. Also returns the Raft group's state from the checkpoint.
    pub(crate) fn open(
        partition: Arc<Partition>,
        checkpoint: Option<Bytes>,
        room: ExemplarRoom,
    ) -> Result<(Self, Option<Bytes>), Malformed> {
        let auxiliary = AuxiliaryState::default();
        let raft_state = checkpoint.map(|checkpoint| auxiliary.replace(&checkpoint)).transpose()?;
        auxiliary.sent.share_room(room);
        let machine = Self { partition, auxiliary };
        machine.queue_stored_exemplars();
        Ok((machine, raft_state))
    }

    /// Returns a live handle to the state of the rule groups.
    pub(crate) fn rules(&self) -> &Arc<ReplicatedGroups> {
        &self.auxiliary.rules
    }

    /// Returns a live handle to the positions of the remote write destinations.
    pub(crate) fn sent(&self) -> &Arc<Positions> {
        &self.auxiliary.sent
    }

    /// Returns a live handle to the pushed metrics.
    pub(crate) fn pushed(&self) -> &Arc<Groups> {
        &self.auxiliary.pushed
    }

    pub(crate) fn elections(&self) -> &Arc<Elections> {
        &self.auxiliary.elections
    }

    pub(crate) fn fence(&self) -> &Arc<Fence> {
        &self.auxiliary.fence
    }

    pub(crate) fn ledger(&self) -> &Arc<ChainLedger> {
        &self.auxiliary.ledger
    }

    pub(crate) fn series_lists(&self) -> &Arc<SeriesLists> {
        &self.auxiliary.series_lists
    }

    /// Gives remote write the exemplars that it could not see arrive, because its destination or this process is new.
    fn queue_stored_exemplars(&self) {
        self.auxiliary.sent.fill_new_queues(|tenant, sent_ms| self.stored_exemplars(tenant, sent_ms));
    }

    fn stored_exemplars(&self, tenant: &TenantId, sent_ms: TimestampMs) -> Vec<AcceptedExemplar> {
        let Some(head) = self.partition.extent(tenant) else { return Vec::new() };
        let Some(newest_ms) = head.max_ts.filter(|newest_ms| *newest_ms > sent_ms) else { return Vec::new() };
        let is_all_unsent = head.min_ts > Some(sent_ms);
        let from_ms = if is_all_unsent { TimestampMs::MIN } else { sent_ms.saturating_sub(EXEMPLAR_AGE_MAX_MS) };

        let mut accepted = Vec::new();
        for series in self.partition.exemplars(tenant, &[Vec::new()], TimeRange::new(from_ms, TimestampMs::MAX)) {
            accepted.extend(series.exemplars.into_iter().map(|exemplar| (series.labels.clone(), exemplar, newest_ms)));
        }
        accepted
    }

    /// Drops a tenant when its deletion begins, and again at the end for rule records and elections that came late.
    fn apply_deletion(&self, command: &Bytes) -> Bytes {
        if let Some(tenant) = self.auxiliary.dropped.apply(command) {
            self.partition.apply(&record::drop_tenant(&tenant));
            self.auxiliary.rules.drop_tenant(tenant.as_str());
            self.auxiliary.elections.drop_tenant(&tenant);
            self.auxiliary.series_lists.drop_tenant(&tenant);
        }
        Bytes::new()
    }

    /// Applies a sample command, and records the samples that are older than what remote write has already sent.
    fn apply_samples(&self, command: &Bytes) -> Vec<u8> {
        if self.auxiliary.dropped.refuses(command) {
            return dropped_tenants::REFUSED.to_vec();
        }
        let Some(mut noting) = self.auxiliary.sent.noting() else { return self.partition.apply(command) };
        let (response, behind) = self.partition.apply_above(command, |tenant| noting.watermark(tenant));
        if let Some(behind) = behind {
            noting.note(&behind.tenant, &behind.samples);
            noting.note_exemplars(&behind.tenant, &behind.exemplars);
        }
        response
    }

    /// Applies all records of a scrape, or none if one of them is refused. The error is the response in that case.
    fn apply_scrape(&self, command: &Bytes) -> Result<Bytes, Bytes> {
        let scrape = self.auxiliary.held_scrapes.end(command)?;
        let records: Vec<_> = scrape.records.iter().map(|record| self.admit(record)).collect::<Result<_, _>>()?;

        let mut noting = self.auxiliary.sent.noting();
        let applied = self.partition.apply_scrape(&records, scrape.sample_records, |tenant| {
            noting.as_ref().map_or(TimestampMs::MIN, |noting| noting.watermark(tenant))
        });
        if let Some(noting) = &mut noting {
            for behind in &applied.behind {
                noting.note(&behind.tenant, &behind.samples);
                noting.note_exemplars(&behind.tenant, &behind.exemplars);
            }
        }
        Ok(whole_scrapes::encode_response(&applied.responses))
    }

    /// Returns an append without its routing, or the response with which it is refused.
    fn admit(&self, record: &Bytes) -> Result<Bytes, Bytes> {
        let append = self.auxiliary.fence.admit(record)?;
        if self.auxiliary.dropped.refuses(&append) {
            Err(Bytes::from_static(dropped_tenants::REFUSED))
        } else {
            Ok(append)
        }
    }
}

/// Returns whether the time to apply a command can be long regardless of its size.
fn may_take_long(command: &Bytes) -> bool {
    matches!(
        RecordKind::of(command),
        Some(
            RecordKind::RuleState
                | RecordKind::PushedMetrics
                | RecordKind::TenantDeletion
                | RecordKind::DeletionMark
                | RecordKind::EndEraAndSearch
        )
    ) || whole_scrapes::ends_large_scrape(command)
}

impl StateMachine for PartitionStateMachine {
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes> {
        let apply = |command: &Bytes| match RecordKind::of(command) {
            Some(RecordKind::RuleState) => Bytes::copy_from_slice(&[self.auxiliary.rules.apply(command) as u8]),
            Some(RecordKind::RemoteWritePosition) => {
                let verdict = self.auxiliary.sent.apply(command);
                self.queue_stored_exemplars();
                Bytes::copy_from_slice(&[verdict as u8])
            }
            Some(RecordKind::TenantDeletion) => self.apply_deletion(command),
            Some(RecordKind::DeletionMark) => {
                self.auxiliary.deletion_mark.apply(command, |deletion| self.apply_samples(deletion).into())
            }
            Some(RecordKind::ChainLedger) => self.auxiliary.ledger.apply(command),
            Some(RecordKind::SeriesList) => self.auxiliary.series_lists.apply(command),
            Some(RecordKind::ScrapePart) => self.auxiliary.held_scrapes.hold(command),
            Some(RecordKind::ScrapeEnd) => self.apply_scrape(command).unwrap_or_else(|refusal| refusal),
            Some(RecordKind::SeriesLabels) => series_labels::apply(command, &self.partition),
            Some(RecordKind::HaElection) => Bytes::from(self.auxiliary.elections.apply(command)),
            Some(RecordKind::PushedMetrics) => Bytes::from(self.auxiliary.pushed.apply(command).encode()),
            _ => self.auxiliary.fence.apply(command, &self.partition, |command| self.apply_samples(command).into()),
        };
        commands.iter().map(apply).collect()
    }

    fn applies_at_once(&self, commands: &[Bytes]) -> bool {
        // A short record may copy or complete a large state.
        !commands.iter().any(may_take_long) && self.partition.applies_at_once(commands)
    }

    fn tolerates_lost_commands(&self) -> bool {
        // Older samples are in data files, and new samples are unaffected. Rule groups resume from their state before
        // the lost commands, and destinations receive some samples again.
        true
    }

    fn checkpoint_bytes(&self) -> u64 {
        self.partition.estimated_checkpoint_bytes() as u64
    }

    fn memory_bytes(&self) -> u64 {
        self.partition.charged_bytes()
    }

    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        let state = [&self.auxiliary.encode()[..], &raft_state].concat();
        let capture = self.partition.begin_checkpoint(&state).map_err(store_error)?;
        let partition = Arc::clone(&self.partition);
        Ok(Box::new(move || partition.save_checkpoint(capture).map_err(store_error)))
    }

    fn export(&self) -> Result<Box<dyn Export>, CheckpointError> {
        // The Raft group's own state is sent separately from the export.
        Ok(Box::new(Outgoing { auxiliary: self.auxiliary.encode().into(), samples: self.partition.export() }))
    }

    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError> {
        let samples = self.partition.import()?;
        Ok(Box::new(Incoming { machine: self, arriving: AuxiliaryReader::default(), auxiliary: Bytes::new(), samples }))
    }
}

/// A Raft snapshot that is being sent to another node.
struct Outgoing {
    auxiliary: Bytes,
    samples: partition::Export,
}

impl Export for Outgoing {
    fn piece(&self, number: usize) -> Result<Option<Bytes>, CheckpointError> {
        let auxiliary_pieces = usize::from(!self.auxiliary.is_empty());
        Ok(match number.checked_sub(auxiliary_pieces) {
            None => Some(self.auxiliary.clone()),
            Some(number) => self.samples.piece(number),
        })
    }

    fn damage(&self) -> Option<String> {
        self.samples.damage()
    }
}

/// A Raft snapshot that is being received from another node.
struct Incoming {
    machine: Arc<PartitionStateMachine>,
    arriving: AuxiliaryReader,
    auxiliary: Bytes,
    samples: partition::Import,
}

impl Import for Incoming {
    fn write(&mut self, bytes: &[u8]) -> Result<(), CheckpointError> {
        match self.arriving.write(bytes)? {
            Some(bytes) => Ok(self.samples.write(&bytes)?),
            None => Ok(()),
        }
    }

    fn finish(&mut self) -> Result<(), CheckpointError> {
        self.auxiliary = self.arriving.finish()?;
        Ok(self.samples.finish()?)
    }

    fn install(self: Box<Self>, raft_state: Bytes) -> Result<(), CheckpointError> {
        let Self { machine, auxiliary, samples, .. } = *self;
        machine.partition.install(samples, &[&auxiliary[..], &raft_state].concat()).map_err(store_error)?;
        machine.auxiliary.replace(&auxiliary)?;
        machine.queue_stored_exemplars();
        Ok(())
    }
}

fn store_error(error: partition::CheckpointError) -> CheckpointError {
    match error {
        partition::CheckpointError::Sync(_) => CheckpointError::Lost(Box::new(error)),
        _ => CheckpointError::Store(Box::new(error)),
    }
}

#[cfg(test)]
mod tests;
