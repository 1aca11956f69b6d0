//! R-health: checks that one sick node does not stop writes, and that the status never says "all well" during a lasting
//! fault.

use std::ops::Range;

use super::Verdict;
use super::limit::TimeBounds;
use super::write_gaps::silences;
use crate::history::{Action, Event, FaultEvent, Mark, operations};
use crate::nemesis::{Fault, Lasting};

/// The time during which a lasting fault was certainly in effect.
#[derive(Debug)]
struct Period<'a> {
    fault: Lasting,
    event: &'a FaultEvent,
    ns: Range<u64>,
}

/// Checks each lasting fault of the history. Write gaps are judged only if `judges_writes` is set, because a writer that
/// is bound to the sick node cannot avoid it.
pub fn check(events: &[Event], bounds: TimeBounds, judges_writes: bool) -> Verdict {
    let mut verdict = Verdict::new("R-health");
    let periods = periods(events);
    let judged_reports = check_status(events, &periods, bounds, &mut verdict);
    if judges_writes {
        check_writes(events, &periods, bounds, &mut verdict);
    }
    verdict.count("lasting faults", periods.len());
    verdict.count("status reports judged", judged_reports);
    verdict.unknown_if(judged_reports == 0);
    verdict
}

fn periods(events: &[Event]) -> Vec<Period<'_>> {
    let mut periods = Vec::new();
    let mut current = None;
    let mut from_ns = 0;
    for event in events {
        match &event.action {
            Action::Fault(fault) => current = Some(fault),
            Action::Mark(Mark::FaultInEffect) => from_ns = event.t_ns,
            Action::Mark(Mark::RepairBegins) => {
                if let Some(fault_event) = current
                    && let Some(Fault::Lasting(fault)) = Fault::named(&fault_event.fault)
                {
                    periods.push(Period { fault, event: fault_event, ns: from_ns..event.t_ns });
                }
            }
            _ => {}
        }
    }
    periods
}

/// Returns the number of reports that came late enough in a fault to be judged.
fn check_status(events: &[Event], periods: &[Period<'_>], bounds: TimeBounds, verdict: &mut Verdict) -> usize {
    let mut judged = 0;
    let mut latest_ns = 0;
    for report in operations(events, |action| matches!(action, Action::Health { .. })) {
        let Some(response) = report.ok() else { continue };
        let covers = |period: &&Period<'_>| period.ns.start <= report.invoke.t_ns && response.t_ns < period.ns.end;
        let Some(period) = periods.iter().find(covers) else { continue };
        let after_ns = report.invoke.t_ns - period.ns.start;
        let is_due = bounds.status(period.fault.reported_within()).is_broken(after_ns);
        judged += usize::from(is_due);
        if response.action == (Action::Health { all_well: true }) {
            latest_ns = latest_ns.max(after_ns);
            if is_due {
                let node = response.node.as_deref().unwrap_or_default();
                let detail = || format!("{node}, {:.1} s into {}", seconds(after_ns), period.fault.name());
                verdict.violate("all well during a fault", detail);
            }
        }
    }
    verdict.figure("latest all well s", seconds(latest_ns));
    judged
}

fn check_writes(events: &[Event], periods: &[Period<'_>], bounds: TimeBounds, verdict: &mut Verdict) {
    let limit = bounds.writes_with_an_unhealthy_node();
    let gaps = silences(events);
    let mut longest_ns = 0;
    let mut beyond = 0;
    for period in periods.iter().filter(|period| !period.event.whole) {
        let overlaps =
            gaps.iter().map(|gap| gap.until_ns.min(period.ns.end).saturating_sub(gap.from_ns.max(period.ns.start)));
        let ns = overlaps.max().unwrap_or(0);
        longest_ns = longest_ns.max(ns);
        beyond += usize::from(limit.is_beyond_promise(ns));
        if limit.is_broken(ns) {
            verdict.violate("writes stopped", || format!("for {:.1} s of {}", seconds(ns), period.fault.name()));
        }
    }
    verdict.figure("longest write gap s", seconds(longest_ns));
    verdict.limit(limit, beyond);
}

fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, sample};
    use super::*;
    use crate::check::Outcome;
    use crate::history::Kind;

    /// Checks a history with a fault from second 10 to second 50, acknowledged writes and status reports.
    fn verdict(fault: Fault, acks: &[u64], reports: &[(u64, bool)]) -> Verdict {
        let whole = fault == Fault::Lasting(Lasting::NoQuorum);
        let fault = FaultEvent { fault: fault.name().into(), nodes: Vec::new(), whole, leads: 0 };
        let mut script = Script::default();
        let mut add = |second: u64, kind, action| {
            script.event(0, kind, action).events.last_mut().unwrap().t_ns = second * 1_000_000_000;
        };
        add(9, Kind::Info, Action::Fault(fault));
        add(10, Kind::Info, Action::Mark(Mark::FaultInEffect));
        add(50, Kind::Info, Action::Mark(Mark::RepairBegins));
        for &second in acks {
            add(second, Kind::Ok, Action::Append([sample(1)].into_iter().collect()));
        }
        for &(second, all_well) in reports {
            add(second, Kind::Invoke, Action::Health { all_well: false });
            add(second + 1, Kind::Ok, Action::Health { all_well });
        }
        script.events.sort_by_key(|event| event.t_ns);
        check(&script.events, TimeBounds::Strict, true)
    }

    const FULL_DISK: Fault = Fault::Lasting(Lasting::FullDisk);
    const STEADY: [u64; 6] = [1, 9, 20, 30, 45, 60];

    #[test]
    fn all_well_is_a_violation_only_once_the_fault_should_have_been_noticed() {
        let honest = [(5, true), (24, true), (30, false), (49, true), (55, true)];
        assert_eq!(verdict(FULL_DISK, &STEADY, &honest).outcome, Outcome::Holds);
        assert_eq!(verdict(FULL_DISK, &STEADY, &[(26, true), (30, false)]).violated("all well during a fault"), 1);
    }

    #[test]
    fn writes_may_stop_only_without_a_quorum() {
        let stalled = [1, 9, 20, 36, 45, 60];
        let reports = [(30, false)];
        assert_eq!(verdict(FULL_DISK, &stalled, &reports).violated("writes stopped"), 1);
        assert_eq!(verdict(Fault::Lasting(Lasting::NoQuorum), &stalled, &reports).outcome, Outcome::Holds);
    }

    #[test]
    fn a_history_without_a_judged_report_proves_nothing() {
        assert_eq!(verdict(FULL_DISK, &STEADY, &[(12, false)]).outcome, Outcome::Unknown);
        assert_eq!(verdict(Fault::DiskFull, &STEADY, &[(30, true)]).outcome, Outcome::Unknown);
    }
}
