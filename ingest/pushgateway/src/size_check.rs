//! Checks the size of a push before it is proposed.
//!
//! Applying a push copies the grouping labels into each metric, and a scrape repeats names and labels on each line. A
//! small request can therefore grow a thousandfold on every replica. The checks that run during apply must be the same
//! in all releases, so these limits are enforced by the node that receives the request.

use std::collections::BTreeMap;

use prost::Message;

use crate::command::Labels;
use crate::family::{Metric, MetricFamily};
use crate::limits::{GROUP_BYTES_MAX, InvalidPush, LABEL_FRAMING_BYTES, LABELS_MAX, TEXT_BYTES_MAX};

pub fn check_size(group: &Labels, families: &BTreeMap<String, MetricFamily>) -> Result<(), InvalidPush> {
    let group_bytes: usize = group.iter().map(|(name, value)| name.len() + value.len() + LABEL_FRAMING_BYTES).sum();
    let metrics = || families.iter().flat_map(|(name, family)| family.metric.iter().map(move |metric| (name, metric)));
    let pushed_bytes: usize = families.values().map(Message::encoded_len).sum();
    if pushed_bytes.max(group_bytes * metrics().count()) > GROUP_BYTES_MAX {
        return Err(InvalidPush::GroupTooLarge);
    }

    let mut text_bytes = 0;
    for (name, metric) in metrics() {
        let own = || metric.label.iter().filter(|pair| !group.contains_key(pair.name()));
        if group.len() + own().count() > LABELS_MAX {
            return Err(InvalidPush::TooManyLabels);
        }
        let own_bytes: usize = own().map(|pair| pair.name().len() + pair.value().len() + LABEL_FRAMING_BYTES).sum();
        text_bytes += lines(metric) * (name.len() + group_bytes + own_bytes);
    }

    if text_bytes > TEXT_BYTES_MAX {
        return Err(InvalidPush::TextTooLarge);
    }
    Ok(())
}

/// Returns the approximate number of lines of a metric in the text format.
fn lines(metric: &Metric) -> usize {
    let buckets = metric.histogram.as_ref().map_or(0, |histogram| histogram.bucket.len());
    1 + buckets + metric.summary.as_ref().map_or(0, |summary| summary.quantile.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::too_many_labels;
    use crate::{parse_protobuf, parse_text};

    fn checked(job: &str, body: &str) -> Result<(), InvalidPush> {
        check_size(&Labels::from([("job".into(), job.into())]), &parse_text(body.as_bytes())?)
    }

    fn series(count: usize) -> String {
        (0..count).map(|i| format!("m{{i=\"{i}\"}} 1\n")).collect()
    }

    #[test]
    fn parsers_stop_at_the_size_of_a_group() {
        assert!(InvalidPush::GroupTooLarge.to_string().contains(&GROUP_BYTES_MAX.to_string()));
        assert_eq!(checked("a", &series(10_000)), Ok(()));
        assert_eq!(parse_text(series(100_000).as_bytes()).unwrap_err(), InvalidPush::GroupTooLarge);
        assert_eq!(parse_protobuf(&vec![0; 2 << 20]).unwrap_err(), InvalidPush::GroupTooLarge);
    }

    #[test]
    fn grouping_labels_count_once_for_each_metric() {
        assert_eq!(checked(&"j".repeat(50_000), &series(100)).unwrap_err(), InvalidPush::GroupTooLarge);
    }

    #[test]
    fn a_metric_has_no_more_labels_than_a_series() {
        let line = |count| format!("m{{{}}} 1\n", (0..count).map(|i| format!("l{i}=\"v\",")).collect::<String>());
        assert_eq!(checked("a", &line(4095)), Ok(()));
        assert_eq!(checked("a", &line(4096)), Err(InvalidPush::TooManyLabels));
        assert!(parse_text(line(40_000).as_bytes()).unwrap_err().to_string().ends_with(&too_many_labels()));
    }

    #[test]
    fn a_long_name_counts_once_for_each_metric() {
        let family = MetricFamily { metric: vec![Metric::default(); 1000], ..MetricFamily::default() };
        let error = check_size(&Labels::new(), &BTreeMap::from([("n".repeat(100_000), family)])).unwrap_err();
        assert_eq!(error, InvalidPush::TextTooLarge);
    }
}
