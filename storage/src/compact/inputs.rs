//! Opens as many inputs of a job as fit into its memory.
//!
//! Samples are streamed, so the indexes take most of the memory. Those of the inputs are measured, after the tables that
//! they have in common are shared. Those of the outputs follow from the distinct series and label values.
//!
//! Invariant: a job that is cut still makes progress, because it reduces the number of files or raises a level.

use std::collections::HashSet;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::labels::iter_canonical;
use twox_hash::XxHash3_64;

use super::backlog::Planned;
use super::{CompactError, Compactor, Merge};
use crate::copy_budget::CopyCharge;
use crate::datafile::{DataFile, FileIdentity, Index, SharedTables};
use crate::manifest::{Manifest, overlapping_groups};
use crate::object::ObjectError;
use crate::read::{ReadError, run_blocking};
use crate::select::SelectedFile;

/// What the writers of a raw file and its downsampled files hold for each series, for each of its labels, and for each
/// distinct label value beside its text.
const SERIES_BYTES: usize = 128;
const LABEL_BYTES: usize = 5;
const VALUE_BYTES: usize = 80;
/// The decompressed pages of one input take this much for each sample, up to the maximum.
const PAGE_BYTES_PER_SAMPLE: u64 = 16;
const PAGE_BYTES_MAX: u64 = 2 << 20;
/// The open row groups and upload parts of the outputs. They are charged, but fewer inputs would hardly reduce them.
const BUFFER_BYTES_MAX: u64 = 64 << 20;
/// Queries load an index in full. Beyond this many series, a merge therefore ends once its output would have more than
/// twice as many as its largest input.
const CHURNED_SERIES_MAX: usize = 256 << 10;
/// Indexes are opened ahead of their measurement only as far as they have this many rows together.
const AHEAD_ROWS_MAX: u64 = 64 << 10;

/// The first files of a planned job.
#[derive(Debug)]
pub(super) struct Inputs {
    pub opened: Vec<SelectedFile>,
    /// The level of their output.
    pub level: u8,
    pub charge: CopyCharge,
}

impl Compactor {
    pub(super) async fn open_inputs(
        &self,
        manifest: &Arc<Manifest>,
        planned: Planned<'_>,
    ) -> Result<Inputs, CompactError> {
        let limits = self.rule.limits;
        let identities: Vec<_> = planned.files.iter().map(FileIdentity::from).collect();
        let rows_max = planned.files.iter().map(|file| file.rows).fold(1, u64::max);
        let open =
            |identity: FileIdentity| async move { self.cache.open_uncached(self.catalog.bucket(), &identity).await };
        let mut files = stream::iter(identities).map(open).buffered((AHEAD_ROWS_MAX / rows_max).max(1) as usize);
        let mut charge = self.memory.charge(0);
        let mut footprint = Footprint::default();
        let mut opened = Vec::new();
        let mut bytes = 0;
        while let Some(file) = files.try_next().await? {
            let measured;
            (measured, footprint) = run_blocking(move || Ok((footprint.add(file), footprint))).await?;
            let is_optional = opened.len() >= inputs_min(planned);
            if is_optional && (footprint.bytes > limits.memory_bytes_target || footprint.has_churned()) {
                self.metrics.compactions_cut.inc();
                break;
            }
            let entry = &planned.files[opened.len()];
            bytes = footprint.bytes;
            if bytes > limits.memory_bytes_max {
                return Err(CompactError::Memory {
                    file: entry.key.clone(),
                    bytes,
                    bytes_max: limits.memory_bytes_max,
                });
            }
            charge.resize(bytes);
            opened.push(SelectedFile::new(Arc::clone(manifest), entry, Arc::new(measured))?);
        }
        let Merge { level, files: taken } = cut(planned, opened.len());
        opened.truncate(taken.len());
        let file_bytes: u64 = planned.files[taken].iter().map(|file| file.bytes).sum();
        charge.resize(bytes + (2 * file_bytes).min(BUFFER_BYTES_MAX) as usize);
        Ok(Inputs { opened, level, charge })
    }

    /// Looks for an input that is missing or truncated. A failed read alone does not tell that from a failing store.
    pub(super) async fn find_lost_input(&self, planned: Planned<'_>) -> Option<ReadError> {
        for file in planned.files {
            let reason = match self.catalog.bucket().size(&file.key).await {
                Ok(bytes) if bytes == file.bytes => continue,
                Ok(bytes) => format!("it has {bytes} bytes instead of {}", file.bytes),
                Err(ObjectError::NotFound { .. }) => "it does not exist".to_owned(),
                Err(_) => return None,
            };
            return Some(ReadError::DataFile { file: file.key.clone(), reason });
        }
        None
    }
}

/// Returns the fewest inputs with which a job makes progress.
fn inputs_min(planned: Planned<'_>) -> usize {
    let is_alone = overlapping_groups(planned.files)[0].len() == 1;
    if is_alone && raises_level(planned) { 1 } else { planned.files.len().min(2) }
}

fn raises_level(planned: Planned<'_>) -> bool {
    planned.files.iter().all(|file| file.level < planned.level)
}

/// Returns the merge to run if only the first `count` inputs fit. It separates overlapping files only if it has to, and
/// then raises no level, so that the rest can still join the output.
fn cut(planned: Planned<'_>, count: usize) -> Merge {
    let ends = overlapping_groups(planned.files).into_iter().map(|group| group.end);
    match ends.take_while(|end| *end <= count).last().filter(|_| raises_level(planned)) {
        Some(end) => Merge { level: planned.level, files: 0..end },
        None => Merge::at_own_level(planned.files, 0..count),
    }
}

/// The memory that a merge of the files so far needs.
#[derive(Debug, Default)]
struct Footprint {
    bytes: usize,
    tables: SharedTables,
    /// The hashes of the distinct series, and of the distinct labels.
    series: HashSet<u64>,
    labels: HashSet<u64>,
    rows_max: usize,
}

impl Footprint {
    /// Adds an input, and returns it with shared tables. CPU time is proportional to the number of rows.
    fn add(&mut self, mut file: DataFile) -> DataFile {
        let (own_bytes, table_bytes) = file.share_tables(&mut self.tables);
        let index = file.index();
        let page_bytes = index.file.samples.saturating_mul(PAGE_BYTES_PER_SAMPLE).min(PAGE_BYTES_MAX) as usize;
        self.bytes += own_bytes + table_bytes + page_bytes;
        self.rows_max = self.rows_max.max(index.len());
        self.add_to_output(index);
        file
    }

    fn add_to_output(&mut self, index: &Index) {
        let mut labels = Vec::new();
        for row in 0..index.len() as u32 {
            index.label_bytes(row, &mut labels);
            if self.series.insert(XxHash3_64::oneshot(&labels)) {
                self.bytes += SERIES_BYTES + iter_canonical(&labels).count() * LABEL_BYTES;
            }
        }
        for name in index.names() {
            let seed = XxHash3_64::oneshot(name.as_bytes());
            for value in index.values(name) {
                if self.labels.insert(XxHash3_64::oneshot_with_seed(seed, value.as_bytes())) {
                    // The text exists twice while the index is sorted and encoded.
                    self.bytes += VALUE_BYTES + 2 * value.len();
                }
            }
        }
    }

    fn has_churned(&self) -> bool {
        self.series.len() > CHURNED_SERIES_MAX.max(2 * self.rows_max)
    }
}
