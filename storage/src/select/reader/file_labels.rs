//! Collects label names, label values or series from the indexes of data files.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::LabelSet;

use super::PartitionReader;
use crate::datafile::{DataFile, Index};
use crate::partition::QuickBudget;
use crate::read::{Aggregate, CancelCheck, Downsampling, ReadError, SelectRequest, run_blocking_cancellable};
use crate::select::files::{ROWS_PER_CHECK, SelectedFile};

/// Series whose raw samples have expired may still exist in downsampled files.
pub(super) const ANY_RESOLUTION: Downsampling = Downsampling { aggregate: Aggregate::Last, resolution_ms: 0 };

/// What a lookup collects: [`Names`], [`Values`] or [`Series`].
pub(super) trait Collector: Send + 'static {
    fn add_rows(&mut self, index: &Index, rows: &[u32]);

    /// Adds all rows of a file without visiting them. Returns `false` if that is not possible.
    fn add_file(&mut self, _file: &Arc<DataFile>) -> bool {
        false
    }

    /// Returns the number of items that a whole file has.
    fn items(&self, index: &Index) -> usize;
}

impl PartitionReader {
    /// Gives the matching rows of every file to `collector`.
    pub(super) async fn of_files<C: Collector>(
        readers: &[Self],
        request: &SelectRequest,
        collector: C,
    ) -> Result<C, ReadError> {
        let opened = Self::open_many(readers, request, Some(ANY_RESOLUTION), false).await?;
        let files = opened.into_iter().flat_map(|opened| opened.files).collect();
        collect_from(files, request, collector).await
    }
}

/// Gives the matching rows of `files` to `collector`. One blocking task does that, unless they are few.
pub(super) async fn collect_from<C: Collector>(
    files: Vec<SelectedFile>,
    request: &SelectRequest,
    mut collector: C,
) -> Result<C, ReadError> {
    if QuickBudget::default().covers(files.iter().map(|file| cost(file, request, &collector))) {
        return collect(&files, request, &mut collector, &CancelCheck::default()).map(|()| collector);
    }
    let request = request.clone();
    run_blocking_cancellable(move |caller| collect(&files, &request, &mut collector, caller).map(|()| collector)).await
}

fn is_whole(selected: &SelectedFile, request: &SelectRequest) -> bool {
    request.matchers.is_empty() && selected.hidden.is_empty() && selected.file.index().all_rows_overlap(request.range)
}

fn cost(selected: &SelectedFile, request: &SelectRequest, collector: &impl Collector) -> Option<usize> {
    let index = selected.file.index();
    if is_whole(selected, request) {
        return Some(index.copy_cost(collector.items(index)));
    }
    index.select_cost(&request.matchers).filter(|_| selected.hidden.is_empty())
}

fn collect(
    files: &[SelectedFile],
    request: &SelectRequest,
    collector: &mut impl Collector,
    caller: &CancelCheck,
) -> Result<(), ReadError> {
    for selected in files {
        caller.check()?;
        if is_whole(selected, request) && collector.add_file(&selected.file) {
            continue;
        }
        let mut rows = selected.file.index().select_for(&request.matchers, request.range, caller)?;
        selected.drop_deleted(&mut rows, request.range);
        for rows in rows.chunks(ROWS_PER_CHECK) {
            caller.check()?;
            collector.add_rows(selected.file.index(), rows);
        }
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Names(pub BTreeSet<String>);

impl Collector for Names {
    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        index.names_of(rows, &mut self.0);
    }

    fn add_file(&mut self, file: &Arc<DataFile>) -> bool {
        add_sorted(&mut self.0, file.index().names());
        true
    }

    fn items(&self, index: &Index) -> usize {
        index.names().len()
    }
}

pub(super) struct Values {
    pub found: BTreeSet<String>,
    label: Arc<str>,
    /// The file that was last added whole. The next one often has the same values.
    last: Option<Arc<DataFile>>,
}

impl Values {
    pub(super) fn new(label: Arc<str>) -> Self {
        Self { found: BTreeSet::new(), label, last: None }
    }
}

impl Collector for Values {
    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        index.values_of(&self.label, rows, &mut self.found);
    }

    fn add_file(&mut self, file: &Arc<DataFile>) -> bool {
        let last = self.last.replace(Arc::clone(file));
        if !last.is_some_and(|last| last.index().has_same_values(file.index(), &self.label)) {
            add_sorted(&mut self.found, file.index().values(&self.label));
        }
        true
    }

    fn items(&self, index: &Index) -> usize {
        index.value_count(&self.label)
    }
}

pub(super) struct Series {
    pub found: BTreeSet<LabelSet>,
    pub limit: usize,
}

impl Collector for Series {
    fn add_rows(&mut self, index: &Index, rows: &[u32]) {
        let mut bytes = Vec::new();
        for &row in rows {
            if self.found.len() >= self.limit {
                break;
            }
            index.label_bytes(row, &mut bytes);
            self.found.insert(LabelSet::from_canonical_trusted(&bytes));
        }
    }

    fn items(&self, index: &Index) -> usize {
        index.len()
    }
}

fn add_sorted<'a>(found: &mut BTreeSet<String>, texts: impl Iterator<Item = &'a str>) {
    if found.is_empty() {
        *found = texts.map(str::to_owned).collect();
        return;
    }
    // Comparing with the next known text is cheaper than a search, and most files have the same texts.
    let mut known = found.iter().peekable();
    let is_new = |text: &&str| known.next_if(|known| known.as_str() == *text).is_none() && !found.contains(*text);
    let new: Vec<&str> = texts.filter(is_new).collect();
    found.extend(new.into_iter().map(str::to_owned));
}
