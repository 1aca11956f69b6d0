//! Validates a push before it is proposed. Rejects metrics that pass the Pushgateway's own check but would make the
//! scrape of all groups fail.

use std::collections::BTreeMap;

use pharos_model::labels::quote;

use crate::command::Labels;
use crate::family::{COUNTER, GAUGE, GAUGE_HISTOGRAM, Metric, MetricFamily};
use crate::groups::FAILED;

pub fn check_readable(group: &Labels, families: &BTreeMap<String, MetricFamily>) -> Result<(), String> {
    families.iter().find_map(|(name, family)| problem_of(group, name, family)).map_or(Ok(()), Err)
}

fn problem_of(group: &Labels, name: &str, family: &MetricFamily) -> Option<String> {
    let r#type = family.r#type.unwrap_or(COUNTER);
    let shown = quote(name);
    let has_bound = |metric: &Metric| group.contains_key("le") || metric.label.iter().any(|pair| pair.name() == "le");
    if name.is_empty() {
        Some(format!("invalid metric name {shown}"))
    } else if !(COUNTER..=GAUGE_HISTOGRAM).contains(&r#type) {
        Some(format!("unknown metric type {type} of {shown}"))
    } else if name == FAILED && r#type != GAUGE {
        // Every group gets a gauge of this name when a push fails.
        Some(format!("collected metric {shown} is not a GAUGE"))
    } else if r#type == GAUGE_HISTOGRAM && family.metric.iter().any(|metric| metric.histogram.is_none()) {
        Some(format!("collected metric {shown} is not a GAUGE_HISTOGRAM"))
    } else if family.metric.iter().any(|metric| metric.histogram.is_some() && has_bound(metric)) {
        Some(format!("collected metric {shown} must not have an explicit \"le\" label"))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text;

    fn check(group: &str, body: &str, change: impl Fn(&mut MetricFamily)) -> String {
        let mut family = text::parse(body.as_bytes()).unwrap().into_values().next().unwrap();
        change(&mut family);
        let group = Labels::from([(group.to_owned(), "1".to_owned())]);
        check_readable(&group, &BTreeMap::from([(family.name().to_owned(), family)])).err().unwrap_or_default()
    }

    #[test]
    fn a_push_that_would_break_the_scrape_of_all_groups_is_rejected() {
        let histogram = "# TYPE h histogram\nh_count 1\n";
        for (found, expected) in [
            (check("job", "x 1\n", |own| own.name = Some(String::new())), "invalid metric name"),
            (check("job", "x 1\n", |own| own.r#type = Some(9)), "unknown metric type 9"),
            (check("job", "x 1\n", |own| own.r#type = Some(GAUGE_HISTOGRAM)), "is not a GAUGE_HISTOGRAM"),
            (check("job", "push_failure_time_seconds 1\n", |_| ()), "is not a GAUGE"),
            (check("le", histogram, |_| ()), "explicit \"le\" label"),
        ] {
            assert!(found.contains(expected), "{found}: {expected}");
        }
        assert_eq!(check("job", histogram, |own| own.name = Some("a.b".into())), "");
    }
}
