//! The S-whole workload: a client that reads the first, the last and the newest series of each target in one query.

use std::collections::BTreeMap;

use super::pace::Pace;
use super::{Shared, wall_ms};
use crate::history::{Action, EventDetails, Kind, ScrapeView};
use crate::targets::{FIRST_METRIC, JOB, LAST_METRIC, NEW_METRIC};

/// A scrape has the timestamp of its start, so a query of the near future sees all that are stored.
const AHEAD_MS: i64 = 1000;

/// Reads the targets' series from random nodes until the run stops.
pub async fn view_scrapes_until_stopped(rate: f64, mut rng: fastrand::Rng, shared: Shared) {
    let mut pace = Pace::new(rate, shared.stop.clone());
    let process = shared.processes.next();
    let query = query();

    while pace.turn().await {
        let endpoint = shared.endpoint(&mut rng);
        // Other checkers judge whether queries may fail.
        let Ok(reading) = shared.client.query(&endpoint.api, &query, wall_ms() + AHEAD_MS).await else { continue };

        let mut views: BTreeMap<&str, ScrapeView> = BTreeMap::new();
        for (labels, value) in reading.vector() {
            let target = labels["instance"].as_str().unwrap_or_default();
            let view = views
                .entry(target)
                .or_insert_with(|| ScrapeView { target: target.to_owned(), ..ScrapeView::default() });
            match labels["part"].as_str() {
                Some("first") => view.first = value,
                Some("last") => view.last = value,
                Some("new") => view.newest_series = value,
                _ => view.up_ahead_ms = value,
            }
        }

        for view in views.into_values() {
            shared.recorder.record(process, Kind::Ok, Action::ScrapeView(view), EventDetails::node(&endpoint.node));
        }
    }
}

/// Returns a query with a selector for each field of a [`ScrapeView`].
fn query() -> String {
    let up = format!(r#"up{{job="{JOB}"}}"#);
    let parts = [
        ("first", FIRST_METRIC.to_owned()),
        ("last", LAST_METRIC.to_owned()),
        // A range ignores staleness markers, which may come late after a failover (W5).
        ("new", format!("max_over_time({NEW_METRIC}[5m1s])")),
        ("up", format!("round(1000 * (timestamp({up}) - timestamp({FIRST_METRIC}))) and {up} == 1")),
    ];
    let labelled = parts.map(|(part, expression)| {
        format!(r#"label_replace(max by (instance) ({expression}), "part", "{part}", "", "")"#)
    });
    labelled.join(" or ")
}
