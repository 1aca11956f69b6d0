//! S-whole: checks that a query sees all of a scrape or none of it. Covers promise W10.
//!
//! - torn: the first and the last line of a target show different scrapes, or only one of them has ended.
//! - new series missing: the series that a visible scrape has created is not visible.
//! - up apart: `up` is 1 at another time than that of the visible scrape.

use super::Verdict;
use crate::history::{Action, Event};

pub fn check(events: &[Event]) -> Verdict {
    let mut verdict = Verdict::new("S-whole");
    let mut seen = 0;

    for event in events {
        let Action::ScrapeView(view) = &event.action else { continue };
        let detail = || format!("{view:?} on {} at {} ns", event.node.as_deref().unwrap_or("?"), event.t_ns);
        seen += usize::from(view.first.is_some());

        if view.first != view.last {
            verdict.violate("torn", detail);
        }
        // While two nodes scrape a target (W5), both new series are stored, but only one sample of the others.
        if view.newest_series < view.first {
            verdict.violate("new series missing", detail);
        }
        if view.up_ahead_ms.is_some_and(|ahead_ms| ahead_ms != 0) {
            verdict.violate("up apart", detail);
        }
    }

    verdict.count("views of a scrape", seen);
    verdict.unknown_if(seen == 0);
    verdict
}

#[cfg(test)]
mod tests {
    use super::super::testing::Script;
    use super::*;
    use crate::check::Outcome;
    use crate::history::{Kind, ScrapeView};

    fn verdict(change: fn(&mut ScrapeView)) -> Verdict {
        let mut view = ScrapeView {
            target: "t".into(),
            first: Some(7),
            last: Some(7),
            newest_series: Some(7),
            up_ahead_ms: Some(0),
        };
        change(&mut view);
        check(&Script::default().event(0, Kind::Ok, Action::ScrapeView(view)).events)
    }

    #[test]
    fn a_whole_scrape_holds_and_none_proves_nothing() {
        assert_eq!(verdict(|_| {}).outcome, Outcome::Holds);
        assert_eq!(verdict(|view| view.newest_series = Some(8)).outcome, Outcome::Holds);
        assert_eq!(verdict(|view| *view = ScrapeView::default()).outcome, Outcome::Unknown);
    }

    #[test]
    fn each_part_that_lags_is_a_violation() {
        assert_eq!(verdict(|view| view.last = Some(6)).violated("torn"), 1);
        assert_eq!(verdict(|view| view.first = None).violated("torn"), 1);
        assert_eq!(verdict(|view| view.newest_series = None).violated("new series missing"), 1);
        assert_eq!(verdict(|view| view.up_ahead_ms = Some(-2000)).violated("up apart"), 1);
    }
}
