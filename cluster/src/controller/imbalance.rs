//! Measures how far the cluster is from the controller's target, for callers that wait for it to converge.

use serde::{Deserialize, Serialize};

use super::goal::Goal;
use super::{ControllerLimits, Observed, View};
use crate::meta::Topology;

/// The difference between the current placement and the target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Imbalance {
    /// Number of replicas that are misplaced or missing, including those that are being moved.
    pub replicas: usize,
    /// Number of partitions whose preferred leader is alive but is not the leader.
    pub leaders: usize,
}

/// Computes the imbalance. It is zero when the controller has converged, or when no node can take the remaining work.
pub fn imbalance(topology: &Topology, observed: &Observed, limits: &ControllerLimits) -> Imbalance {
    let view = View { topology, observed, limits, in_flight: &[] };
    let mut imbalance = Imbalance::default();
    for ((partition, placed), wanted) in view.placement().zip(Goal::of(view).target.replicas) {
        let missing = wanted.iter().filter(|node| !placed.replicas.contains(node)).count();
        let superfluous = placed.replicas.iter().filter(|node| !wanted.contains(node)).count();
        imbalance.replicas += missing.max(superfluous);
        let leader = observed.partitions.get(&partition).map(|report| report.leader);
        let elsewhere = |first| leader.is_some_and(|leader| leader != first) && view.is_alive(first);
        imbalance.leaders += usize::from(wanted.first().copied().is_some_and(elsewhere));
    }
    imbalance
}
