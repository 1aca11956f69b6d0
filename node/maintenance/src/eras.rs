//! Grows the cluster and spreads huge targets, by starting new eras. See `docs/adr/0040-eras.md`.
//!
//! Any node can request an era, or cancel one. The leader of the metadata group then prepares it (`preparation`), and every node
//! watches its partitions for targets that should be spread (`huge_targets`).

mod huge_targets;
mod preparation;

use std::sync::Arc;

use futures::future::BoxFuture;
use pharos_cluster::liveness::Liveness;
use pharos_cluster::meta::{EraChange, MetaError, NextEra, Topology};
use pharos_model::{BlockSpan, Clock, Era, NodeId, SpreadTarget, TenantId, TimestampMs};
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::off_thread;
use pharos_watch::Latest;
use pharos_write::guard::MemoryGuard;
use tokio::sync::watch;
use tracing::info;

/// Series that move are in memory twice for some hours. Up to this part of the budget for heads, that stays below the
/// point at which new series are refused.
const MEMORY_RATIO_MAX: f64 = 0.4;
/// An era starts at least this fraction of a block after it is prepared, which is 20 minutes by default. That is further
/// ahead than any sample may be.
const LEAD_PARTS: i64 = 6;
/// How far ahead a chosen start may be. No other change can take effect before it.
const START_AHEAD_MAX_MS: i64 = 7 * 24 * 3_600_000;

/// A node's access to the eras of its cluster.
#[derive(Clone, Debug)]
pub struct Eras {
    pub local: Arc<LocalPartitions>,
    pub liveness: Liveness,
    pub guard: Arc<MemoryGuard>,
    pub clock: Arc<dyn Clock>,
    pub block_ms: i64,
    pub spread_target_series: Option<usize>,
    /// The next era in this node's newest state backup.
    pub backed_up: watch::Receiver<Option<NextEra>>,
}

/// How a new era differs from the one before.
#[derive(Clone, Debug)]
pub enum Reshape {
    Grow { partitions: u16 },
    Spread { tenant: TenantId, target: SpreadTarget },
    Unspread { tenant: TenantId, target: SpreadTarget },
}

#[derive(Clone, Debug)]
pub struct EraRequest {
    pub changes: Vec<Reshape>,
    /// The earliest start, instead of the next block boundary that is safely ahead.
    pub from_ms: Option<TimestampMs>,
    /// Whether to go ahead although the heads may not have room for the series that move.
    pub force: bool,
}

/// The reason why an era was not requested or cancelled.
#[derive(Debug, thiserror::Error)]
pub enum EraError {
    #[error("the cluster has {0} partitions, and partitions cannot be removed")]
    Shrink(u16),
    #[error("all instances of job {0:?} are spread: unspread the job first")]
    Unspread(String),
    #[error("the change cannot start more than a week from now")]
    TooFarAhead,
    #[error(
        "the heads of the fullest node use {:.0}% of their memory budget, and series that move are in memory twice for \
         some hours. Add nodes or memory until they use at most {:.0}%, or force the change",
        .0 * 100.0,
        MEMORY_RATIO_MAX * 100.0
    )]
    Memory(f64),
    #[error("there is no change of the partitions to cancel")]
    NothingToCancel,
    #[error("the newest change of the partitions has taken effect: there are samples after its start")]
    InEffect,
    #[error(transparent)]
    Meta(#[from] MetaError),
}

impl Eras {
    /// Requests an era, unless the newest one already has the changes. Returns the number of the era that has them.
    pub async fn request(&self, request: &EraRequest) -> Result<usize, EraError> {
        let meta = self.local.cluster.meta();
        let topology = meta.read_topology().await?;
        let now_ms = self.clock.now_ms();

        let current = newest(&topology);
        let mut era = current.clone();
        request.changes.iter().try_for_each(|change| change.apply(&mut era))?;
        if era == current {
            let is_pending = topology.next_era.is_some() && !topology.has_placeholder();
            return Ok(if is_pending { topology.eras.len() + 1 } else { topology.schedule().newest_change() });
        }

        if request.from_ms > Some(now_ms + START_AHEAD_MAX_MS) {
            return Err(EraError::TooFarAhead);
        }
        if !request.force && self.guard.usage_ratio() > MEMORY_RATIO_MAX {
            return Err(EraError::Memory(self.guard.usage_ratio()));
        }

        let schedule = topology.schedule();
        let previous_ms = schedule.times_of(schedule.newest_change()).start_ms;
        era.from_ms = match request.from_ms {
            Some(from_ms) => self.boundary_from(from_ms),
            None => self.regular_start().max(self.boundary_from(previous_ms.max(0) + 1)),
        };

        let number = topology.eras.len() + 1;
        let partitions = era.partitions;
        let is_exact = request.from_ms.is_some();
        let founders = self.founders(&topology);
        meta.change_eras(EraChange::Plan { number, era, is_exact, founders }).await?;
        info!(era = number, partitions, "requested a change of the partitions");
        Ok(number)
    }

    /// Requests the cancellation of the newest change. Returns the number of the era that concludes it, and the layout
    /// which that era has unless samples turn out to be in the way.
    pub fn cancel(&self) -> BoxFuture<'_, Result<(usize, Era), EraError>> {
        Box::pin(async move {
            let meta = self.local.cluster.meta();
            let topology = meta.read_topology().await?;
            let schedule = topology.schedule();
            let next = topology.eras.len() + 1;

            let (number, outcome) = if topology.next_era.is_some() && !topology.is_voiding() {
                (next, topology.newest_era())
            } else {
                let outcome = schedule.cancellation().ok_or(EraError::NothingToCancel)?;
                // The fences decide. This only spares the writes a pause, and the cluster an era, if the answer is plain.
                let stores = self.local.stores.all();
                let from_ms = outcome.from_ms;
                let search = move || stores.iter().any(|(_, store)| store.tenant_with_samples_from(from_ms).is_some());
                if off_thread(search).await {
                    return Err(EraError::InEffect);
                }
                (schedule.newest_change(), outcome)
            };

            meta.change_eras(EraChange::Cancel { number }).await?;
            info!(era = number, "requested the cancellation of a change of the partitions");

            // The era may have become active in the meantime, and then needs a successor.
            let topology = meta.topology().latest();
            Ok((topology.eras.len() + usize::from(topology.next_era.is_some()), outcome))
        })
    }

    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            futures::future::join(self.prepare_eras(), self.spread_huge_targets()).await;
        })
    }

    /// Returns the active nodes that are alive.
    fn founders(&self, topology: &Topology) -> Vec<NodeId> {
        let own = self.local.cluster.node_id();
        let active = topology.active().map(|member| member.spec.id);
        active.filter(|node| *node == own || self.liveness.is_alive(*node)).collect()
    }

    fn lead_ms(&self) -> i64 {
        self.block_ms / LEAD_PARTS
    }

    fn regular_start(&self) -> TimestampMs {
        self.boundary_from(self.clock.now_ms() + self.lead_ms())
    }

    /// Returns the first block boundary at or after `ts`. A data file then never has samples of two eras.
    fn boundary_from(&self, ts: TimestampMs) -> TimestampMs {
        BlockSpan::aligned(ts.saturating_sub(1), self.block_ms).end_ms
    }
}

/// Returns the newest era, even if it is still being prepared.
fn newest(topology: &Topology) -> Era {
    topology.next_era.as_ref().map_or_else(|| topology.newest_era(), |next| next.era.clone())
}

impl Reshape {
    fn apply(&self, era: &mut Era) -> Result<(), EraError> {
        let (tenant, target) = match self {
            Self::Grow { partitions } if *partitions < era.partitions => return Err(EraError::Shrink(era.partitions)),
            Self::Grow { partitions } => {
                era.partitions = *partitions;
                return Ok(());
            }
            Self::Spread { tenant, target } | Self::Unspread { tenant, target } => (tenant.to_string(), target),
        };

        let mut targets = era.spread.remove(&tenant).unwrap_or_default().to_vec();
        // A job stands for all of its instances.
        targets.retain(|known| !includes(target, known));
        match (self, targets.iter().any(|known| includes(known, target))) {
            (Self::Spread { .. }, false) => targets.push(target.clone()),
            (Self::Unspread { .. }, true) => return Err(EraError::Unspread(target.job.clone())),
            _ => {}
        }

        targets.sort();
        era.spread.extend((!targets.is_empty()).then(|| (tenant, targets.into())));
        Ok(())
    }
}

fn includes(whole: &SpreadTarget, part: &SpreadTarget) -> bool {
    whole.job == part.job && (whole.instance.is_none() || whole.instance == part.instance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_replaces_its_instances_and_unspreading_leaves_nothing_behind() {
        let target = |instance: Option<&str>| SpreadTarget { job: "j".into(), instance: instance.map(Into::into) };
        let spread = |instance| Reshape::Spread { tenant: TenantId::anonymous(), target: target(instance) };
        let unspread = |instance| Reshape::Unspread { tenant: TenantId::anonymous(), target: target(instance) };
        let mut era = Era { from_ms: 0, partitions: 4, spread: Default::default() };
        for (change, expected) in [
            (spread(Some("b")), vec![Some("b")]),
            (spread(Some("a")), vec![Some("a"), Some("b")]),
            (unspread(Some("b")), vec![Some("a")]),
            (spread(None), vec![None]),
            (spread(Some("c")), vec![None]),
            (unspread(None), vec![]),
        ] {
            change.apply(&mut era).unwrap();
            let targets = era.spread.values().flat_map(|targets| targets.iter());
            assert_eq!(targets.map(|it| it.instance.as_deref()).collect::<Vec<_>>(), expected, "{change:?}");
        }
        assert!(era.spread.is_empty());
        assert!(matches!(Reshape::Grow { partitions: 3 }.apply(&mut era), Err(EraError::Shrink(4))));
    }
}
