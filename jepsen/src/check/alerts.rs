//! A-told: checks that receivers end up with the true state of every alert, and that every duplicate notification has a
//! cause.

mod cause;

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::history::{Action, Event, Kind, Mark, Notice};
use cause::{Cause, troubles};

/// An alert that fires this long without a notification counts as lost. The time allows for grouping, a misbehaving
/// receiver and a failover.
const NOTIFIED_WITHIN_NS: u64 = 60_000_000_000;

/// The state changes of one alert as its source posted them, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
struct AlertTimeline {
    /// When a node first accepted the alert.
    fires: Option<u64>,
    /// When the source first tried to resolve the alert. `over` is when a node first accepted that.
    over_begun: Option<u64>,
    over: Option<u64>,
}

/// The state of the receivers, built from the notifications so far.
#[derive(Debug, Default)]
struct Receivers<'a> {
    /// The alerts that each receiver considers firing.
    believed: BTreeSet<(&'a str, u32)>,
    /// For each receiver and alert, the latest notification that mentioned the alert.
    last: BTreeMap<(&'a str, u32), &'a Event>,
}

impl<'a> Receivers<'a> {
    /// Records a notification. If it contains nothing new, returns the earlier notification that it duplicates.
    fn take(&mut self, event: &'a Event, notice: &'a Notice) -> Option<&'a Event> {
        let of = |number: &u32| (notice.receiver.as_str(), *number);
        let is_news = notice.firing.iter().any(|number| !self.believed.contains(&of(number)))
            || notice.resolved.iter().any(|number| self.believed.contains(&of(number)));
        let named = || notice.firing.iter().chain(&notice.resolved).map(of);
        let before = named().filter_map(|alert| self.last.get(&alert).copied()).max_by_key(|event| event.t_ns);
        self.believed.extend(notice.firing.iter().map(of));
        notice.resolved.iter().for_each(|number| _ = self.believed.remove(&of(number)));
        self.last.extend(named().map(|alert| (alert, event)));
        before.filter(|_| !is_news)
    }
}

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("A-told");
    let courses = courses(events);
    let end = mark(events, Mark::AlertsSettled).unwrap_or_else(|| events.last().map_or(0, |event| event.t_ns));
    let mut receivers = Receivers::default();
    let mut notified = BTreeSet::<u32>::new();
    let mut notices = 0;
    let mut doubles = BTreeMap::<_, usize>::new();
    let troubles = troubles(events);
    for event in events {
        let Action::Notice(notice) = &event.action else { continue };
        notices += 1;
        for number in &notice.resolved {
            let fires = courses.get(number).is_some_and(|it| it.over_begun.is_none_or(|at| at > event.t_ns));
            if fires {
                verdict.violate("ended wrongly", || format!("firing alert {number} resolved at {}", event.t_ns));
            }
        }
        notified.extend(&notice.firing);
        if let Some(before) = receivers.take(event, notice) {
            match Cause::find(before, event, &troubles) {
                Some(cause) => *doubles.entry(cause).or_default() += 1,
                None => verdict.violate("twice", || {
                    format!("{:?} at {}, after {}, without a cause", notice.firing, event.t_ns, before.t_ns)
                }),
            }
        }
    }
    for (number, course) in &courses {
        let Some(fires) = course.fires else { continue };
        let until = course.over_begun.unwrap_or(end);
        if until.saturating_sub(fires) > NOTIFIED_WITHIN_NS && !notified.contains(number) {
            verdict.violate("lost", || format!("alert {number} fired from {fires} to {until}"));
        }
    }
    let over = |number: &u32| courses.get(number).and_then(|course| course.over);
    for (receiver, number) in &receivers.believed {
        if let Some(over) = over(number) {
            verdict.violate("never ended", || format!("alert {number} at receiver {receiver}, resolved since {over}"));
        }
    }
    verdict.count("alerts", courses.values().filter(|course| course.fires.is_some()).count());
    verdict.count("told", notified.len());
    verdict.count("notifications", notices);
    for cause in Cause::ALL {
        verdict.count(cause.name(), doubles.get(&cause).copied().unwrap_or(0));
    }
    verdict.unknown_if(notified.is_empty());
    verdict
}

fn mark(events: &[Event], wanted: Mark) -> Option<u64> {
    events.iter().find(|event| event.action == Action::Mark(wanted)).map(|event| event.t_ns)
}

fn courses(events: &[Event]) -> BTreeMap<u32, AlertTimeline> {
    let mut courses: BTreeMap<u32, AlertTimeline> = BTreeMap::new();
    for event in events {
        let Action::Alerts(op) = &event.action else { continue };
        for number in &op.fires {
            let course = courses.entry(*number).or_default();
            if event.kind == Kind::Ok {
                course.fires.get_or_insert(event.t_ns);
            }
        }
        for number in &op.over {
            let course = courses.entry(*number).or_default();
            course.over_begun.get_or_insert(event.t_ns);
            if event.kind == Kind::Ok {
                course.over.get_or_insert(event.t_ns);
            }
        }
    }
    courses
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{AlertOp, FaultEvent, Notice};

    const S: u64 = 1_000_000_000;

    fn event(at: u64, kind: Kind, action: Action) -> Event {
        Event { process: 0, kind, action, t_ns: at * S, node: None, error: None }
    }

    fn fires(at: u64) -> Event {
        event(at, Kind::Ok, Action::Alerts(AlertOp { fires: vec![7], over: Vec::new() }))
    }

    fn over(at: u64) -> Event {
        event(at, Kind::Ok, Action::Alerts(AlertOp { fires: Vec::new(), over: vec![7] }))
    }

    fn notice(at: u64, receiver: &str, firing: &[u32], resolved: &[u32]) -> Event {
        let key = String::new();
        let receiver = receiver.to_owned();
        let notice = Notice { key, receiver, firing: firing.to_vec(), resolved: resolved.to_vec() };
        Event { node: Some("n1".to_owned()), ..event(at, Kind::Ok, Action::Notice(notice)) }
    }

    fn violations(events: &[Event]) -> Vec<&'static str> {
        check(events).violations.keys().copied().collect()
    }

    #[test]
    fn an_alert_and_its_resolution_must_be_notified() {
        let good = [fires(1), notice(2, "a", &[7], &[]), over(100), notice(105, "a", &[], &[7])];
        assert_eq!(violations(&good), [""; 0]);
        assert_eq!(violations(&good[..3]), ["never ended"]);
        assert_eq!(violations(&[fires(1), over(100), notice(105, "a", &[8], &[])]), ["lost"]);
        assert_eq!(violations(&[fires(1), over(20), notice(105, "a", &[8], &[])]), [""; 0], "it was short");
        assert_eq!(violations(&[fires(1), notice(2, "a", &[7], &[]), notice(9, "a", &[], &[7])]), ["ended wrongly"]);
    }

    #[test]
    fn each_notified_receiver_must_get_the_resolution() {
        let notified = [fires(1), notice(2, "a", &[7], &[]), notice(9, "b", &[7], &[]), over(100)];
        let ended = |receivers: &[&str]| {
            let ends = receivers.iter().map(|receiver| notice(105, receiver, &[], &[7]));
            violations(&notified.iter().cloned().chain(ends).collect::<Vec<_>>())
        };
        assert_eq!(ended(&["a", "b"]), [""; 0]);
        assert_eq!(ended(&["b"]), ["never ended"]);
    }

    #[test]
    fn a_duplicate_notification_needs_a_cause() {
        let twice = [fires(1), notice(2, "a", &[7], &[]), notice(30, "a", &[7], &[])];
        assert_eq!(violations(&twice), ["twice"]);
        let struck = |fault: &str, node: &str| {
            let nodes = vec![node.to_owned()];
            let trouble = FaultEvent { fault: fault.to_owned(), nodes, whole: false, leads: 0 };
            let [one, two, three] = twice.clone();
            check(&[one, two, event(3, Kind::Info, Action::Fault(trouble)), three])
        };
        let verdict = struck("kill", "n1");
        assert_eq!((verdict.violations.len(), verdict.figures[Cause::SenderDied.name()]), (0, 1.0));
        assert_eq!(struck("kill", "n2").violated("twice"), 1, "another node died");
        assert_eq!(struck("terminate", "n1").violated("twice"), 1, "it had time to tell the others");
        assert_eq!(struck("partition", "n2").figures[Cause::Split.name()], 1.0);
        let [one, two, three] = twice;
        let verdict = check(&[one, two, event(12, Kind::Info, Action::ContactLost), three]);
        assert_eq!((verdict.violations.len(), verdict.figures[Cause::NoContact.name()]), (0, 1.0));
    }
}
