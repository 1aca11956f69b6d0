//! Keeps the cluster's record of its retention up to date. Every member declares its own settings there, and the leader
//! of the metadata group decides what is in force. Each write is a compare-and-swap.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_cluster::meta::{DocumentError, Documents, MetaError, RETENTION_RECORD_DOCUMENT};
use pharos_model::causes::with_causes;
use pharos_model::clock::Certainty;
use pharos_model::{Clock, TimestampMs};
use pharos_replica::config::NodeConfig;
use pharos_replica::file_sizes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_storage::manifest::CommitError;
use pharos_watch::Latest;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::Retention;
use super::impact::{Measurement, Question};
use super::policy::RulesDigest;
use super::record::{Facts, Record};
use super::report::{Growth, RetentionReport};
use crate::retention_rules::{awaited_documents, current_rules};

/// The interval between checks, which notice a new leadership, a removed member and the end of a notice.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failed measurement, which may have read many objects.
const MEASURE_RETRY_PAUSE: Duration = Duration::from_secs(10);
/// The status leaves the growth out if its measurement takes longer, as it does without a quorum.
const GROWTH_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of attempts of one write while other nodes change the record.
const WRITE_ATTEMPTS_MAX: usize = 10;

#[derive(Debug, thiserror::Error)]
pub enum RetentionError {
    #[error("no change of the retention is announced")]
    NothingAnnounced,
    #[error("another change of the retention has been announced meanwhile: look at it first")]
    OtherChange,
    #[error("{0}")]
    InvalidRecord(String),
    #[error(transparent)]
    Metadata(#[from] DocumentError),
    #[error("cannot measure what the retention would delete")]
    Measure(#[from] CommitError),
}

impl From<MetaError> for RetentionError {
    fn from(error: MetaError) -> Self {
        Self::Metadata(error.into())
    }
}

/// An operator's response to an announced change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Puts the change into force now, even if it was cancelled.
    Confirm,
    /// Keeps the data until the change is confirmed, or the settings change again.
    Cancel,
}

#[derive(Clone, Debug)]
pub struct RetentionCoordinator {
    retention: Retention,
    local: Arc<LocalPartitions>,
    clock: Arc<dyn Clock>,
    notice_ms: i64,
    /// Whether the node may have started from an old copy of its disk, and so with an outdated record.
    is_catching_up: bool,
    /// Whether this process has started the cluster without any data.
    is_founder: bool,
}

impl RetentionCoordinator {
    pub fn new(config: &NodeConfig, retention: Retention, local: Arc<LocalPartitions>, clock: Arc<dyn Clock>) -> Self {
        let cluster = &local.cluster;
        let is_catching_up = config.restore_from.as_ref() == Some(&cluster.cluster().id);
        let is_founder = cluster.has_created_cluster() && config.restore_from.is_none();
        retention.follow(cluster.meta().documents(), cluster.node_id(), &cluster.cluster().id, is_founder);
        let notice_ms = config.retention_notice.as_millis() as i64;
        Self { retention, local, clock, notice_ms, is_catching_up, is_founder }
    }

    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut documents = self.local.cluster.meta().documents();
            loop {
                let outcome = self.step().await;
                self.show(outcome.as_ref().err());
                if let Err(error @ RetentionError::Measure(_)) = outcome {
                    warn!(error = with_causes(&error), "a change of the retention waits, retrying");
                    sleep(MEASURE_RETRY_PAUSE).await;
                }
                tokio::select! {
                    Ok(()) = documents.changed() => {}
                    () = self.retention.changed.notified() => {}
                    () = pharos_tick::tick(CHECK_INTERVAL) => {}
                }
            }
        })
    }

    /// Returns the state of the retention as this node knows it. It needs no quorum.
    pub fn report(&self) -> RetentionReport {
        let documents = self.local.cluster.meta().documents().latest();
        let record = self.retention.record();
        let failure = self.retention.failure();
        RetentionReport::of(&record, &self.facts(&documents), failure)
    }

    /// Measures the growth of the store. Returns `None` if it has a limit, or if its manifests cannot be read in time.
    pub fn unlimited_growth(&self) -> BoxFuture<'_, Option<Growth>> {
        Box::pin(async move {
            if !self.report().keeps_everything {
                return None;
            }
            let sizes = file_sizes::collect(&self.local, Some(&self.local.locator.liveness));
            Some(Growth::of(&timeout(GROWTH_TIMEOUT, sizes).await.ok()?.ok()?))
        })
    }

    /// Confirms or cancels the announced change. With `id`, it fails if another change has replaced that one.
    pub async fn resolve(&self, verdict: Verdict, id: Option<TimestampMs>) -> Result<(), RetentionError> {
        self.update(|record, facts| {
            // The leader may not have withdrawn an outdated announcement yet.
            let wanted = record.wanted(&facts.rules);
            let announced = record.announced.as_mut().ok_or(RetentionError::NothingAnnounced)?;
            if id.is_some_and(|id| id != announced.since_ms) || wanted.as_ref() != Some(&announced.policy) {
                return Err(RetentionError::OtherChange);
            }
            match verdict {
                Verdict::Confirm => record.confirm(facts.now_ms),
                Verdict::Cancel => announced.is_cancelled = true,
            }
            Ok(())
        })
        .await
    }

    async fn step(&self) -> Result<(), RetentionError> {
        let is_first = !self.retention.is_synced();
        let advance = |record: &mut Record, facts: &Facts| {
            if is_first && self.is_catching_up {
                record.mark_restored();
            }
            if is_first && self.is_founder {
                record.mark_new();
            }
            Ok(self.advance(record, facts))
        };

        // The local replica shows whether there is anything to do, so an idle cluster sends no request.
        let documents = self.local.cluster.meta().documents().latest();
        let known = self.retention.record();
        let mut record = known.clone();
        if !is_first && advance(&mut record, &self.facts(&documents))?.is_none() && record == known {
            return Ok(());
        }

        let question = self.update(advance).await?;
        self.retention.set_synced();
        match question {
            Some(question) => self.answer(question).await,
            None => Ok(()),
        }
    }

    fn advance(&self, record: &mut Record, facts: &Facts) -> Option<Question> {
        let cluster = &self.local.cluster;
        let declaration = self.retention.declaration(record);
        if let Some(declaration) = declaration.filter(|_| facts.members.contains(&cluster.node_id())) {
            record.declare(cluster.node_id(), declaration);
        }
        if cluster.meta_group().status().is_leader { record.reconcile(facts) } else { None }
    }

    async fn answer(&self, question: Question) -> Result<(), RetentionError> {
        let measurement = Measurement {
            local: &self.local,
            clock: &self.clock,
            kept: question.kept.as_ref().map(|kept| self.retention.resolve(kept)).unwrap_or_default(),
            wanted: self.retention.resolve(&question.wanted),
            horizon: question.horizon,
            notice_ms: self.notice_ms,
        };
        let impact = Box::pin(measurement.run()).await?;
        let decide = |record: &mut Record, facts: &Facts| {
            if self.advance(record, facts).as_ref() == Some(&question) {
                record.decide(question.clone(), impact.clone(), facts);
            }
            Ok(())
        };
        self.update(decide).await
    }

    /// Applies `change` to the newest record, and returns once the local replica has the result.
    async fn update<T>(
        &self,
        change: impl Fn(&mut Record, &Facts) -> Result<T, RetentionError>,
    ) -> Result<T, RetentionError> {
        let meta = self.local.cluster.meta();
        let mut attempts = 0;
        loop {
            let documents = meta.read_documents().await?;
            let known = Record::read(&documents, &self.local.cluster.cluster().id);
            let known = known.map_err(RetentionError::InvalidRecord)?;

            let mut record = known.clone();
            let facts = self.facts(&documents);
            let outcome = change(&mut record, &facts)?;
            if record == known {
                return Ok(outcome);
            }

            let version = documents.get(RETENTION_RECORD_DOCUMENT).map_or(0, |document| document.current().version);
            attempts += 1;
            match meta.put_document(RETENTION_RECORD_DOCUMENT, version, record.encode(), facts.now_ms).await {
                Ok(_) => {
                    log_change(&known, &record, &facts);
                    meta.read_documents().await?;
                    return Ok(outcome);
                }
                Err(DocumentError::Conflict { .. }) if attempts < WRITE_ATTEMPTS_MAX => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn facts(&self, documents: &Documents) -> Facts {
        let topology = self.local.cluster.meta().topology().latest();
        let now_ms = self.clock.now_ms();
        let settled_ms = self.clock.settled_ms();
        Facts {
            members: topology.storage_members().map(|member| member.spec.id).collect(),
            rules: RulesDigest::of(current_rules(documents)),
            omits_rule: self.retention.omits_rule(),
            is_suspended: !awaited_documents(documents).is_empty(),
            now_ms,
            // The settled time follows the first minutes of a large jump, which must not shorten a notice.
            settled_ms: if settled_ms < now_ms { self.clock.steady_ms() } else { settled_ms },
            is_clock_disputed: self.clock.certainty() == Certainty::Disputed,
            notice_ms: self.notice_ms,
        }
    }

    /// Updates the metrics, and notes a failure that will not go away by itself.
    fn show(&self, error: Option<&RetentionError>) {
        let record = self.retention.record();
        let is_pending = record.announced.as_ref().is_some_and(|announced| !announced.is_cancelled);
        let impact = record.impact(self.clock.now_ms()).filter(|_| is_pending).unwrap_or_default();
        let own = self.retention.declaration(&record).and_then(|own| own.held_back).filter(|_| is_pending);
        self.local.metrics.notice_bytes.set(own.map_or(impact.size_bytes, |own| own.size_bytes) as i64);
        self.local.metrics.rules_notice_bytes.set(impact.bytes as i64);
        let is_lasting = |error: &&RetentionError| {
            debug!(error = with_causes(*error), "cannot update the retention of the cluster");
            matches!(error, RetentionError::Metadata(DocumentError::Meta(MetaError::Refused { .. })))
        };
        self.retention.set_failure(error.filter(is_lasting).map(|error| with_causes(error)));
    }
}

fn log_change(old: &Record, new: &Record, facts: &Facts) {
    let identity = |record: &Record| record.announced.as_ref().map(|it| (it.since_ms, it.is_cancelled));
    if let Some(change) = RetentionReport::of(new, facts, None).change.filter(|_| identity(old) != identity(new)) {
        warn!("{}", change.summary);
    }
    if let Some(in_force) = new.in_force.as_ref().filter(|_| old.in_force != new.in_force) {
        info!(retention = in_force.limits.describe(), "the retention of the cluster has changed");
    }
}
