//! The labels of all data files of one manifest, in a form that is far smaller than their indexes.
//!
//! A summary lists the metric names of each file and the values of its small labels, and has a Bloom filter of the other
//! values. Layout: `docs/format/label-summary.md`.
//!
//! Invariant: an entry describes an immutable file, which it names by key and checksum. A summary of any age is therefore
//! correct, and a file that it lacks is simply read.

mod builder;
mod codec;

use std::collections::BTreeMap;
use std::ops::Range;

use parquet::bloom_filter::Sbbf;
use pharos_model::{MatchOp, Matcher, StringList};
use roaring::RoaringBitmap;

pub(crate) use self::builder::SummaryBuilder;
use crate::disk_cache::FileId;

/// What an entry, a label or the name of a file takes in memory beside its contents.
const ITEM_BYTES: usize = 96;
const FILTER_BLOCK_BYTES: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct LabelSummary {
    /// For each label name, the positions of its listed values in `values`.
    labels: BTreeMap<String, Range<u32>>,
    /// The sorted values of each label. The first is always empty, and stands for all those that are in a filter.
    values: StringList,
    entries: Vec<FileLabels>,
    /// The entry of each file. A raw file and its downsampled files share one.
    files: BTreeMap<FileId, u32>,
}

/// The labels of one file.
#[derive(Debug)]
pub(crate) struct FileLabels {
    /// Positions in the values of the summary.
    pub listed: RoaringBitmap,
    filter: Sbbf,
}

/// What a file must have for a matcher to match any of its series.
#[derive(Debug)]
pub(crate) struct Requirement {
    label: Range<u32>,
    /// For each possible value, its position if it is listed and its key in a filter. `None` if any value may match.
    values: Option<Vec<(Option<u32>, Vec<u8>)>>,
}

impl LabelSummary {
    pub(crate) fn file(&self, id: FileId) -> Option<&FileLabels> {
        self.files.get(&id).map(|entry| &self.entries[*entry as usize])
    }

    pub(crate) fn file_ids(&self) -> impl Iterator<Item = FileId> {
        self.files.keys().copied()
    }

    /// Returns `None` if the matcher also matches series without its label.
    pub(crate) fn requirement(&self, matcher: &Matcher) -> Option<Requirement> {
        if matcher.matches_empty() {
            return None;
        }
        let label = self.positions(&matcher.name);
        let locate = |value: &str| (self.find(label.clone(), value), filter_key(&matcher.name, value));
        let values = match matcher.op {
            MatchOp::Equal => Some(vec![locate(&matcher.value)]),
            MatchOp::Regex => matcher.regex()?.literal_set().map(|set| set.iter().map(|it| locate(it)).collect()),
            MatchOp::NotEqual | MatchOp::NotRegex => None,
        };
        Some(Requirement { label, values })
    }

    /// Returns whether all values that a label has in a file are listed.
    pub(crate) fn lists_values(&self, file: &FileLabels, name: &str) -> bool {
        self.labels.get(name).is_none_or(|label| !file.listed.contains(label.start))
    }

    /// Returns the sorted label names of the files whose listed positions are in `listed`.
    pub(crate) fn names(&self, listed: &RoaringBitmap) -> impl Iterator<Item = &str> {
        let used = self.labels.iter().filter(|(_, label)| listed.range_cardinality((*label).clone()) > 0);
        used.map(|(name, _)| name.as_str())
    }

    /// Returns the sorted values of a label in those files. All of them must [list](Self::lists_values) it.
    pub(crate) fn values(&self, listed: &RoaringBitmap, name: &str) -> impl Iterator<Item = &str> {
        self.positions(name).filter(|at| listed.contains(*at)).map(|at| self.values.get(at as usize))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let entries = self.entries.iter().map(|entry| entry.listed.serialized_size() + filter_bytes(&entry.filter));
        let items = 1 + self.labels.len() + self.entries.len() + self.files.len();
        let names = self.labels.keys().map(String::len);
        self.values.memory_bytes() + entries.chain(names).sum::<usize>() + items * ITEM_BYTES
    }

    fn positions(&self, name: &str) -> Range<u32> {
        self.labels.get(name).cloned().unwrap_or_default()
    }

    fn find(&self, mut positions: Range<u32>, value: &str) -> Option<u32> {
        while !positions.is_empty() {
            let middle = positions.start.midpoint(positions.end);
            match self.values.get(middle as usize).cmp(value) {
                std::cmp::Ordering::Less => positions.start = middle + 1,
                std::cmp::Ordering::Greater => positions.end = middle,
                std::cmp::Ordering::Equal => return Some(middle),
            }
        }
        None
    }
}

impl FileLabels {
    /// Returns false only if no series of the file meets the requirement.
    pub(crate) fn may_meet(&self, Requirement { label, values }: &Requirement) -> bool {
        match values {
            _ if label.is_empty() => false,
            None => self.listed.range_cardinality(label.clone()) > 0,
            Some(values) if self.listed.contains(label.start) => values.iter().any(|(_, key)| self.filter.check(key)),
            Some(values) => values.iter().any(|(at, _)| at.is_some_and(|at| self.listed.contains(at))),
        }
    }
}

/// No UTF-8 text contains the separator.
fn filter_key(name: &str, value: &str) -> Vec<u8> {
    [name.as_bytes(), &[0xff], value.as_bytes()].concat()
}

fn filter_bytes(filter: &Sbbf) -> usize {
    filter.num_blocks() * FILTER_BLOCK_BYTES
}
