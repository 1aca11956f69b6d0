//! W-forward: checks that the remote write destination has every acknowledged sample of W-set, and no other. Covers
//! promise W6.

use super::Verdict;
use super::elements::Elements;
use super::set::samples_of;
use crate::history::{Action, Event};

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("W-forward");
    let elements = Elements::of(events, samples_of);
    let mut has_arrived = vec![false; elements.all.len()];
    for event in events {
        let Action::Forwarded(read) = &event.action else { continue };
        for sample in read.samples.iter() {
            match elements.find(sample, event.t_ns) {
                Some(at) => has_arrived[at] = true,
                None => verdict.violate("phantom", || format!("{sample:?} is at the destination")),
            }
        }
    }
    let acked: Vec<_> = elements.all.iter().zip(has_arrived).filter(|(it, _)| it.acked_ns.is_some()).collect();
    for (element, _) in acked.iter().filter(|(_, has_arrived)| !has_arrived) {
        verdict.violate("lost", || format!("{:?} did not reach the destination", element.sample));
    }
    verdict.count("acked", acked.len());
    verdict.unknown_if(acked.is_empty());
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, read};
    use super::*;
    use crate::history::Kind;

    #[test]
    fn the_destination_needs_the_acknowledged_samples_and_may_have_uncertain_ones() {
        let violations = |arrived: &[i64]| {
            let mut script = Script::default();
            script.add(1, Kind::Ok).add(2, Kind::Info).event(0, Kind::Ok, Action::Forwarded(read(arrived)));
            ["lost", "phantom"].map(|kind| check(&script.events).violated(kind))
        };
        assert_eq!([&[1][..], &[1, 2], &[2], &[1, 3]].map(violations), [[0, 0], [0, 0], [1, 0], [0, 1]]);
    }
}
