//! Cardinality statistics of the index, for `/api/v1/status/tsdb`.

use pharos_model::labels::METRIC_NAME;
use roaring::RoaringBitmap;

use super::Index;
use super::PairId;
pub use super::distinct_values::DistinctValues;

/// A name and its count.
pub type NamedCount = (String, u64);

/// The number of distinct values of one label.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LabelValues {
    pub name: String,
    pub count: u64,
    /// A sketch for counting distinct values across several indexes.
    pub distinct: DistinctValues,
}

/// The top entries of each cardinality statistic. Each list of counts is in descending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IndexStats {
    pub series: usize,
    pub label_pairs: usize,
    pub series_by_metric: Vec<NamedCount>,
    pub values_by_label: Vec<NamedCount>,
    /// The value counts of all labels, not only the top entries.
    pub label_values: Vec<LabelValues>,
    /// Bytes of all values of a label, counted once for each series that has them.
    pub value_bytes_by_label: Vec<NamedCount>,
    /// Keyed `name=value`.
    pub series_by_pair: Vec<NamedCount>,
}

impl Index {
    pub(crate) fn series_of_metric(&self, metric: &str) -> u64 {
        self.pairs.find(METRIC_NAME, metric).map_or(0, |pair| self.postings[pair.0 as usize].len())
    }

    pub(crate) fn series_of_metric_among(&self, metric: &str, slots: &RoaringBitmap) -> u64 {
        self.pairs.find(METRIC_NAME, metric).map_or(0, |pair| self.postings[pair.0 as usize].intersection_len(slots))
    }

    /// Returns whether a series of the metric has this label.
    pub(crate) fn metric_has(&self, metric: &str, name: &str, value: &str) -> bool {
        let postings = |name: &str, value: &str| Some(&self.postings[self.pairs.find(name, value)?.0 as usize]);
        postings(METRIC_NAME, metric).zip(postings(name, value)).is_some_and(|(a, b)| a.common_len(b) > 0)
    }

    /// Returns the `limit` metrics with the most series, largest first.
    pub(crate) fn largest_metrics(&self, limit: usize) -> Vec<NamedCount> {
        let mut largest = Vec::new();
        for &pair in self.pairs.of_name(METRIC_NAME) {
            let series = self.postings[pair as usize].len();
            if series > 0 {
                insert_if_larger(&mut largest, limit, series, || self.pairs.value(PairId(pair)).to_owned());
            }
        }
        largest
    }

    /// Returns the job and the instance of each target that has at least `series_min` series.
    pub(crate) fn large_targets(&self, series_min: u64) -> Vec<(String, String)> {
        let large =
            |name| self.pairs.of_name(name).iter().filter(|pair| self.postings[**pair as usize].len() >= series_min);
        let value = |pair: u32| self.pairs.value(PairId(pair)).to_owned();
        let mut found = Vec::new();
        for (&instance, &job) in large("instance").flat_map(|instance| large("job").map(move |job| (instance, job))) {
            let mut series = RoaringBitmap::new();
            self.postings[instance as usize].union_into(&mut series);
            self.postings[job as usize].intersect_into(&mut series);
            if series.len() >= series_min {
                found.push((value(job), value(instance)));
            }
        }
        found
    }

    /// Returns the statistics, with the `limit` largest entries in each list.
    pub(crate) fn stats(&self, limit: usize) -> IndexStats {
        let mut stats = IndexStats { series: self.len(), ..IndexStats::default() };
        for (name, pairs) in self.pairs.names() {
            let mut bytes = 0;
            let mut values = 0;
            let mut distinct = DistinctValues::default();
            for &pair in pairs {
                let series = self.postings[pair as usize].len();
                if series == 0 {
                    continue;
                }

                let value = self.pairs.value(PairId(pair));
                values += 1;
                distinct.insert(value);
                bytes += value.len() as u64 * series;
                insert_if_larger(&mut stats.series_by_pair, limit, series, || format!("{name}={value}"));
                if name == METRIC_NAME {
                    insert_if_larger(&mut stats.series_by_metric, limit, series, || value.to_owned());
                }
            }

            stats.label_pairs += values as usize;
            if values > 0 {
                insert_if_larger(&mut stats.values_by_label, limit, values, || name.to_owned());
                insert_if_larger(&mut stats.value_bytes_by_label, limit, bytes, || name.to_owned());
                stats.label_values.push(LabelValues { name: name.to_owned(), count: values, distinct });
            }
        }
        stats
    }
}

/// Inserts a count into a descending list if it is among the `limit` largest.
fn insert_if_larger(list: &mut Vec<NamedCount>, limit: usize, count: u64, name: impl FnOnce() -> String) {
    let at = list.partition_point(|(_, other)| *other >= count);
    if at < limit {
        list.insert(at, (name(), count));
        list.truncate(limit);
    }
}
