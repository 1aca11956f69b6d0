//! Finds the inputs that have differed between nodes for long, and the work that nobody does because of it.
//!
//! Each item has its own timers. Nodes learn of changes at different moments, so a job whose targets keep changing may
//! never be the same on all of them, although no single target differs for long.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use pharos_cluster::status::NodeName;
use pharos_model::NodeId;
use serde::{Deserialize, Serialize};

use super::items::{Bucket, Input, Item, Items, Owner};

/// How long an item must differ before it is reported, and how long its work must be left undone before that is alerted.
const REPORT_AFTER: Duration = Duration::from_secs(60);
const ALERT_AFTER: Duration = Duration::from_secs(300);
/// Timers and findings outlast a gap of this length, such as an election or a missed response.
const GAP_MAX: Duration = Duration::from_secs(30);
/// Maximum number of inputs that are named in the status and in the alert.
const NAMED_INPUTS_MAX: usize = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct NodeInputs {
    /// The partitions that the node leads.
    pub led: BTreeSet<u16>,
    /// The buckets in which the node differs from the one that compares.
    pub buckets: BTreeMap<usize, Bucket>,
}

/// The state that is carried from one comparison to the next.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    differing: Timers,
    undone: Timers,
    /// The nodes that have responded, and the partitions that have had a leader among them.
    responding: Timers,
    led: Timers,
    /// The live nodes that have not responded.
    silent: Timers,
    previous: BTreeMap<Input, Difference>,
}

/// For each item, node or partition, when a condition was first and last observed.
#[derive(Debug, Default)]
struct Timers(HashMap<u64, (Duration, Duration)>);

/// The lasting differences.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    inputs: BTreeMap<Input, Difference>,
    /// The live nodes whose inputs have been unknown for a minute.
    uncompared: Vec<NodeName>,
}

#[derive(Clone, Debug, Default)]
struct Difference {
    /// A digest of the differing items of each node.
    versions: BTreeMap<NodeName, u64>,
    /// The number of items that their owners lack, and those owners.
    undone: usize,
    lacking: BTreeSet<NodeName>,
    is_overdue: bool,
}

impl Comparison {
    /// `nodes` includes this node, `silent` has the other live nodes, and `now` is monotonic.
    pub(super) fn update(
        &mut self,
        own: &Items,
        nodes: &[(NodeId, NodeInputs)],
        silent: &[NodeId],
        now: Duration,
    ) -> Differences {
        let mut found = self.compare(own, nodes, now);
        if self.observe_gap(nodes, now) {
            for (input, previous) in &self.previous {
                if found.inputs.get(input).is_none_or(|current| current.undone < previous.undone) {
                    found.inputs.insert(input.clone(), previous.clone());
                }
            }
        }
        self.previous.clone_from(&found.inputs);

        self.silent.0.retain(|id, _| silent.contains(&NodeId(*id)));
        for node in silent {
            if self.silent.observe(node.0, now) >= REPORT_AFTER {
                found.uncompared.push(NodeName::from(*node));
            }
        }
        found
    }

    /// Returns whether a node or a leader has just gone missing, in which case a difference may only seem to be gone.
    fn observe_gap(&mut self, nodes: &[(NodeId, NodeInputs)], now: Duration) -> bool {
        self.responding.expire(now);
        self.led.expire(now);
        for (node, inputs) in nodes {
            self.responding.observe(node.0, now);
            for partition in &inputs.led {
                self.led.observe(u64::from(*partition), now);
            }
        }
        self.responding.0.values().chain(self.led.0.values()).any(|(_, last)| *last < now)
    }

    fn compare(&mut self, own: &Items, nodes: &[(NodeId, NodeInputs)], now: Duration) -> Differences {
        self.differing.expire(now);
        self.undone.expire(now);

        let mut found = Differences::default();
        for (number, own) in own.buckets().iter().enumerate() {
            if !nodes.iter().any(|(_, inputs)| inputs.buckets.contains_key(&number)) {
                continue;
            }

            let buckets: Vec<&Bucket> = nodes.iter().map(|(_, it)| it.buckets.get(&number).unwrap_or(own)).collect();
            let items: BTreeMap<&u64, &Item> = buckets.iter().copied().flatten().collect();
            for (id, item) in items {
                let contents: Vec<_> = buckets.iter().map(|bucket| bucket.get(id).map(|it| it.content)).collect();
                if contents.iter().all(|content| *content == Some(item.content)) {
                    continue;
                }

                let lacking = lacking_owners(item.owner, nodes, &contents);
                let is_overdue = !lacking.is_empty() && self.undone.observe(*id, now) >= ALERT_AFTER;
                if self.differing.observe(*id, now) >= REPORT_AFTER {
                    let difference = found.inputs.entry(item.input.clone()).or_default();
                    difference.add(nodes.iter().map(|(node, _)| *node).zip(contents), lacking);
                    difference.is_overdue |= is_overdue;
                }
            }
        }
        found
    }
}

/// Returns the nodes that should do the work of an item, but do not have it. `contents` is parallel to `nodes`.
fn lacking_owners(owner: Owner, nodes: &[(NodeId, NodeInputs)], contents: &[Option<u64>]) -> Vec<NodeName> {
    let is_owner = |inputs: &NodeInputs| match owner {
        Owner::Nobody => false,
        Owner::LeaderOf(partition) => inputs.led.contains(&partition),
        Owner::EveryLeader => !inputs.led.is_empty(),
    };
    let lacking = nodes.iter().zip(contents).filter(|((_, inputs), content)| content.is_none() && is_owner(inputs));
    lacking.map(|((node, _), _)| NodeName::from(*node)).collect()
}

impl Timers {
    /// Returns for how long the condition has held.
    fn observe(&mut self, id: u64, now: Duration) -> Duration {
        let (first, last) = self.0.entry(id).or_insert((now, now));
        *last = now;
        now.saturating_sub(*first)
    }

    fn expire(&mut self, now: Duration) {
        self.0.retain(|_, (_, last)| now.saturating_sub(*last) <= GAP_MAX);
    }
}

impl Differences {
    pub(super) fn count(&self) -> usize {
        self.inputs.len()
    }

    /// Returns the sentences for the status.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = describe(self.inputs.iter().collect());
        for node in &self.uncompared {
            let name = node.short(self.uncompared.iter());
            problems.push(format!("The inputs of node {name} cannot be compared, because requests for them fail."));
        }
        problems
    }

    /// Returns the sentences about the inputs with work that nobody has done for five minutes.
    pub(crate) fn overdue(&self) -> Vec<String> {
        describe(self.inputs.iter().filter(|(_, difference)| difference.is_overdue).collect())
    }

    /// Returns a warning if nobody scrapes some targets of the job. It has no count, because tenants can share a job.
    pub(crate) fn unscraped(&self, job: &str) -> Option<String> {
        let difference = self.inputs.get(&Input::Targets(job.into())).filter(|difference| difference.undone > 0)?;
        let nodes = difference.names(&difference.lacking);
        Some(format!("some targets of job {job} are neither scraped nor listed, because they are unknown to {nodes}"))
    }
}

fn describe(mut differences: Vec<(&Input, &Difference)>) -> Vec<String> {
    // A setting can be the cause of many other differences, so it must not be among those that are left out.
    differences.sort_by_key(|(input, it)| (matches!(input, Input::Targets(_) | Input::Rules(_)), it.undone == 0));
    let further = differences.len().saturating_sub(NAMED_INPUTS_MAX);
    let named = differences.iter().take(NAMED_INPUTS_MAX).map(|(input, difference)| difference.describe(input));
    named.chain((further > 0).then(|| format!("Nodes differ in {further} more of their inputs."))).collect()
}

impl Difference {
    fn add(&mut self, contents: impl Iterator<Item = (NodeId, Option<u64>)>, lacking: Vec<NodeName>) {
        for (node, content) in contents {
            *self.versions.entry(node.into()).or_default() ^= content.unwrap_or(0);
        }
        self.undone += usize::from(!lacking.is_empty());
        self.lacking.extend(lacking);
    }

    fn describe(&self, input: &Input) -> String {
        let mut by_version = BTreeMap::<u64, BTreeSet<NodeName>>::new();
        for (node, version) in &self.versions {
            by_version.entry(*version).or_default().insert(node.clone());
        }
        let groups: BTreeSet<String> = by_version.values().map(|nodes| self.names(nodes)).collect();
        let differs = format!("Nodes differ in {input}: {}.", Vec::from_iter(groups).join(" versus "));
        let (noun, work) = match input {
            Input::Targets(_) => ("target", "scraped"),
            Input::Rules(_) => ("rule", "evaluated"),
            _ => ("destination", "sent all samples"),
        };
        let owners = self.names(&self.lacking);
        match self.undone {
            0 => differs,
            1 => format!("{differs} 1 {noun} is not {work}, because it is unknown to {owners}."),
            many => format!("{differs} {many} {noun}s are not {work}, because they are unknown to {owners}."),
        }
    }

    fn names(&self, nodes: &BTreeSet<NodeName>) -> String {
        let names: Vec<&str> = nodes.iter().map(|node| node.short(self.versions.keys())).collect();
        format!("{} {}", if names.len() == 1 { "node" } else { "nodes" }, names.join(", "))
    }
}
