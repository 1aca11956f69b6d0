//! A-pending: checks that the `for` timer of an alert whose condition always holds never restarts. Covers promise A4.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{Action, Event};

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("A-pending");
    let mut first = BTreeMap::new();
    for event in events {
        let Action::Pending { alert, since } = &event.action else { continue };
        let first = *first.entry(alert).or_insert(since);
        if first != since {
            verdict.violate("restarted", || format!("{alert} was pending since {first}, and then since {since}"));
        }
    }
    verdict.count("alerts", first.len());
    verdict.unknown_if(first.is_empty());
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::check::Outcome;
    use crate::history::Kind;

    #[test]
    fn each_alert_has_one_start() {
        let mut script = Script::default();
        assert_eq!(check(&script.events).outcome, Outcome::Unknown);
        let mut report = |alert: &str, since: &str| {
            script.event(0, Kind::Ok, Action::Pending { alert: alert.into(), since: since.into() });
            check(&script.events).violated("restarted")
        };
        assert_eq!([report("a", "1"), report("b", "2"), report("a", "1"), report("a", "2")], [0, 0, 0, 1]);
    }
}
