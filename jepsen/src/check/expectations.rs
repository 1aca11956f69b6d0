//! D-state: checks what a disaster's script expected besides samples, such as deletions, silences and refusals.

use super::Verdict;
use crate::history::{Action, Event};

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("D-state");
    let mut count = 0;
    for event in events {
        let Action::Observation { subject, expected, found } = &event.action else { continue };
        count += 1;
        if expected != found {
            verdict.violate("unexpected", || format!("{subject}: expected {expected}, found {found}"));
        }
    }
    verdict.count("observations", count);
    verdict.unknown_if(count == 0);
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::check::Outcome;
    use crate::history::Kind;

    #[test]
    fn every_observation_must_be_the_expected_one() {
        let silences =
            |found: &str| Action::Observation { subject: "silences".into(), expected: "1".into(), found: found.into() };
        let mut script = Script::default();
        assert_eq!(check(&script.events).outcome, Outcome::Unknown);
        assert_eq!(check(&script.event(0, Kind::Info, silences("1")).events).outcome, Outcome::Holds);
        assert_eq!(check(&script.event(0, Kind::Info, silences("0")).events).violated("unexpected"), 1);
    }
}
