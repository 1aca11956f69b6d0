//! S-whole: checks that a query sees all of a scrape or none of it. Covers promise W10.
//!
//! - torn: the first and the last line of a target show different scrapes, or only one of them has ended.
//! - new series missing: the series that a visible scrape has created is not visible, and no refusal accounts for it.
//! - up apart: `up` is 1 at another time than that of the visible scrape.

use std::collections::BTreeSet;

use super::Verdict;
use crate::history::{Action, Event};

/// `refused` is the number of samples that the nodes report as refused for lack of memory. Each accounts for the new series
/// of one scrape.
pub fn check(events: &[Event], refused: usize) -> Verdict {
    let mut verdict = Verdict::new("S-whole");
    let mut seen = 0;
    let mut accounted = BTreeSet::new();

    for event in events {
        let Action::ScrapeView(view) = &event.action else { continue };
        let detail = || format!("{view:?} on {} at {} ns", event.node.as_deref().unwrap_or("?"), event.t_ns);
        seen += usize::from(view.first.is_some());

        if view.first != view.last {
            verdict.violate("torn", detail);
        }
        // While two nodes scrape a target (W5), both new series are stored, but only one sample of the others.
        if view.newest_series < view.first {
            let scrape = (&view.target, view.first);
            if accounted.len() < refused {
                accounted.insert(scrape);
            } else if !accounted.contains(&scrape) {
                verdict.violate("new series missing", detail);
            }
        }
        if view.up_ahead_ms.is_some_and(|ahead_ms| ahead_ms != 0) {
            verdict.violate("up apart", detail);
        }
    }

    verdict.count("views of a scrape", seen);
    verdict.count("scrapes whose new series was refused", accounted.len());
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
        check(&Script::default().event(0, Kind::Ok, Action::ScrapeView(view)).events, 0)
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

    #[test]
    fn each_refused_sample_accounts_for_the_new_series_of_one_scrape() {
        let mut script = Script::default();
        for scrape in [7, 7, 8] {
            let view =
                ScrapeView { first: Some(scrape), last: Some(scrape), newest_series: Some(6), ..ScrapeView::default() };
            script.event(0, Kind::Ok, Action::ScrapeView(view));
        }
        assert_eq!([0, 1, 2].map(|refused| check(&script.events, refused).violated("new series missing")), [3, 1, 0]);
    }
}
