//! Collects label names, label values or series from the indexes of data files.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::LabelSet;
use roaring::RoaringBitmap;

use crate::datafile::{DataFile, FileLabels, Index, LabelSummary};

/// What a string takes in a set beside its text: its slot in a half-full node, and the rounding of its allocation.
const TEXT_BYTES: usize = 56;

/// What a lookup collects: [`Names`], [`Values`] or [`Series`]. Adding a row again changes nothing.
pub(super) trait Collector: Send + 'static {
    fn add_rows(&mut self, index: &Index, rows: &[u32]);

    /// Adds all rows of a file without visiting them. Returns `false` if that is not possible.
    fn add_file(&mut self, _file: &Arc<DataFile>) -> bool {
        false
    }

    /// Returns whether a summary has all that [`Self::add_file`] would add.
    fn can_use(&self, _summary: &LabelSummary, _file: &FileLabels) -> bool {
        false
    }

    /// Adds such files, given the union of what they list.
    fn add_listed(&mut self, _summary: &LabelSummary, _listed: &RoaringBitmap) {}

    /// Returns the number of items that a whole file has.
    fn items(&self, index: &Index) -> usize;

    /// Returns the memory of what has been collected, unless the caller has reserved it.
    fn memory_bytes(&self) -> usize;

    /// Returns whether further files cannot change the result.
    fn is_full(&self) -> bool {
        false
    }

    /// Drops all references to the files that were added.
    fn release_files(&mut self) {}
}

/// The first strings in sort order, up to a limit.
pub(super) struct Texts {
    pub found: BTreeSet<String>,
    limit: usize,
    bytes: usize,
}

impl Texts {
    fn new(limit: usize) -> Self {
        Self { found: BTreeSet::new(), limit, bytes: 0 }
    }

    fn add_sorted<'a>(&mut self, texts: impl Iterator<Item = &'a str>) {
        // Comparing with the next known text is cheaper than a search, and most files have the same texts.
        let mut known = self.found.iter().peekable();
        let is_new =
            |text: &&str| known.next_if(|known| known.as_str() == *text).is_none() && !self.found.contains(*text);
        let new: Vec<&str> = texts.take(self.limit).filter(is_new).collect();
        self.bytes += new.iter().map(|text| TEXT_BYTES + text.len()).sum::<usize>();
        if self.found.is_empty() {
            self.found = new.into_iter().map(str::to_owned).collect();
        } else {
            self.found.extend(new.into_iter().map(str::to_owned));
        }
        while self.found.len() > self.limit {
            self.bytes -= self.found.pop_last().map_or(0, |text| TEXT_BYTES + text.len());
        }
    }
}

pub(super) struct Names(pub Texts);

impl Names {
    pub(super) fn new(limit: usize) -> Self {
        Self(Texts::new(limit))
    }
}

impl Collector for Names {
    fn can_use(&self, _: &LabelSummary, _: &FileLabels) -> bool {
        true
    }

    fn add_listed(&mut self, summary: &LabelSummary, listed: &RoaringBitmap) {
        self.0.add_sorted(summary.names(listed));
    }

    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        let mut names = BTreeSet::new();
        index.names_of(rows, &mut names);
        self.0.add_sorted(names.iter().map(String::as_str));
    }

    fn add_file(&mut self, file: &Arc<DataFile>) -> bool {
        self.0.add_sorted(file.index().names());
        true
    }

    fn items(&self, index: &Index) -> usize {
        index.names().len()
    }

    fn memory_bytes(&self) -> usize {
        self.0.bytes
    }
}

pub(super) struct Values {
    pub texts: Texts,
    label: Arc<str>,
    /// The file that was last added whole. The next one often has the same values.
    last: Option<Arc<DataFile>>,
}

impl Values {
    pub(super) fn new(label: Arc<str>, limit: usize) -> Self {
        Self { texts: Texts::new(limit), label, last: None }
    }
}

impl Collector for Values {
    fn can_use(&self, summary: &LabelSummary, file: &FileLabels) -> bool {
        summary.lists_values(file, &self.label)
    }

    fn add_listed(&mut self, summary: &LabelSummary, listed: &RoaringBitmap) {
        self.texts.add_sorted(summary.values(listed, &self.label));
    }

    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        self.texts.add_sorted(index.values_of(&self.label, rows).into_iter());
    }

    fn add_file(&mut self, file: &Arc<DataFile>) -> bool {
        let last = self.last.replace(Arc::clone(file));
        if !last.is_some_and(|last| last.index().has_same_values(file.index(), &self.label)) {
            self.texts.add_sorted(file.index().values(&self.label));
        }
        true
    }

    fn items(&self, index: &Index) -> usize {
        index.value_count(&self.label)
    }

    fn memory_bytes(&self) -> usize {
        self.texts.bytes
    }

    fn release_files(&mut self) {
        self.last = None;
    }
}

/// Any series up to a limit, for which the caller has reserved the memory.
pub(super) struct Series {
    pub found: BTreeSet<LabelSet>,
    limit: usize,
}

impl Series {
    pub(super) fn new(limit: usize) -> Self {
        Self { found: BTreeSet::new(), limit }
    }
}

impl Collector for Series {
    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        let mut bytes = Vec::new();
        for &row in rows {
            if self.is_full() {
                break;
            }
            index.label_bytes(row, &mut bytes);
            self.found.insert(LabelSet::from_canonical_trusted(&bytes));
        }
    }

    fn items(&self, index: &Index) -> usize {
        index.len()
    }

    fn memory_bytes(&self) -> usize {
        0
    }

    fn is_full(&self) -> bool {
        self.found.len() >= self.limit
    }
}
