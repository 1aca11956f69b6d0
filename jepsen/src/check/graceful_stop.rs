//! R-ends: checks that clients are unaffected when nodes shut down gracefully one after another, as in an upgrade.
//!
//! - unanswered: a query that began during the shutdowns failed on all nodes.
//! - balanced: a query failed on a node that had reported ready a moment earlier. This depends on timing, so with
//!   lenient time bounds it is only reported.
//! - silent: the node never reported on `/-/ready` that it was no longer ready.
//! - ready again: the node reported that it was not ready, and later that it was ready.

use std::ops::Range;

use super::limit::TimeBounds;
use super::{Verdict, quantile};
use crate::history::{Action, Event, QueryPath, ShutdownReport, operations};
use crate::nemesis::Fault;

/// Checks the graceful shutdowns in a history. `several` says whether there are other nodes to fail over to. A single
/// node is only checked for becoming ready again, because it is necessarily unavailable and no load balancer watches
/// its shutdown.
pub fn check(events: &[Event], several: bool, bounds: TimeBounds) -> Verdict {
    let mut verdict = Verdict::new("R-ends");
    let windows = windows(events);
    verdict.count("times", windows.len());
    if several {
        check_queries(events, &windows, bounds, &mut verdict);
    }
    check_shutdown_readiness(events, several, &mut verdict);
    verdict
}

fn check_queries(events: &[Event], windows: &[Range<u64>], bounds: TimeBounds, verdict: &mut Verdict) {
    let mut queries = 0;
    let mut pending = 0;
    let mut balanced = 0;
    let mut refused = 0;
    let requested = operations(events, |action| matches!(action, Action::Ask(_)));
    for query in requested.iter().filter(|query| windows.iter().any(|window| window.contains(&query.invoke.t_ns))) {
        // The completion is missing if the run finished first.
        let Some(end) = query.complete else { continue };
        queries += 1;
        let about = || format!("from {} to {} ns", query.invoke.t_ns, end.t_ns);
        match query.invoke.action {
            _ if query.ok().is_some() => {}
            Action::Ask(QueryPath::Retried) => {
                pending += 1;
                verdict.violate("unanswered", about);
            }
            _ => {
                balanced += 1;
                if bounds == TimeBounds::Strict {
                    verdict.violate("balanced", about);
                }
            }
        }
    }
    for attempt in operations(events, |action| matches!(action, Action::ReadSet(_) | Action::ReadList(_))) {
        let within = windows.iter().any(|window| window.contains(&attempt.invoke.t_ns));
        refused += usize::from(within && attempt.ok().is_none());
    }
    verdict.count("queries meanwhile", queries);
    verdict.count("of them unanswered by all nodes", pending);
    verdict.count("of them failed behind a load balancer", balanced);
    verdict.count("answered by the next node only", refused);
}

fn check_shutdown_readiness(events: &[Event], several: bool, verdict: &mut Verdict) {
    let mut ready = Vec::new();
    let mut unready = Vec::new();
    for event in events {
        let Action::Farewell(report) = event.action else { continue };
        let about = || format!("{} at {} ns: {report:?}", event.node.as_deref().unwrap_or("?"), event.t_ns);
        if report.ready_again {
            verdict.violate("ready again", about);
        }
        if several && report.unready_ms.is_none() {
            verdict.violate("silent", about);
        }
        let ShutdownReport { ready_ms, unready_ms, .. } = report;
        ready.push(ready_ms.unwrap_or(0));
        unready.extend(unready_ms.map(|(first, last)| last - first));
    }
    verdict.count("nodes that ended", ready.len());
    verdict.figure("still ready after the signal max ms", quantile(&mut ready, 1.0) as f64);
    verdict.figure("not ready, and answering, min ms", quantile(&mut unready, 0.0) as f64);
}

/// Returns the periods from the start of a graceful shutdown until all nodes were ready again.
fn windows(events: &[Event]) -> Vec<Range<u64>> {
    let mut windows = Vec::new();
    let mut since = None;
    for event in events {
        match &event.action {
            Action::Fault(trouble) if Fault::named(&trouble.fault).is_some_and(Fault::is_graceful) => {
                since = Some(event.t_ns);
            }
            Action::Heal(_) => windows.extend(since.take().map(|since| since..event.t_ns)),
            _ => {}
        }
    }
    windows
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::check::Outcome;
    use crate::history::{FaultEvent, Kind};

    /// Builds a history with one query during a fault.
    fn query_events(fault: &str, path: QueryPath, kind: Kind) -> Vec<Event> {
        let trouble = || FaultEvent { fault: fault.into(), nodes: Vec::new(), whole: false, leads: 1 };
        let mut script = Script::default();
        script.event(1, Kind::Info, Action::Fault(trouble()));
        script.op(kind, Action::Ask(path));
        script.event(1, Kind::Info, Action::Heal(trouble()));
        script.op(Kind::Info, Action::Ask(path));
        script.events
    }

    fn report(readiness: &[bool]) -> Vec<Event> {
        let mut report = ShutdownReport { ended_ms: 9, ..ShutdownReport::default() };
        (0..).zip(readiness).for_each(|(ms, &ready)| report.note(ready, ms));
        let mut script = Script::default();
        script.event(1, Kind::Info, Action::Farewell(report));
        script.events
    }

    #[test]
    fn a_query_fails_at_all_nodes_or_not_at_all() {
        let strict = |events: &[Event]| check(events, true, TimeBounds::Strict);
        assert_eq!(strict(&query_events("rolling", QueryPath::Retried, Kind::Info)).violated("unanswered"), 1);
        assert_eq!(strict(&query_events("rolling", QueryPath::Retried, Kind::Ok)).outcome, Outcome::Holds);
        assert_eq!(strict(&query_events("kill", QueryPath::Retried, Kind::Info)).outcome, Outcome::Holds, "it died");
        let alone = check(&query_events("terminate", QueryPath::Retried, Kind::Info), false, TimeBounds::Strict);
        assert_eq!(alone.outcome, Outcome::Holds, "there is no other node");
    }

    #[test]
    fn a_load_balancer_knows_in_time() {
        let events = query_events("terminate", QueryPath::Balanced, Kind::Info);
        assert_eq!(check(&events, true, TimeBounds::Strict).violated("balanced"), 1);
        let found = check(&events, true, TimeBounds::Lenient);
        assert_eq!((found.outcome, found.figures["of them failed behind a load balancer"]), (Outcome::Holds, 1.0));
    }

    #[test]
    fn a_node_says_that_it_ends_and_does_not_take_it_back() {
        let violated = |readiness: &[bool], several: bool| {
            let verdict = check(&report(readiness), several, TimeBounds::Strict);
            verdict.violations.keys().copied().collect::<Vec<_>>()
        };
        assert_eq!(violated(&[true, false, false], true), [""; 0]);
        assert_eq!(violated(&[true], true), ["silent"]);
        assert_eq!(violated(&[true], false), [""; 0]);
        assert_eq!(violated(&[false, true, false], false), ["ready again"]);
        let found = check(&report(&[true, false, false]), true, TimeBounds::Strict);
        assert_eq!(found.figures["not ready, and answering, min ms"], 1.0);
    }
}
