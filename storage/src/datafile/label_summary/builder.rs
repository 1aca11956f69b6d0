//! Builds a summary from the indexes of new files and the entries of an earlier summary.

use std::collections::{BTreeMap, BTreeSet};

use parquet::bloom_filter::Sbbf;
use pharos_model::labels::METRIC_NAME;
use roaring::RoaringBitmap;

use super::{FileLabels, ITEM_BYTES, LabelSummary, filter_bytes, filter_key};
use crate::datafile::Index;
use crate::disk_cache::FileId;

/// The values of a label are listed if they have at most this many bytes in a file. Others go into its filter.
const LISTED_BYTES_MAX: usize = 512;
/// The same for metric names, which change little and which every editor asks for.
const METRIC_NAMES_BYTES_MAX: usize = 1 << 20;
/// With this, at most one of 2,000 files is opened in vain. The size is then rounded up to a power of two.
const FILTER_BITS_PER_VALUE: usize = 20;
/// What a listed value takes beside its text, and what each file that has it adds.
const VALUE_BYTES: usize = 4;
const POSITION_BYTES: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct SummaryBuilder {
    /// The entries that have each value of each label. The empty value stands for those in a filter.
    labels: BTreeMap<String, BTreeMap<String, Vec<u32>>>,
    filters: Vec<Sbbf>,
    files: BTreeMap<FileId, u32>,
    bytes: usize,
}

impl SummaryBuilder {
    /// Starts with what `earlier` knows of the `kept` files. Nothing remains of its other files.
    pub(crate) fn from_earlier(earlier: &LabelSummary, kept: &BTreeSet<FileId>) -> Self {
        let mut builder = Self::default();
        let mut new_entries = BTreeMap::new();
        for (id, entry) in earlier.files.iter().filter(|(id, _)| kept.contains(id)) {
            let labels = &earlier.entries[*entry as usize];
            let entry = *new_entries.entry(entry).or_insert_with(|| {
                for (name, positions) in &earlier.labels {
                    let values = labels.listed.range(positions.clone()).map(|at| earlier.values.get(at as usize));
                    builder.list(name, values);
                }
                builder.end_entry(labels.filter.clone())
            });
            builder.files.insert(*id, entry);
        }
        builder
    }

    pub(crate) fn contains(&self, id: FileId) -> bool {
        self.files.contains_key(&id)
    }

    /// Estimates the memory of the finished summary.
    pub(crate) fn summary_bytes(&self) -> usize {
        self.bytes + (self.labels.len() + self.filters.len() + self.files.len()) * ITEM_BYTES
    }

    pub(crate) fn add(&mut self, id: FileId, index: &Index) {
        let is_small = |name: &&str| {
            let bytes_max = if *name == METRIC_NAME { METRIC_NAMES_BYTES_MAX } else { LISTED_BYTES_MAX };
            index.values(name).map(str::len).sum::<usize>() <= bytes_max
        };
        let (small, large): (Vec<_>, Vec<_>) = index.names().partition(is_small);
        let filtered: usize = large.iter().map(|name| index.value_count(name)).sum();
        let mut filter = Sbbf::new_with_num_of_bytes(filtered * FILTER_BITS_PER_VALUE / 8);
        for name in small {
            self.list(name, index.values(name));
        }
        for name in large {
            self.list(name, [""].into_iter());
            index.values(name).for_each(|value| filter.insert(&filter_key(name, value)));
        }
        let entry = self.end_entry(filter);
        self.files.insert(id, entry);
    }

    /// Adds a file that has the same series as `other`. Returns false if `other` has not been added.
    pub(crate) fn add_like(&mut self, id: FileId, other: FileId) -> bool {
        let entry = self.files.get(&other).copied();
        self.files.extend(entry.map(|entry| (id, entry)));
        entry.is_some()
    }

    pub(crate) fn finish(self) -> LabelSummary {
        let entries = self.filters.into_iter().map(|filter| FileLabels { listed: RoaringBitmap::new(), filter });
        let mut summary = LabelSummary { entries: entries.collect(), files: self.files, ..LabelSummary::default() };
        for (name, mut values) in self.labels.into_iter().filter(|(_, values)| !values.is_empty()) {
            values.entry(String::new()).or_default();
            let start = summary.values.len() as u32;
            for (position, (value, entries)) in (start..).zip(values) {
                summary.values.push(&value);
                for entry in entries {
                    summary.entries[entry as usize].listed.insert(position);
                }
            }
            summary.labels.insert(name, start..summary.values.len() as u32);
        }
        summary
    }

    /// Lists values for the entry being built.
    fn list<'a>(&mut self, name: &str, values: impl Iterator<Item = &'a str>) {
        let known = self.labels.entry(name.to_owned()).or_default();
        for value in values {
            let entries = known.entry(value.to_owned()).or_default();
            self.bytes += POSITION_BYTES + if entries.is_empty() { VALUE_BYTES + value.len() } else { 0 };
            entries.push(self.filters.len() as u32);
        }
    }

    fn end_entry(&mut self, filter: Sbbf) -> u32 {
        self.bytes += filter_bytes(&filter);
        self.filters.push(filter);
        self.filters.len() as u32 - 1
    }
}
