//! A-emergency: checks that the faults of targets are notified in time while partitions have no quorum, and that nothing
//! else is. Covers promises A2 and A5. Each alert must have a notification group of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Verdict;
use super::limit::TimeBounds;
use crate::history::{Action, Event};

/// The notifications of one fault.
#[derive(Debug, Default)]
struct Course<'a> {
    began_ns: u64,
    delay_ns: Option<u64>,
    senders: BTreeSet<Option<&'a str>>,
    is_resolved: bool,
}

pub fn check(events: &[Event], bounds: TimeBounds) -> Verdict {
    let mut verdict = Verdict::new("A-emergency");
    let courses = follow(events, &mut verdict);
    let healthy_until = events.iter().find(|event| matches!(event.action, Action::Fault(_))).map(|event| event.t_ns);
    let healthy = courses.values().filter(|course| Some(course.began_ns) < healthy_until);
    let healthy_ns = healthy.filter_map(|course| course.delay_ns).max();
    let limit = bounds.emergency_delay().and(Duration::from_nanos(healthy_ns.unwrap_or(0)));
    for (number, Course { delay_ns, .. }) in &courses {
        if delay_ns.is_none_or(|ns| limit.is_broken(ns)) {
            verdict.violate("late", || format!("fault {number} took {:?}", delay_ns.map(Duration::from_nanos)));
        }
    }
    let longest_ns = courses.values().filter_map(|course| course.delay_ns).max();
    verdict.figure("longest healthy delay s", healthy_ns.unwrap_or(0) as f64 / 1e9);
    verdict.figure("longest delay s", longest_ns.unwrap_or(0) as f64 / 1e9);
    verdict.unknown_if(healthy_ns.is_none());
    verdict
}

/// Returns the course of each fault, and reports the notifications that must not have been sent.
fn follow<'a>(events: &'a [Event], verdict: &mut Verdict) -> BTreeMap<u32, Course<'a>> {
    let mut courses = BTreeMap::new();
    let mut cut_off: &[String] = &[];
    for event in events {
        match &event.action {
            Action::Alerts(op) => {
                let course = || Course { began_ns: event.t_ns, ..Course::default() };
                courses.extend(op.fires.iter().map(|number| (*number, course())));
            }
            Action::Fault(partition) => cut_off = &partition.nodes,
            Action::Heal(_) => cut_off = &[],
            _ => {}
        }
        let Action::Notice(notice) = &event.action else { continue };
        for number in &notice.firing {
            let detail = || format!("alert {number} from {:?} at {}", event.node, event.t_ns);
            let Some(course) = courses.get_mut(number).filter(|course| !course.is_resolved) else {
                verdict.violate("false page", detail);
                continue;
            };
            course.delay_ns.get_or_insert(event.t_ns - course.began_ns);
            // Only a node that cannot reach the earlier senders may send it again.
            let is_unaware = course.senders.iter().all(|sender| cut_off.iter().any(|node| Some(&**node) == *sender));
            if !course.senders.insert(event.node.as_deref()) || !is_unaware {
                verdict.violate("repeated", detail);
            }
        }
        for number in &notice.resolved {
            courses.entry(*number).and_modify(|course| course.is_resolved = true);
        }
    }
    courses
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{AlertOp, FaultEvent, Kind, Notice};

    fn event(second: u64, action: Action) -> Event {
        Event { process: 0, kind: Kind::Ok, action, t_ns: second * 1_000_000_000, node: None, error: None }
    }

    fn notice(second: u64, firing: &[u32], resolved: &[u32]) -> Event {
        let notice =
            Notice { key: String::new(), receiver: String::new(), firing: firing.into(), resolved: resolved.into() };
        event(second, Action::Notice(notice))
    }

    /// Fault 0 takes 5 seconds on the healthy cluster, and fault 1 begins with the outage at second 100.
    fn violations(notices: &[Event]) -> Vec<&'static str> {
        let begins = |second, number| event(second, Action::Alerts(AlertOp { fires: vec![number], over: Vec::new() }));
        let outage = Action::Fault(FaultEvent { fault: String::new(), nodes: Vec::new(), whole: true, leads: 0 });
        let before = [begins(0, 0), notice(5, &[0], &[]), event(100, outage), begins(100, 1)];
        check(&[&before[..], notices].concat(), TimeBounds::Strict).violations.keys().copied().collect()
    }

    #[test]
    fn a_fault_is_notified_once_and_in_time_and_nothing_else_is() {
        assert_eq!(violations(&[notice(145, &[1], &[])]), [""; 0]);
        assert_eq!(violations(&[notice(146, &[1], &[])]), ["late"]);
        assert_eq!(violations(&[]), ["late"]);
        assert_eq!(violations(&[notice(120, &[0, 1], &[])]), ["repeated"]);
        assert_eq!(violations(&[notice(120, &[1, 2], &[])]), ["false page"]);
        assert_eq!(violations(&[notice(120, &[1], &[0]), notice(130, &[0], &[])]), ["false page"]);
    }
}
