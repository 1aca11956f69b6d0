//! Bounds the usage series of a tenant, because anyone who may read it can name any number of metrics.

use pharos_append::FreshSample;
use pharos_model::LabelSet;

/// Maximum number of usage series that a tenant has within [`WINDOW_MS`].
const SERIES_MAX: usize = 10_000;
/// A series counts for about as long as it stays in a head.
pub(super) const WINDOW_MS: i64 = 4 * 3_600_000;
/// A series counts once more for each time that its name or selector has this length.
const TEXT_BYTES_PER_SERIES: usize = 256;

/// The limit of a partition counts usage series like any other, so they get at most a tenth of it.
pub(super) fn series_max(partition_series_limit: u32) -> usize {
    SERIES_MAX.min(partition_series_limit as usize / 10)
}

/// Removes the samples of the new series that exceed `max`, and returns their number. `existing` must be sorted.
pub(super) fn remove_excess(samples: &mut Vec<FreshSample>, existing: &[LabelSet], max: usize) -> usize {
    let before = samples.len();
    let mut total = existing.iter().map(weight).sum::<usize>();
    samples.retain(|sample| {
        if existing.binary_search(&sample.labels).is_ok() {
            return true;
        }
        total += weight(&sample.labels);
        total <= max
    });
    before - samples.len()
}

fn weight(labels: &LabelSet) -> usize {
    1 + (labels.get_or_empty("metric").len() + labels.get_or_empty("selector").len()) / TEXT_BYTES_PER_SERIES
}

#[cfg(test)]
mod tests {
    use pharos_model::Sample;

    use super::*;

    #[test]
    fn only_new_series_are_removed_and_long_ones_count_more() {
        let labels = |name: &str| LabelSet::from_pairs([("metric", name)]);
        let kept = |names: &[&str]| {
            let fresh = |name: &&str| FreshSample { labels: labels(name), sample: Sample { ts: 0, value: 0.0 } };
            let mut samples: Vec<FreshSample> = names.iter().map(fresh).collect();
            let removed = remove_excess(&mut samples, &[labels("x"), labels("y")], 3);
            (samples.iter().map(|it| it.labels.get_or_empty("metric")).collect::<String>(), removed)
        };
        assert_eq!(kept(&["a", "b", "y"]), ("ay".to_owned(), 1));
        let long = "a".repeat(TEXT_BYTES_PER_SERIES);
        assert_eq!(kept(&[long.as_str(), "x"]), ("x".to_owned(), 1));
    }
}
