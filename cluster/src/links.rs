//! Decides which nodes may not lead because their network is half-broken: starved in one direction, or very lossy.
//! These are pure decisions; [`crate::member`] sends the probes and supplies the samples.
//!
//! Such a node keeps its leaderships, because some heartbeats still arrive, but it commits almost nothing. It cannot
//! tell that from an overload of the whole cluster, and may not hear the others say so. They decide without it: a node
//! is *excluded* in a group if a quorum of the voters have degraded links to it and fast links to each other. A cluster
//! whose links are all slow therefore excludes nobody.

mod link;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use crate::majority::has_quorum;
use link::Link;
pub(crate) use link::{PROBE_INTERVAL, SAMPLE_INTERVAL};

/// The response to a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LinkReport {
    /// Whether the responder's own probes of the caller are slow. They use another connection, which can fail alone.
    pub slow: bool,
    /// The nodes to which the responder's links are degraded.
    pub degraded: BTreeSet<NodeId>,
    /// Whether the responder is giving up its leaderships because of its disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub yields: bool,
    /// The responder's [grace](crate::cpu_delay).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub grace_ms: u64,
    /// The ID of the responder's machine, while its scrapes or rules are late for lack of CPU.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs_cpu_on: Option<String>,
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

/// How slowly a node responds to probes. The cause may be the network, or a lack of CPU at either end.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkDelay {
    /// The longest recent round trip.
    pub round_trip: Duration,
    /// The age of the oldest probe since the last response.
    pub unanswered_for: Duration,
}

/// This node's links to the nodes that it needs.
#[derive(Debug)]
pub(crate) struct Links {
    own: NodeId,
    links: BTreeMap<NodeId, Link>,
    /// For each degraded link, the well-connected nodes whose links to that node are degraded too. No set is empty.
    witnesses: BTreeMap<NodeId, BTreeSet<NodeId>>,
    grace: Duration,
    needs_cpu_on: Option<String>,
}

pub(crate) type SharedLinks = Arc<Mutex<Links>>;

impl Links {
    pub(crate) fn new(own: NodeId) -> Self {
        Self { own, links: BTreeMap::new(), witnesses: BTreeMap::new(), grace: Duration::ZERO, needs_cpu_on: None }
    }

    /// Starts or continues to measure the links to `nodes`. A link that is not watched for a while is forgotten.
    pub(crate) fn watch(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes.into_iter().filter(|node| *node != self.own) {
            self.links.entry(node).or_default().watch();
        }
    }

    pub(crate) fn set_grace(&mut self, grace: Duration) {
        self.grace = grace;
    }

    /// Returns the time that this node adds to its timeouts, because it is [short of CPU](crate::cpu_delay).
    pub(crate) fn grace(&self) -> Duration {
        self.grace
    }

    pub(crate) fn set_needs_cpu_on(&mut self, machine: Option<String>) {
        self.needs_cpu_on = machine;
    }

    /// The last report of a node that has stopped responding does not count.
    pub(crate) fn peer_needs_cpu_on(&self, machine: &str) -> bool {
        self.links.values().any(|link| link.report().needs_cpu_on.as_deref() == Some(machine) && !link.is_stalled())
    }

    /// Judges all links, once per [`SAMPLE_INTERVAL`].
    pub(crate) fn sample(&mut self, now: Duration, is_heard: impl Fn(NodeId) -> bool) {
        self.links.retain(|_, link| link.is_needed());
        for (node, link) in &mut self.links {
            link.sample(now, is_heard(*node), self.grace);
        }
        let witnessed = self.degraded().map(|node| (node, self.witnesses_against(node)));
        self.witnesses = witnessed.filter(|(_, witnesses)| !witnesses.is_empty()).collect();
    }

    /// Returns the nodes that must be probed now, once per [`PROBE_INTERVAL`].
    pub(crate) fn begin_probes(&mut self, now: Duration) -> Vec<NodeId> {
        self.links.iter_mut().filter_map(|(node, link)| link.begin_probe(now).then_some(*node)).collect()
    }

    /// A node needs a fast link to become a witness, and stays one until the link is slow.
    fn witnesses_against(&self, suspect: NodeId) -> BTreeSet<NodeId> {
        let before = self.witnesses.get(&suspect);
        let is_witness = |(node, link): &(&NodeId, &Link)| {
            let stays = before.is_some_and(|before| before.contains(node)) && link.works();
            link.report().degraded.contains(&suspect) && (link.is_fast() || stays)
        };
        self.links.iter().filter(is_witness).map(|(node, _)| *node).collect()
    }

    /// Records the outcome of a probe. `None` means that there was no response.
    pub(crate) fn finish_probe(&mut self, node: NodeId, report: Option<LinkReport>, now: Duration) {
        if let Some(link) = self.links.get_mut(&node) {
            link.finish_probe(report, now);
        }
    }

    /// Returns the response to a probe from `caller`.
    pub(crate) fn report_for(&self, caller: NodeId, yields: bool) -> LinkReport {
        let slow = self.links.get(&caller).is_some_and(Link::is_slow);
        let grace_ms = self.grace.as_millis() as u64;
        LinkReport {
            slow,
            degraded: self.degraded().collect(),
            yields,
            grace_ms,
            needs_cpu_on: self.needs_cpu_on.clone(),
        }
    }

    pub(crate) fn degraded(&self) -> impl Iterator<Item = NodeId> {
        self.links.iter().filter(|(_, link)| link.is_degraded()).map(|(node, _)| *node)
    }

    /// Returns the nodes that may not lead a group with these voter sets.
    pub(crate) fn excluded(&self, voters: &[BTreeSet<NodeId>]) -> BTreeSet<NodeId> {
        let is_outvoted =
            |witnesses: &BTreeSet<NodeId>| has_quorum(voters, |it| it == self.own || witnesses.contains(&it));
        self.witnesses.iter().filter(|(_, witnesses)| is_outvoted(witnesses)).map(|(node, _)| *node).collect()
    }

    /// Returns whether any node could be excluded. It lets the write path skip [`Links::excluded`].
    pub(crate) fn has_suspects(&self) -> bool {
        !self.witnesses.is_empty()
    }

    /// Returns whether another node confirms that the fault is with `node`.
    pub(crate) fn is_suspect(&self, node: NodeId) -> bool {
        self.witnesses.contains_key(&node)
    }

    /// Returns the delay that may explain why the heartbeats of `leader` are late. A leader that yields sends none.
    pub(crate) fn heartbeat_delay(&self, leader: NodeId) -> LinkDelay {
        self.links.get(&leader).filter(|link| !link.report().yields).map(Link::delay).unwrap_or_default()
    }

    /// Returns whether a probe of `node` is overdue, so that a request for its vote would time out.
    pub(crate) fn is_stalled(&self, node: NodeId) -> bool {
        self.links.get(&node).is_some_and(Link::is_stalled)
    }

    /// Returns whether `node` is as good as unreachable, although some of its data may arrive.
    pub(crate) fn is_unresponsive(&self, node: NodeId) -> bool {
        self.links.get(&node).is_some_and(Link::is_unresponsive)
    }
}
