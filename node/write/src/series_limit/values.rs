//! Finds the label that makes a metric explode: one of which a single target keeps bringing values that the metric has
//! never had. The pods of a rollout bring one value each of the labels that describe them, and repeat all other values.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use pharos_model::LabelSet;
use pharos_model::labels::METRIC_NAME;

/// The labels that tell targets apart. An exporter such as kube-state-metrics describes many pods.
const TARGET_LABELS: [&str; 3] = ["job", "instance", "pod"];
/// These labels have a fixed set of values for each metric.
const FIXED_LABELS: [&str; 3] = [METRIC_NAME, "le", "quantile"];
/// A label explodes once one target has brought this many new values.
const NEW_VALUES_MIN: usize = 10;
/// Maximum number of series of a batch that are examined, and of the values that are taken from one label of one target.
const SAMPLED_SERIES_MAX: usize = 10_000;
const SAMPLED_VALUES_MAX: usize = 2 * NEW_VALUES_MIN;
/// A sample takes no more values once it has this size.
const SAMPLE_BYTES_FULL: usize = 64 << 10;
/// Maximum number of values that are remembered for one tenant. Beyond it, all are forgotten.
const REMEMBERED_MAX: usize = 16_384;

/// A metric name, a label name and a value.
pub(crate) type LabelValue = [String; 3];

/// A label of one metric in one target.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin<'a> {
    pub metric: &'a str,
    pub label: &'a str,
    target: [&'a str; 3],
}

impl<'a> Origin<'a> {
    pub(super) fn job(self) -> &'a str {
        self.target[0]
    }
}

/// Label values of new series, of which the leaders can say whether they are new too.
#[derive(Debug, Default)]
pub(crate) struct ValueSample<'a>(Vec<(Origin<'a>, &'a str)>);

impl<'a> ValueSample<'a> {
    /// Takes values from new series, beginning with the labels that vary most within a target.
    pub(crate) fn from_series(series: &[&'a LabelSet]) -> Self {
        let mut values = BTreeMap::<Origin<'a>, BTreeSet<&'a str>>::new();
        for &labels in series.iter().step_by(series.len().div_ceil(SAMPLED_SERIES_MAX).max(1)) {
            let metric = labels.get_or_empty(METRIC_NAME);
            let target = TARGET_LABELS.map(|name| labels.get_or_empty(name));
            for label in labels.iter() {
                if TARGET_LABELS.contains(&label.name) || FIXED_LABELS.contains(&label.name) {
                    continue;
                }
                let taken = values.entry(Origin { metric, label: label.name, target }).or_default();
                if taken.len() < SAMPLED_VALUES_MAX {
                    taken.insert(label.value);
                }
            }
        }

        let mut values: Vec<_> = values.into_iter().collect();
        values.sort_by_key(|(_, values)| std::cmp::Reverse(values.len()));
        let mut sample = Vec::new();
        let mut bytes = 0;
        for (origin, values) in values {
            for value in values {
                if bytes >= SAMPLE_BYTES_FULL {
                    return Self(sample);
                }
                bytes += origin.metric.len() + origin.label.len() + value.len();
                sample.push((origin, value));
            }
        }
        Self(sample)
    }

    pub(crate) fn values(&self) -> Vec<LabelValue> {
        self.0.iter().map(|(origin, value)| [origin.metric, origin.label, *value].map(str::to_owned)).collect()
    }
}

/// The new values that the targets of one tenant have brought, by their hashes.
#[derive(Debug, Default)]
pub(super) struct NewValues {
    seen: HashSet<u64>,
    by_origin: HashMap<u64, usize>,
}

impl NewValues {
    /// Adds the values of a sample, apart from those at the `known` positions. Returns the labels that explode.
    pub(super) fn add<'a>(&mut self, sample: &ValueSample<'a>, known: &BTreeSet<usize>) -> Vec<Origin<'a>> {
        if self.seen.len() >= REMEMBERED_MAX {
            *self = Self::default();
        }

        let mut exploding = Vec::new();
        for (at, (origin, value)) in sample.0.iter().enumerate() {
            if known.contains(&at) || !self.seen.insert(hash_of((origin, value))) {
                continue;
            }
            let count = self.by_origin.entry(hash_of(origin)).or_default();
            *count += 1;
            if *count >= NEW_VALUES_MIN && exploding.last() != Some(origin) {
                exploding.push(*origin);
            }
        }
        exploding
    }
}

fn hash_of(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
