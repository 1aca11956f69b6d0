//! Takes a requested era to the point where it routes samples. The leader of the metadata group does this, and every
//! step can be repeated.
//!
//! 1. All partitions in use get a fence, which refuses samples from the era's start on unless their router knows it.
//! 2. The new partitions get their replicas.
//! 3. The era reaches the state backup, because a restore could not find its samples otherwise.
//! 4. The era becomes active.
//!
//! Fences would stop writes at the start, so the start is postponed whenever it comes near before all that is done.
//! A cancellation takes the same steps, and is given up instead of postponed.

use std::time::Duration;

use futures::future::join_all;
use pharos_cluster::leader_router::{OnUnknownOutcome, SendOptions};
use pharos_cluster::meta::{EraChange, MetaError, NextEra, Topology};
use pharos_cluster::node::RestartError;
use pharos_cluster::placement::are_new_partitions_replicated;
use pharos_cluster::proposer::ProposeError;
use pharos_model::causes::with_causes;
use pharos_model::{PartitionId, TimestampMs};
use pharos_replica::fence::{self, EraEnd};
use pharos_storage::manifest::CommitError;
use pharos_watch::Latest;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Eras;

/// Timeout of each step. Writes may be waiting for the era meanwhile, so it is short.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for reading all manifests.
const MANIFESTS_TIMEOUT: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after samples were found in the way. Each search for them holds up the writes of the partition briefly.
const SEARCH_PAUSE: Duration = Duration::from_secs(3);

#[derive(Debug, thiserror::Error)]
enum PreparationError {
    #[error("partition {0}")]
    Partition(PartitionId, #[source] ProposeError),
    #[error(
        "partition {partition} already has samples after the planned start{}. If a wrong clock wrote them, delete them \
         with `pharos series delete`, or run `pharos cluster cancel-change`",
        if tenant.is_empty() { String::new() } else { format!(", of tenant {tenant}") }
    )]
    HasLaterSamples { partition: PartitionId, tenant: String },
    #[error("cannot read the manifests")]
    Manifests(#[from] CommitError),
    #[error("the manifests were not read within {MANIFESTS_TIMEOUT:?}")]
    ManifestsTimeout,
    #[error("the change is not backed up to the object store yet")]
    Backup,
    #[error("cannot restart a new partition whose node is lost")]
    Restart(#[from] RestartError),
    #[error(transparent)]
    Meta(#[from] MetaError),
}

/// The fences that this node has set, with the value of [`Topology::restarts`] before that.
type Fenced = Option<(EraEnd, u64)>;

impl Eras {
    pub(super) async fn prepare_eras(&self) {
        let cluster = &self.local.cluster;
        let mut fenced = None;
        let mut last_error = String::new();
        loop {
            pharos_tick::tick(CHECK_INTERVAL).await;
            let topology = cluster.meta().topology().latest();
            let is_leader = cluster.meta_group().status().is_leader;
            let Some(next) = topology.next_era.as_ref().filter(|_| is_leader) else {
                cluster.set_era_obstacle(None);
                // A cancelled growth leaves partitions that may have one replica. After a failure, the status shows
                // them as lost until the next round.
                if is_leader {
                    drop(cluster.restart_unused_partitions(&topology).await);
                }
                continue;
            };

            let advanced = self.advance(&topology, next, &mut fenced).await;
            cluster.set_era_obstacle(advanced.as_ref().err().map(|error| with_causes(error)));
            let Err(error) = advanced else { continue };
            let is_blocked = matches!(error, PreparationError::HasLaterSamples { .. });
            let error = with_causes(&error);
            if std::mem::replace(&mut last_error, error.clone()) != error {
                warn!(error, "cannot prepare the change of the partitions yet, retrying");
            }

            // Partitions may be fenced at a start that has passed. A failure here is noticed in the next round.
            if self.is_near(next) || if topology.is_voiding() { is_blocked } else { next.is_exact } {
                drop(self.postpone(&topology).await);
            } else if is_blocked {
                sleep(SEARCH_PAUSE.min(self.time_left(next))).await;
            }
        }
    }

    async fn advance(&self, topology: &Topology, next: &NextEra, fenced: &mut Fenced) -> Result<(), PreparationError> {
        let number = topology.eras.len() + 1;
        let from_ms = next.era.from_ms;
        let restarts = topology.restarts();
        if !next.is_exact && self.is_near(next) {
            return Ok(self.postpone(topology).await?);
        }

        let end = EraEnd { era: topology.eras.len() as u64, at_ms: from_ms };
        if topology.has_placeholder() {
            // It moves no series, and so needs no fences. Those of its predecessor must still follow a postponement.
            if !next.is_exact {
                drop(self.set_fences(end).await);
            }
        } else {
            // A chosen start may be past, so the fences wait until the era can follow them at once.
            let is_replicated = topology.is_voiding()
                || are_new_partitions_replicated(topology) && self.are_new_partitions_led(topology).await;
            if *fenced != Some((end, restarts)) && (is_replicated || !next.is_exact) {
                self.set_fences(end).await?;
                *fenced = Some((end, restarts));
            }
            if !is_replicated {
                return Ok(self.local.cluster.restart_unused_partitions(topology).await?);
            }

            let limit = if self.is_near(next) { STEP_TIMEOUT } else { MANIFESTS_TIMEOUT.min(self.time_left(next)) };
            timeout(limit, self.check_files(from_ms)).await.map_err(|_| PreparationError::ManifestsTimeout)??;
        }

        let meta = self.local.cluster.meta();
        let mut backed_up = self.backed_up.clone();
        meta.change_eras(EraChange::Fence { number, from_ms, restarts }).await?;
        let saved = backed_up.wait_for(|saved| saved.as_ref().is_some_and(|it| it.is_fenced && it.era == next.era));
        if !timeout(STEP_TIMEOUT, saved).await.is_ok_and(|saved| saved.is_ok()) {
            return Err(PreparationError::Backup);
        }

        meta.change_eras(EraChange::Activate { number, from_ms }).await?;
        info!(era = number, from_ms, partitions = next.era.partitions, "the change of the partitions is scheduled");
        Ok(())
    }

    /// On a single node, a new partition has all its replicas in the placement before the node has created it.
    async fn are_new_partitions_led(&self, topology: &Topology) -> bool {
        let added = (topology.partitions_in_use()..topology.placement.len() as u16).map(PartitionId);
        self.local.cluster.read_indexes(added, STEP_TIMEOUT).await.values().all(Result::is_ok)
    }

    /// Returns how long the preparation may still take. Half of the lead is kept for postponing the start.
    fn time_left(&self, next: &NextEra) -> Duration {
        let left_ms = next.era.from_ms.saturating_sub(self.clock.now_ms() + self.lead_ms() / 2);
        Duration::from_millis(left_ms.try_into().unwrap_or(0))
    }

    fn is_near(&self, next: &NextEra) -> bool {
        self.time_left(next).is_zero()
    }

    async fn postpone(&self, topology: &Topology) -> Result<(), MetaError> {
        let change = EraChange::Postpone { number: topology.eras.len() + 1, from_ms: self.regular_start() };
        self.local.cluster.meta().change_eras(change).await
    }

    /// Waits for all partitions even after an error, so that those which respond follow a postponed start.
    async fn set_fences(&self, end: EraEnd) -> Result<(), PreparationError> {
        let sending = SendOptions { linger: Duration::ZERO, timeout: STEP_TIMEOUT, repeat: OnUnknownOutcome::Retry };
        let set = |partition| async move {
            let response = self.local.cluster.propose(partition, fence::end_era(end), sending).await;
            let response = response.map_err(|error| PreparationError::Partition(partition, error))?;
            let tenant = fence::tenant_beyond_end(&response);
            tenant.map_or(Ok(()), |tenant| Err(PreparationError::HasLaterSamples { partition, tenant }))
        };
        join_all(self.local.partitions().map(set)).await.into_iter().collect()
    }

    /// Imported samples bypass the heads, so the fences do not see them.
    async fn check_files(&self, from_ms: TimestampMs) -> Result<(), PreparationError> {
        for catalog in self.local.all_catalogs() {
            for manifest in catalog.all_manifests().await.map_err(CommitError::from)? {
                let manifest = manifest?;
                if manifest.files.iter().chain(&manifest.downsampled).any(|file| file.max_ts >= from_ms) {
                    return Err(PreparationError::HasLaterSamples {
                        partition: catalog.partition(),
                        tenant: String::new(),
                    });
                }
            }
        }
        Ok(())
    }
}
