//! Statistics of a tenant's heads, aggregated over all partitions.

use std::collections::HashMap;

use pharos_model::TimestampMs;
use pharos_storage::index::stats::{DistinctValues, IndexStats, LabelValues, NamedCount};

#[derive(Clone, Debug, Default)]
pub struct HeadStats {
    pub index: IndexStats,
    pub chunks: usize,
    /// `None` while the heads are empty.
    pub min_ts: Option<TimestampMs>,
    pub max_ts: Option<TimestampMs>,
}

type Counts = HashMap<String, u64>;

/// The totals of several partitions. Each series is in exactly one partition, but label values may occur in all of
/// them.
#[derive(Debug, Default)]
pub(crate) struct HeadStatsTotals {
    series: usize,
    chunks: usize,
    min_ts: Option<TimestampMs>,
    max_ts: Option<TimestampMs>,
    series_by_metric: Counts,
    value_bytes_by_label: Counts,
    series_by_pair: Counts,
    values_by_label: HashMap<String, ValueCount>,
}

/// The cardinality of one label.
#[derive(Debug, Default)]
struct ValueCount {
    /// The largest count in any one partition, which is a lower bound. `sum` is the upper bound.
    most: u64,
    sum: u64,
    distinct: DistinctValues,
}

impl ValueCount {
    fn count(&self) -> u64 {
        self.distinct.count().clamp(self.most, self.sum)
    }
}

impl HeadStatsTotals {
    pub(crate) fn add(&mut self, part: HeadStats) {
        let HeadStats { index, chunks, min_ts, max_ts } = part;
        self.series += index.series;
        self.chunks += chunks;
        self.min_ts = self.min_ts.into_iter().chain(min_ts).min();
        self.max_ts = self.max_ts.max(max_ts);

        add(&mut self.series_by_metric, index.series_by_metric);
        add(&mut self.value_bytes_by_label, index.value_bytes_by_label);
        add(&mut self.series_by_pair, index.series_by_pair);

        for LabelValues { name, count, distinct } in index.label_values {
            let values = self.values_by_label.entry(name).or_default();
            values.most = values.most.max(count);
            values.sum += count;
            values.distinct.merge(distinct);
        }
    }

    /// Returns the statistics with the `limit` largest entries of each list.
    pub(crate) fn largest(self, limit: usize) -> HeadStats {
        let values: Vec<NamedCount> =
            self.values_by_label.into_iter().map(|(name, values)| (name, values.count())).collect();
        let index = IndexStats {
            series: self.series,
            label_pairs: values.iter().map(|(_, count)| *count as usize).sum(),
            series_by_metric: largest(self.series_by_metric, limit),
            values_by_label: largest(values, limit),
            value_bytes_by_label: largest(self.value_bytes_by_label, limit),
            series_by_pair: largest(self.series_by_pair, limit),
            label_values: Vec::new(),
        };
        HeadStats { index, chunks: self.chunks, min_ts: self.min_ts, max_ts: self.max_ts }
    }
}

fn add(total: &mut Counts, part: Vec<NamedCount>) {
    for (name, count) in part {
        *total.entry(name).or_default() += count;
    }
}

fn largest(counts: impl IntoIterator<Item = NamedCount>, limit: usize) -> Vec<NamedCount> {
    let mut list: Vec<NamedCount> = counts.into_iter().collect();
    list.sort_by(|(a_name, a), (b_name, b)| b.cmp(a).then_with(|| a_name.cmp(b_name)));
    list.truncate(limit);
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(values: &[(&str, u64)]) -> HeadStats {
        let label =
            |&(name, count): &(&str, u64)| LabelValues { name: name.to_owned(), count, ..LabelValues::default() };
        let label_values = values.iter().map(label).collect();
        HeadStats { index: IndexStats { label_values, ..IndexStats::default() }, ..HeadStats::default() }
    }

    #[test]
    fn without_hashes_the_largest_partition_counts() {
        let mut totals = HeadStatsTotals::default();
        totals.add(part(&[("zone", 3), ("job", 1)]));
        totals.add(part(&[("zone", 2), ("pod", 9)]));
        let stats = totals.largest(2).index;
        assert_eq!(stats.values_by_label, [("pod".to_owned(), 9), ("zone".to_owned(), 3)]);
        assert_eq!(stats.label_pairs, 13);
    }
}
