//! Takes this node's permission to stop, and ends the leases that have expired or served their purpose.
//!
//! Each node times a lease with its monotonic clock, from when it first sees it. That is after the grant, so no node
//! considers a lease expired too early, whatever its wall clock says and whichever node leads the metadata group.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::causes::with_causes;
use pharos_model::{Clock, NodeId};
use pharos_watch::{Latest, TakeLatest};
use tokio::time::timeout;
use tracing::{debug, info};

use super::report_collector::ReportCollector;
use crate::controller::ControllerLimits;
use crate::meta::{LeaseChange, MetaError, StopLease, Topology};
use crate::status::{ClusterStatus, NodeName};

/// Maximum duration of a stop lease.
pub const STOP_LEASE_MAX: Duration = Duration::from_secs(3600);
/// Timeout of one read or change of the metadata.
const META_WAIT_MAX: Duration = Duration::from_secs(5);

pub(super) struct StopLeases {
    pub(super) reports: Arc<ReportCollector>,
    pub(super) limits: ControllerLimits,
    /// The random id of this process.
    pub(super) process: u64,
    /// The monotonic time at which this process first saw each lease, by its revision.
    pub(super) first_seen: Mutex<BTreeMap<u64, Duration>>,
}

impl StopLeases {
    /// Returns the status with the leases that have not expired.
    pub(super) async fn status(&self, topology: &Topology) -> ClusterStatus {
        // The leases are timed first. A node that has used one that is now expired then shows in the reports.
        let leases = self.remaining_ms(topology);
        let observed = self.reports.collect(topology).await;
        ClusterStatus::of(topology, &observed, &self.limits).with_stop_leases(&leases)
    }

    /// See [`super::Member::request_stop`].
    pub(super) async fn request(&self, duration: Duration) -> Result<bool, String> {
        let node = self.reports.node();
        let meta = node.meta();
        let own = NodeName::from(node.node_id());
        let read = within(META_WAIT_MAX, meta.read_topology()).await;
        let topology = meta.topology().latest();
        let mut status = self.status(&topology).await;
        if status.metadata.voters.is_empty() {
            status.metadata.voters = node.meta_group().status().all_voters().into_iter().map(NodeName::from).collect();
        }

        if let Some(obstacle) = status.stop_obstacle(&own) {
            return Err(obstacle);
        }
        if !status.needs_stop_lease(&own) {
            return Ok(false);
        }
        if let Err(reason) = read {
            // No lease is granted at an outdated revision, and the restart may be what repairs this node.
            return if status.is_out_of_service(&own) {
                Ok(false)
            } else {
                Err(format!("no lease was granted: {reason}"))
            };
        }

        // A renewal must not shorten what an earlier request was promised.
        let left_ms = self.remaining_ms(&topology).get(&node.node_id()).copied().unwrap_or(0);
        let duration_ms = left_ms.max(duration.min(STOP_LEASE_MAX).as_millis() as u64);
        let lease = StopLease { revision: topology.revision + 1, process: self.process, duration_ms };

        let grant = meta.change_stop_lease(LeaseChange::Grant { node: node.node_id(), lease });
        let granted = within(duration.min(META_WAIT_MAX), grant).await;
        granted.map_err(|reason| format!("no lease was granted: {reason}"))?;
        info!(duration_ms, "this node has permission to stop");
        Ok(true)
    }

    /// Ends the lease of this node's previous process, and on the metadata leader also those that have expired.
    pub(super) async fn run(self: Arc<Self>, interval: Duration) {
        let node = self.reports.node();
        let mut changes = node.meta().topology();
        loop {
            let topology = changes.take_latest();
            let is_kept = |revision: u64| topology.stop_leases.values().any(|lease| lease.revision == revision);
            self.first_seen.lock().retain(|revision, _| *revision > topology.revision || is_kept(*revision));

            let remaining = self.remaining_ms(&topology);
            for (&holder, lease) in &topology.stop_leases {
                let has_expired = !remaining.contains_key(&holder) && node.meta_group().status().is_leader;
                let has_restarted = holder == node.node_id() && lease.process != self.process && !node.is_starting();
                if has_expired || has_restarted && timeout(META_WAIT_MAX, node.catch_up()).await == Ok(true) {
                    let end = LeaseChange::End { node: holder, revision: lease.revision };
                    if let Err(reason) = within(META_WAIT_MAX, node.meta().change_stop_lease(end)).await {
                        debug!(%holder, reason, "cannot end a stop lease, retrying");
                    }
                }
            }

            // The metadata group has stopped, so the node is shutting down.
            if let Ok(Err(_)) = tokio::time::timeout_at(pharos_tick::next_tick(interval), changes.changed()).await {
                return;
            }
        }
    }

    /// Returns the time that is left of each lease that has not expired.
    fn remaining_ms(&self, topology: &Topology) -> BTreeMap<NodeId, u64> {
        let now = self.reports.clock.monotonic();
        let mut first_seen = self.first_seen.lock();
        let remaining = |(node, lease): (&NodeId, &StopLease)| {
            let age = now.saturating_sub(*first_seen.entry(lease.revision).or_insert(now));
            Some((*node, lease.duration_ms.checked_sub(age.as_millis() as u64)?))
        };
        topology.stop_leases.iter().filter_map(remaining).collect()
    }
}

async fn within<T>(wait_max: Duration, request: impl Future<Output = Result<T, MetaError>>) -> Result<T, String> {
    match timeout(wait_max, request).await {
        Ok(result) => result.map_err(|error| with_causes(&error)),
        Err(_) => Err("the metadata group did not respond in time".to_owned()),
    }
}
