//! Q-partial: checks that a query result is complete, is flagged as partial, or is an error. It must never be silently
//! incomplete. Covers promises Q1 and Q2.
//!
//! The query counts all samples of W-set. The count must include those acknowledged before the query began, and may
//! include those sent before it finished.

use super::Verdict;
use super::elements::Elements;
use crate::history::{Action, Event, Samples, operations};

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("Q-partial");
    let elements = Elements::of(events, samples_of);
    let mut acked: Vec<u64> = elements.all.iter().filter_map(|element| element.acked_ns).collect();
    let mut sent: Vec<u64> = elements.all.iter().map(|element| element.invoked_ns).collect();
    acked.sort_unstable();
    sent.sort_unstable();
    let mut complete = 0;
    let mut flagged = 0;
    let mut errors = 0;
    for operation in operations(events, |action| matches!(action, Action::Count(_))) {
        let Some(event) = operation.ok() else {
            errors += 1;
            continue;
        };
        let Action::Count(result) = event.action else { continue };
        let least = acked.partition_point(|&at| at < operation.invoke.t_ns) as u64;
        let most = sent.partition_point(|&at| at <= event.t_ns) as u64;
        let count = result.count.unwrap_or(0);
        let about = || format!("{count} of {least} to {most} from {:?} at {} ns", event.node, event.t_ns);
        if count > most {
            verdict.violate("too many", about);
        } else if result.flagged {
            flagged += 1;
        } else if count < least {
            verdict.violate("silently short", about);
        } else {
            complete += 1;
        }
    }
    verdict.count("complete", complete);
    verdict.count("flagged", flagged);
    verdict.count("errors", errors);
    for kind in ["silently short", "too many"] {
        verdict.count(kind, verdict.violated(kind));
    }
    verdict.unknown_if(complete == 0);
    verdict
}

fn samples_of(action: &Action) -> Option<&Samples> {
    if let Action::Add(samples) = action { Some(samples) } else { None }
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::check::Outcome;
    use crate::history::{Count, Kind};

    /// Checks a history of two acknowledged samples, one sample of unknown outcome, and then a count.
    fn counted(kind: Kind, count: u64, flagged: bool) -> Verdict {
        let mut script = Script::default();
        script.add(1, Kind::Ok).add(2, Kind::Ok).add(3, Kind::Info);
        check(&script.op(kind, Action::Count(Count { count: Some(count), flagged })).events)
    }

    #[test]
    fn a_complete_response_lies_between_acknowledged_and_sent() {
        assert_eq!(counted(Kind::Ok, 2, false).outcome, Outcome::Holds);
        assert_eq!(counted(Kind::Ok, 3, false).outcome, Outcome::Holds);
    }

    #[test]
    fn an_incomplete_response_must_be_flagged() {
        assert_eq!(counted(Kind::Ok, 1, false).violated("silently short"), 1);
        let flagged = counted(Kind::Ok, 1, true);
        assert_eq!((flagged.outcome, flagged.figures["flagged"]), (Outcome::Unknown, 1.0));
    }

    #[test]
    fn too_many_are_wrong_even_when_flagged() {
        assert_eq!(counted(Kind::Ok, 4, false).violated("too many"), 1);
        assert_eq!(counted(Kind::Ok, 4, true).violated("too many"), 1);
    }

    #[test]
    fn an_error_is_not_a_violation() {
        let found = counted(Kind::Fail, 0, false);
        assert_eq!((found.violations.len(), found.figures["errors"]), (0, 1.0));
    }
}
