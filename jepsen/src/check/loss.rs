//! D-loss: checks that a disaster costs no more samples than its promise permits. Covers promises D2 to D4 and R4.
//!
//! A disaster that destroys a quorum of disks may lose the samples that were acknowledged shortly before it, because
//! they were not shipped yet. No other sample may be lost, and no sample may be invented or duplicated. The check
//! applies the rules of W-set twice: to the unchanged history before the loss, and to the whole history in which
//! exactly those acknowledgements count as unknown outcomes.

use std::ops::Range;
use std::time::Duration;

use super::limit::TimeBounds;
use super::{Verdict, set};
use crate::history::{Action, Event, Kind, Mark};

pub fn check(events: &[Event], bounds: TimeBounds) -> Verdict {
    let mut verdict = match permitted_loss(events, bounds) {
        None => set::check(events),
        Some(loss) => check_with_loss(events, &loss),
    };
    verdict.checker = "D-loss";
    verdict
}

/// The acknowledgements that a disaster may take back.
struct PermittedLoss {
    /// The index of the event at which the nodes begin to be killed.
    begins_at: usize,
    acked_ns: Range<u64>,
}

fn permitted_loss(events: &[Event], bounds: TimeBounds) -> Option<PermittedLoss> {
    let (begins_at, ship_interval_ms) = events.iter().enumerate().find_map(|(at, event)| match event.action {
        Action::DisksLost { ship_interval_ms } => Some((at, ship_interval_ms)),
        _ => None,
    })?;
    let window = bounds.unshipped().and(Duration::from_millis(ship_interval_ms)).judged;
    let from_ns = events[begins_at].t_ns.saturating_sub(window.as_nanos() as u64);
    let repair = events[begins_at..].iter().find(|event| event.action == Action::Mark(Mark::RepairBegins));
    Some(PermittedLoss { begins_at, acked_ns: from_ns..repair.map_or(u64::MAX, |event| event.t_ns) })
}

fn check_with_loss(events: &[Event], loss: &PermittedLoss) -> Verdict {
    let revoke = |event: &Event| {
        let is_revoked =
            matches!(event.action, Action::Add(_)) && event.kind == Kind::Ok && loss.acked_ns.contains(&event.t_ns);
        Event { kind: if is_revoked { Kind::Info } else { event.kind }, ..event.clone() }
    };
    let mut verdict = set::check(&events.iter().map(revoke).collect::<Vec<_>>());
    let before = set::check(&events[..loss.begins_at]);
    for detail in before.violations.values().flat_map(|violations| &violations.first) {
        verdict.violate("before the disaster", || detail.clone());
    }
    let permitted = set::check(events).violated("lost").saturating_sub(verdict.violated("lost"));
    verdict.count("lost as permitted", permitted);
    verdict.figure("permitted loss s", (events[loss.begins_at].t_ns - loss.acked_ns.start) as f64 / 1e9);
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, read, sample};
    use super::*;
    use crate::check::Outcome;

    const LOST_AT: u64 = 100;

    /// Checks a history in which the disks are lost at second 100 and repaired at second 110. Each write is
    /// acknowledged in the second that is its timestamp, and `reads` has the second and the result of each read.
    fn verdict(writes: &[u64], reads: &[(u64, &[i64])]) -> Verdict {
        let mut script = Script::default();
        let mut add = |second: u64, kind, action| {
            script.event(0, kind, action).events.last_mut().unwrap().t_ns = second * 1_000_000_000;
        };
        add(LOST_AT, Kind::Info, Action::DisksLost { ship_interval_ms: 2000 });
        add(LOST_AT + 10, Kind::Info, Action::Mark(Mark::RepairBegins));
        for kind in [Kind::Invoke, Kind::Ok] {
            for &second in writes {
                add(second, kind, Action::Add([sample(second as i64)].into_iter().collect()));
            }
            reads.iter().for_each(|(second, seen)| add(*second, kind, Action::ReadSet(read(seen))));
        }
        script.events.sort_by_key(|event| event.t_ns);
        check(&script.events, TimeBounds::Strict)
    }

    #[test]
    fn only_samples_that_were_acknowledged_just_before_the_disaster_may_be_lost() {
        let writes = [94, 95, 101, 111];
        let permitted = verdict(&writes, &[(120, &[94, 111])]);
        assert_eq!((permitted.outcome, permitted.figures["lost as permitted"]), (Outcome::Holds, 2.0));
        assert_eq!(verdict(&writes, &[(120, &[95, 101, 111])]).violated("lost"), 1, "it had been shipped");
        assert_eq!(verdict(&writes, &[(120, &[94, 95, 101])]).violated("lost"), 1, "it came after the repair");
        assert_eq!(verdict(&writes, &[(120, &[94, 96, 111])]).violated("phantom"), 1);
    }

    #[test]
    fn the_disaster_excuses_nothing_that_happened_before_it() {
        assert_eq!(verdict(&[90, 97], &[(98, &[90]), (120, &[90])]).violated("before the disaster"), 1);
    }

    #[test]
    fn a_disaster_that_destroys_no_quorum_may_lose_nothing() {
        let mut script = Script::default();
        script.add(1, Kind::Ok).add(2, Kind::Ok).read_set(&[1]);
        assert_eq!(check(&script.events, TimeBounds::Lenient).violated("lost"), 1);
    }
}
