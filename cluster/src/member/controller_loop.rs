//! Runs the controller's rounds on the leader of the metadata group. A round starts its steps without waiting for them,
//! so that one slow node does not delay the steps for other nodes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use pharos_model::{Clock as _, NodeId};
use pharos_wal::entry::partition_of;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{debug, info, warn};

use super::messages::{self, StepRequest};
use super::report_collector::ReportCollector;
use super::step_executor;
use crate::controller::{self, ControllerLimits, KnownCosts, Repair, Step};
use crate::log_hash::Divergence;
use crate::meta::{MemberChange, PlacementChange};
use crate::method;
use crate::metrics::ControllerMetrics;

/// Maximum number of controller steps in flight. Further steps are deferred to later rounds.
const STEPS_AT_ONCE: usize = 64;
/// Maximum number of steps in flight on one node, so that a slow node cannot occupy all slots.
const STEPS_PER_NODE_MAX: usize = 16;
/// After a successful step, the pause between rounds is divided by this.
const STEPPED_PAUSE_PART: u32 = 10;
/// Timeout of a step. It is longer than any membership change or leadership transfer takes.
const STEP_MAX: Duration = Duration::from_secs(15);
/// The longest time for which notices to outvoted replicas delay a round.
const NOTICE_MAX: Duration = Duration::from_secs(2);

pub(super) struct ControllerLoop {
    pub(super) gatherer: Arc<ReportCollector>,
    pub(super) limits: ControllerLimits,
    pub(super) metrics: ControllerMetrics,
    pub(super) lead_silence: Duration,
}

/// The steps that are being executed.
#[derive(Default)]
struct InFlightSteps<'a> {
    begun: u64,
    steps: BTreeMap<u64, Step>,
    /// Each future resolves to the number of its step and whether the step succeeded.
    running: FuturesUnordered<BoxFuture<'a, (u64, bool)>>,
}

impl<'a> InFlightSteps<'a> {
    fn begin(&mut self, step: Step, carry_out: impl Future<Output = bool> + Send + 'a) {
        self.begun += 1;
        let number = self.begun;
        self.steps.insert(number, step);
        self.running.push(Box::pin(async move { (number, carry_out.await) }));
    }

    /// Waits for the next step to finish and returns whether it succeeded.
    async fn next(&mut self) -> bool {
        match self.running.next().await {
            Some((number, done)) => {
                self.steps.remove(&number);
                done
            }
            None => std::future::pending().await,
        }
    }

    /// Drives the steps while awaiting `other`. Also returns whether any step succeeded in that time.
    async fn during<T>(&mut self, other: impl Future<Output = T>) -> (T, bool) {
        let mut other = pin!(other);
        let mut stepped = false;
        loop {
            tokio::select! {
                biased;
                outcome = &mut other => return (outcome, stepped),
                done = self.next() => stepped |= done,
            }
        }
    }

    /// Drives the steps until the next round. The pause is shortened after a successful step, because a follow-up step
    /// is then likely.
    async fn pause(&mut self, pause: Duration, stepped: bool) {
        let part = pause / STEPPED_PAUSE_PART;
        let mut until = if stepped { Instant::now() + part } else { pharos_tick::next_tick(pause) };
        loop {
            tokio::select! {
                biased;
                () = sleep_until(until) => return,
                done = self.next() => if done {
                    until = until.min(Instant::now() + part);
                },
            }
        }
    }
}

/// Returns the steps that can start without exceeding the in-flight limits.
fn admitted(steps: Vec<Step>, in_flight: impl Iterator<Item = Step>) -> Vec<Step> {
    let node = |step: &Step| StepRequest::of(step).map(|(node, _)| node);
    let mut by_node: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut all = 0;
    for step in in_flight {
        all += 1;
        if let Some(node) = node(&step) {
            *by_node.entry(node).or_default() += 1;
        }
    }

    let mut is_within_limits = |step: &Step| {
        let of_node = node(step).map(|node| by_node.entry(node).or_default());
        if all >= STEPS_AT_ONCE || of_node.as_ref().is_some_and(|count| **count >= STEPS_PER_NODE_MAX) {
            return false;
        }
        all += 1;
        if let Some(count) = of_node {
            *count += 1;
        }
        true
    };
    steps.into_iter().filter(|step| is_within_limits(step)).collect()
}

impl ControllerLoop {
    pub(super) async fn run(self: Arc<Self>, pause: Duration) {
        let mut in_flight = InFlightSteps::default();
        let mut costs = KnownCosts::default();
        let mut repairs = BTreeMap::new();
        let mut stepped = false;

        loop {
            in_flight.pause(pause, stepped).await;
            stepped = false;
            if self.gatherer.node().meta_group().status().is_leader {
                let (steps, done) = self.round(&mut in_flight, &mut costs, &mut repairs).await;
                stepped = done;
                for step in steps {
                    let carry_out = self.carry_out(step.clone());
                    in_flight.begin(step, carry_out);
                }
            } else {
                // They would be stale by the time that this node leads again.
                costs = KnownCosts::default();
                self.metrics.diverged_groups.set(0);
                self.metrics.blocked_repairs.set(0);
            }
        }
    }

    /// Plans one round. Returns the steps to start, and whether a step in flight succeeded in the meantime.
    async fn round(
        &self,
        in_flight: &mut InFlightSteps<'_>,
        costs: &mut KnownCosts,
        repairs: &mut BTreeMap<NodeId, Repair>,
    ) -> (Vec<Step>, bool) {
        let observe = async {
            let topology = self.gatherer.node().meta().read_topology().await?;
            let (observed, divergences) = self.gatherer.collect_and_compare(&topology).await;
            self.handle_divergences(&divergences).await;
            Ok::<_, crate::meta::MetaError>((topology, observed))
        };

        // Steps that finish while the reports are being collected still count as in flight, because the reports may
        // predate them.
        let before: Vec<Step> = in_flight.steps.values().cloned().collect();
        let (observed, stepped) = in_flight.during(observe).await;
        let (topology, mut observed) = match observed {
            Ok(observed) => observed,
            // Leadership has moved, or there is no quorum.
            Err(error) => {
                debug!(%error, "rebalancing has to wait");
                return (Vec::new(), stepped);
            }
        };

        costs.complete(&mut observed);
        let steps = controller::plan_steps(&topology, &observed, &self.limits, &before);
        self.metrics.rounds.inc();
        self.note_repairs(controller::repairs(&topology, &observed, &self.limits), repairs);

        let decided = steps.len();
        let steps = admitted(steps, in_flight.steps.values().cloned());
        self.metrics.steps_deferred.inc_by((decided - steps.len()) as u64);
        (steps, stepped)
    }

    /// Logs the repairs whose state differs from the `known` one.
    fn note_repairs(&self, repairs: Vec<(NodeId, Repair)>, known: &mut BTreeMap<NodeId, Repair>) {
        for (node, repair) in repairs.iter().filter(|(node, repair)| known.get(node) != Some(repair)) {
            match repair {
                Repair::Waiting(_) => {}
                Repair::Blocked(reason) => warn!(%node, %reason, "not rebuilding the replicas of a node that is down"),
                Repair::Rebuilding => warn!(%node, "rebuilding the replicas of a dead node on the others"),
                Repair::Done => info!(%node, "a dead node has no replicas left, and gets some again if it returns"),
            }
        }

        let blocked = repairs.iter().filter(|(_, repair)| matches!(repair, Repair::Blocked(_)));
        self.metrics.blocked_repairs.set(blocked.count() as i64);
        *known = repairs.into_iter().collect();
    }

    /// Tells each outvoted replica of a partition, which then reports itself as damaged. A replica of the metadata cannot be
    /// rebuilt in place.
    async fn handle_divergences(&self, divergences: &[Divergence]) {
        self.metrics.diverged_groups.set(divergences.len() as i64);
        let notices = divergences.iter().filter_map(|divergence| {
            let partition = partition_of(divergence.group)?.0;
            let notice = StepRequest::Outvoted { partition, mark: divergence.outvoted? };
            Some(self.send_step(*divergence.suspects.first()?, notice))
        });
        // The next round repeats a notice that is lost.
        drop(timeout(NOTICE_MAX, join_all(notices)).await);
    }

    /// Executes a step and returns whether it succeeded.
    async fn carry_out(&self, step: Step) -> bool {
        let outcome = match StepRequest::of(&step) {
            Some((node, task)) => self.send_step(node, task).await,
            None => self.change_placement(&step).await,
        };
        match &outcome {
            Ok(()) => debug!(%step, "rebalancing step done"),
            Err(reason) => info!(%step, reason, "rebalancing step failed, it is planned again"),
        }
        self.metrics.count(step.kind(), outcome.is_ok());
        outcome.is_ok()
    }

    async fn send_step(&self, node: NodeId, task: StepRequest) -> Result<(), String> {
        if node == self.gatherer.node().node_id() {
            return step_executor::carry_out(self.gatherer.node(), task, self.lead_silence).await;
        }
        let called = self.gatherer.peers.call(node, method::STEP, messages::encode(&task), STEP_MAX).await;
        called.map(drop).map_err(|error| error.to_string())
    }

    /// Executes a step that changes the metadata: the placement, the members or the protocol version.
    async fn change_placement(&self, step: &Step) -> Result<(), String> {
        let meta = self.gatherer.node().meta();
        let (partition, epoch, change) = match step {
            Step::BeginMove { partition, epoch, replica_move } => {
                (partition, epoch, PlacementChange::Begin(*replica_move))
            }
            Step::FinishMove { partition, epoch, replica_move } => {
                (partition, epoch, PlacementChange::Finish(*replica_move))
            }
            Step::CancelMove { partition, epoch, replica_move } => {
                (partition, epoch, PlacementChange::Cancel(*replica_move))
            }
            Step::PreferLeader { partition, epoch, leader } => (partition, epoch, PlacementChange::Prefer(*leader)),
            Step::RaiseProtocol { to, speakers } => {
                return meta.raise_protocol(*to, speakers.clone()).await.map_err(|error| error.to_string());
            }
            Step::SetCells(cells) => return meta.set_cells(cells.clone()).await.map_err(|error| error.to_string()),
            Step::RemoveQueryNode { node } => {
                let removal = MemberChange::Remove { node: *node, force: false };
                let now_ms = self.gatherer.clock.now_ms();
                return meta.change_members(removal, now_ms).await.map_err(|error| error.to_string());
            }
            _ => return Err("the step is not a metadata change".to_owned()),
        };

        let placed = meta.change_placement(*partition, *epoch, change).await;
        placed.map(drop).map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::PartitionId;

    use super::*;

    fn drop_at(node: NodeId, partition: u16) -> Step {
        Step::DropReplica { partition: PartitionId(partition), node, epoch: 1, config: 1 }
    }

    #[test]
    fn a_node_that_is_slow_leaves_room_for_steps_of_others() {
        let slow: Vec<Step> = (0..100).map(|partition| drop_at(NodeId(1), partition)).collect();
        let begun = admitted(slow.clone(), std::iter::empty());
        assert_eq!(begun.len(), STEPS_PER_NODE_MAX);
        let both: Vec<Step> = slow.into_iter().chain([drop_at(NodeId(2), 0)]).collect();
        assert_eq!(admitted(both, begun.into_iter()), [drop_at(NodeId(2), 0)]);
    }

    #[test]
    fn steps_under_way_are_bounded() {
        let steps: Vec<Step> = (0..200).map(|at| drop_at(NodeId(u64::from(at)), at)).collect();
        let begun = admitted(steps.clone(), std::iter::empty());
        assert_eq!(begun.len(), STEPS_AT_ONCE);
        assert_eq!(admitted(steps, begun.into_iter()), []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_hangs_holds_up_no_round() {
        let mut in_flight = InFlightSteps::default();
        in_flight.begin(drop_at(NodeId(1), 0), std::future::pending());
        in_flight.begin(drop_at(NodeId(2), 1), async { true });
        let began = Instant::now();
        in_flight.pause(Duration::from_secs(1), false).await;
        assert_eq!(began.elapsed(), Duration::from_millis(100), "soon after the step that was done");
        assert_eq!(in_flight.steps.into_values().collect::<Vec<_>>(), [drop_at(NodeId(1), 0)]);
    }
}
