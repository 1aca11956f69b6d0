//! M3: checks that a series accepts writes again soon after any fault of one node, as long as a quorum of nodes is
//! alive.
//!
//! The check uses the W-append writers, each of which writes to one partition. Periods without a quorum are excluded.

use std::collections::BTreeSet;

use super::Verdict;
use super::limit::Limit;
use super::write_gaps::silences;
use crate::history::{Event, excused_ns, outages};

/// Checks every gap between acknowledged writes against `limit`. Without a limit, the longest gap is only reported.
pub fn check(events: &[Event], limit: Option<Limit>) -> Verdict {
    let mut verdict = Verdict::new("M3-silence");
    let outages = outages(events);
    let all = silences(events);
    let mut longest = 0;
    let mut beyond = 0;
    for silence in &all {
        let excused = excused_ns(&outages, &(silence.from_ns..silence.until_ns));
        let ns = (silence.until_ns - silence.from_ns).saturating_sub(excused);
        longest = longest.max(ns);
        beyond += usize::from(limit.is_some_and(|limit| limit.is_beyond_promise(ns)));
        if limit.is_some_and(|limit| limit.is_broken(ns)) {
            verdict.violate("silent", || {
                format!("series {} for {:.1} s until {} ns", silence.series, ns as f64 / 1e9, silence.until_ns)
            });
        }
    }
    let writers: BTreeSet<u32> = all.iter().map(|silence| silence.series).collect();
    verdict.count("writers", writers.len());
    verdict.figure("longest silence s", longest as f64 / 1e9);
    if let Some(limit) = limit {
        verdict.limit(limit, beyond);
    }
    verdict.unknown_if(writers.is_empty());
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Script, sample};
    use super::*;
    use std::time::Duration;

    use crate::check::Outcome;
    use crate::history::{Action, FaultEvent, Kind};

    /// Checks a history with acknowledgements at the given seconds, and an outage from second 10 to second 20.
    fn verdict(acks: &[u64], limit: Option<Limit>) -> Verdict {
        let trouble = || FaultEvent { fault: "kill-all".into(), nodes: Vec::new(), whole: true, leads: 0 };
        let mut script = Script::default();
        for _ in acks {
            script.event(0, Kind::Ok, Action::Append([sample(1)].into_iter().collect()));
        }
        script.event(1, Kind::Info, Action::Fault(trouble())).event(1, Kind::Info, Action::Heal(trouble()));
        let times = acks.iter().copied().chain([10, 20]);
        script.events.iter_mut().zip(times).for_each(|(event, second)| event.t_ns = second * 1_000_000_000);
        script.events.sort_by_key(|event| event.t_ns);
        check(&script.events, limit)
    }

    #[test]
    fn the_longest_unavailability_is_judged_against_the_limit() {
        let judged = |judged| Some(Limit { promised: Duration::from_secs(5), judged: Duration::from_secs(judged) });
        assert_eq!(verdict(&[1, 5, 9, 23], judged(5)).outcome, Outcome::Holds);
        assert_eq!(verdict(&[1, 7, 9, 23], judged(5)).violated("silent"), 1);
        let found = verdict(&[1, 7, 9, 23], judged(6));
        assert_eq!((found.outcome, found.figures["beyond the promise"]), (Outcome::Holds, 1.0));
        assert_eq!(verdict(&[1, 9, 26], None).figures["longest silence s"], 8.0);
    }
}
