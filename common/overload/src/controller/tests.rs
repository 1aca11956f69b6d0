//! Runs the controller on a model of a node whose runnable threads share its CPU equally.

use super::*;
use crate::{Activity, RunningTimes};

const INTERVAL_STEPS: u32 = 60;
const INTERVALS: u32 = 120;

#[derive(Clone, Copy, Debug, Default)]
struct Model {
    /// The part of the node's CPU that one rule group needs.
    rules: f64,
    /// The threads that queries and pushes keep runnable while they have a permit.
    query_threads: f64,
    push_threads: f64,
    /// The threads of other processes.
    other_threads: f64,
    /// The threads that the queries of a peer keep runnable on the same CPU.
    peer_query_threads: f64,
}

#[derive(Debug, Default)]
struct Outcome {
    missed: u32,
    /// The parts of the time in which queries and pushes were held back.
    queries_held: f64,
    pushes_held: f64,
    peer_queries_held: f64,
    /// The average number of threads that pushes kept runnable.
    push_threads: f64,
}

/// Queries and pushes both use much of the CPU.
fn starved(lateness: f64) -> Observation {
    let used = CpuUse { total: 1.0, queries: 0.4, pushes: 0.4 };
    Observation { lateness, lacks_cpu: true, used, peer_needs_help: false }
}

/// The peer does nothing but queries, which run for this part of the time.
fn peer_use(active: f64) -> CpuUse {
    let activity = Activity { elapsed: STEP, queries_running: STEP.mul_f64(active), ..Activity::default() };
    CpuUse::estimate(RunningTimes { queries: STEP, ..RunningTimes::default() }, activity)
}

impl Model {
    /// Like a real group, the model's evaluates the newest slot that is due, and misses those before it.
    fn run(self, mut decide: impl FnMut(Observation) -> Decision) -> Outcome {
        let mut outcome = Outcome::default();
        let mut decision = Decision::default();
        let mut peer = Controller::default();
        let mut peer_permits: Permits = None;
        let mut next_slot = 0;
        let mut due = 0;
        let mut work_left = 0.0;

        let steps = INTERVAL_STEPS * INTERVALS;
        for step in 0..steps {
            let slot = step / INTERVAL_STEPS;
            if work_left <= 0.0 && slot >= next_slot {
                outcome.missed += slot - next_slot;
                next_slot = slot + 1;
                due = slot * INTERVAL_STEPS;
                work_left = self.rules * f64::from(INTERVAL_STEPS);
            }

            let active = |permits: Permits| permits.unwrap_or(1.0).min(1.0);
            let queries = self.query_threads * active(decision.queries);
            let pushes = self.push_threads * active(decision.pushes);
            let peer_queries = self.peer_query_threads * active(peer_permits);
            let lateness = if work_left > 0.0 { f64::from(step + 1 - due) / f64::from(INTERVAL_STEPS) } else { 0.0 };
            let per_thread = 1.0 / (1.0 + queries + pushes + self.other_threads + peer_queries);
            work_left -= per_thread;

            // Under a quota, even a single thread waits. Like a real node, the model measures only while work is slow.
            let measured = if lateness >= LATE / 2.0 { per_thread } else { 0.0 };
            let used = CpuUse {
                total: measured * (1.0 + queries + pushes),
                queries: measured * queries,
                pushes: measured * pushes,
            };
            let peer_used = peer_use(active(peer_permits).min(peer_queries));
            let of_peer = Observation { used: peer_used, peer_needs_help: decision.needs_help, ..starved(0.0) };
            peer_permits = peer.advance(of_peer, STEP).queries;
            decision = decide(Observation { used, ..starved(lateness) });

            outcome.push_threads += pushes / f64::from(steps);
            outcome.peer_queries_held += peer_permits.map_or(0.0, |_| 1.0 / f64::from(steps));
            outcome.queries_held += decision.queries.map_or(0.0, |_| 1.0 / f64::from(steps));
            outcome.pushes_held += decision.pushes.map_or(0.0, |_| 1.0 / f64::from(steps));
        }
        outcome
    }

    fn controlled(self) -> Outcome {
        let mut controller = Controller::default();
        self.run(|observed| controller.advance(observed, STEP))
    }

    fn uncontrolled(self) -> Outcome {
        self.run(|_| Decision::default())
    }
}

#[test]
fn a_busy_node_or_machine_holds_back_nothing_while_rules_are_on_time() {
    let model = Model { rules: 0.02, query_threads: 4.0, push_threads: 4.0, other_threads: 10.0, ..Model::default() };
    let outcome = model.controlled();
    assert_eq!((outcome.missed, outcome.queries_held, outcome.pushes_held), (0, 0.0, 0.0));
}

#[test]
fn work_that_is_late_for_another_reason_than_cpu_holds_back_nothing() {
    let mut controller = Controller::default();
    let observed = Observation { lacks_cpu: false, peer_needs_help: true, ..starved(5.0) };
    assert!((0..100).all(|_| controller.advance(observed, STEP) == Decision::default()));
}

#[test]
fn rules_miss_nothing_beside_a_flood_of_queries() {
    for rules in [0.3, 0.5, 0.7, 0.8] {
        let model = Model { rules, query_threads: 3.0, ..Model::default() };
        assert!(model.uncontrolled().missed > 10, "{model:?}");
        assert_eq!(model.controlled().missed, 0, "{model:?}");
    }
}

#[test]
fn rules_miss_nothing_beside_the_queries_of_a_peer_that_shares_the_cpu() {
    for rules in [0.3, 0.5, 0.7] {
        let model = Model { rules, peer_query_threads: 3.0, ..Model::default() };
        let mut controller = Controller::default();
        let alone = model.run(|observed| Decision { needs_help: false, ..controller.advance(observed, STEP) });
        assert!(alone.missed > 10, "{model:?}: {alone:?}");
        assert_eq!(model.controlled().missed, 0, "{model:?}");
    }
}

#[test]
fn a_node_that_helps_a_peer_spares_its_pushes_and_asks_for_no_help_itself() {
    let mut controller = Controller::default();
    let observed = Observation { peer_needs_help: true, ..starved(0.0) };
    let decision = (0..100).fold(Decision::default(), |_, _| controller.advance(observed, STEP));
    assert_eq!((decision.queries, decision.pushes, decision.needs_help), (Some(0.0625), None, false));
}

#[test]
fn pushes_are_held_back_only_if_holding_back_queries_is_not_enough() {
    let beside_few = Model { rules: 0.25, query_threads: 4.0, push_threads: 0.2, ..Model::default() };
    let outcome = beside_few.controlled();
    assert!(beside_few.uncontrolled().missed > 10);
    assert_eq!((outcome.missed, outcome.pushes_held), (0, 0.0));

    let beside_many = Model { push_threads: 4.0, ..beside_few };
    let outcome = beside_many.controlled();
    assert!(outcome.missed == 0 && outcome.pushes_held > 0.0, "{outcome:?}");
}

#[test]
fn pushes_stay_held_back_for_a_group_that_is_late_but_catches_up() {
    for rules in [0.5, 0.6, 0.7, 0.8] {
        let outcome = Model { rules, push_threads: 2.0, ..Model::default() }.controlled();
        assert_eq!(outcome.missed, 0, "{rules}: {outcome:?}");
    }
}

#[test]
fn a_group_that_exhausts_the_cpu_by_itself_costs_light_requests_nothing() {
    // The first group takes 54 of 60 seconds, and the others can never be on time.
    for rules in [0.9, 1.0, 1.2, 2.0, 10.0] {
        for threads in [0.0, 0.01, 0.11, 0.2] {
            let model = Model { rules, query_threads: threads, push_threads: threads, ..Model::default() };
            let Outcome { queries_held, pushes_held, peer_queries_held, .. } = model.controlled();
            assert_eq!([queries_held, pushes_held, peer_queries_held], [0.0; 3], "{model:?}");
        }
    }
}

#[test]
fn only_the_kind_of_request_that_uses_the_cpu_is_held_back() {
    for rules in [0.5, 0.9, 10.0] {
        let light = Model { rules, query_threads: 0.11, push_threads: 0.11, ..Model::default() };
        let outcome = Model { query_threads: 4.0, ..light }.controlled();
        assert!(outcome.queries_held > 0.0 && outcome.pushes_held == 0.0, "{rules}: {outcome:?}");

        let outcome = Model { push_threads: 4.0, ..light }.controlled();
        assert!(outcome.queries_held == 0.0 && outcome.pushes_held > 0.0, "{rules}: {outcome:?}");
    }
}

#[test]
fn a_flood_of_pushes_keeps_its_share_beside_a_group_that_is_never_on_time() {
    for push_threads in [0.5, 2.0, 4.0] {
        let outcome = Model { rules: 10.0, push_threads, ..Model::default() }.controlled();
        let share = outcome.push_threads / (1.0 + outcome.push_threads);
        assert!((0.15..0.35).contains(&share), "{push_threads}: {outcome:?}");
    }
}

#[test]
fn a_short_burst_beside_a_late_group_holds_back_nothing() {
    let mut controller = Controller::default();
    for step in 0..200 {
        let share = if step % 20 == 19 { 0.5 } else { 0.1 };
        let used = CpuUse { total: 1.0, queries: share, pushes: share };
        assert_eq!(controller.advance(Observation { used, ..starved(3.0) }, STEP).level, 0, "step {step}");
    }
}

#[test]
fn queries_keep_a_permit_and_everything_is_released_within_a_minute() {
    let mut controller = Controller::default();
    let mut after =
        |steps, lateness| (0..steps).fold(Decision::default(), |_, _| controller.advance(starved(lateness), STEP));
    assert_eq!(after(1, 0.9), Decision { level: 1, queries: Some(4.0), needs_help: true, ..Decision::default() });
    assert_eq!(
        after(99, 0.9),
        Decision { level: 11, queries: Some(0.0625), pushes: Some(0.0625), cancels_queries: true, needs_help: true }
    );
    assert_eq!(after(50, 0.0), Decision { level: 6, queries: Some(0.0625), ..Decision::default() });
    assert_eq!(after(60, 0.0), Decision::default());
}

#[test]
fn a_caller_that_a_flood_delays_makes_up_for_its_steps() {
    let level_after =
        |observed, seconds| Controller::default().advance(observed, Duration::from_secs_f64(seconds)).level;
    assert_eq!([0.5, 0.9, 2.0, 60.0].map(|seconds| level_after(starved(0.9), seconds)), [1, 1, 4, 11]);
    // No evaluation has begun yet.
    assert_eq!([2.0, 3.0, 6.0].map(|seconds| level_after(starved(0.0), seconds)), [0, 6, 11]);
    assert_eq!(level_after(Observation { lacks_cpu: false, ..starved(0.9) }, 60.0), 0, "the process was suspended");
}

#[test]
fn each_of_many_floods_is_held_back() {
    let mut controller = Controller::default();
    for flood in 0..50 {
        assert_eq!(controller.advance(starved(2.0), Duration::from_secs(6)).pushes, Some(0.0625), "flood {flood}");
        let calm = (0..120).fold(Decision::default(), |_, _| controller.advance(starved(0.1), STEP));
        assert_eq!(calm.level, 0);
    }
}
