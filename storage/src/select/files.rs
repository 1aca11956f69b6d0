//! Opens the data files that are read, each with what tombstones hide of it.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher, TimeRange};

use super::resolution::{ResolutionRead, original_of};
use crate::datafile::{DataFile, FileCache, FileIdentity};
use crate::downsample::window_end;
use crate::manifest::{FileEntry, LostSamples, Manifest, ManifestError, Tombstone};
use crate::object::Bucket;
use crate::read::{Aggregate, Downsampling, ReadError};

/// Files whose indexes are opened at one time.
const OPENS_AT_ONCE: usize = 16;

/// Rows of an index that are gone through before it is asked whether anybody still waits: a few milliseconds.
pub(super) const ROWS_PER_CHECK: usize = 4_096;

/// One file that takes part, and what has been deleted from it.
#[derive(Debug)]
pub(crate) struct SelectedFile {
    pub file: Arc<DataFile>,
    /// The version that names the file: as long as it lives, the file is not deleted.
    pub _manifest: Arc<Manifest>,
    pub hidden: Vec<(Vec<Matcher>, TimeRange)>,
    /// Of a [downsampled](crate::downsample) copy; 0 where it has all samples.
    pub resolution_ms: i64,
    /// Whether it is a copy, and the file that it is a copy of is still there.
    pub has_original: bool,
}

impl SelectedFile {
    pub(crate) fn is_copy(&self) -> bool {
        self.resolution_ms > 0
    }

    /// What is read of its samples. Ends mislead where a range begins in the middle of a window.
    pub(super) fn aggregate(&self, asked: Option<Downsampling>) -> Aggregate {
        match asked {
            Some(Downsampling { aggregate: Aggregate::Ends { .. }, resolution_ms })
                if self.resolution_ms > resolution_ms =>
            {
                Aggregate::Last
            }
            _ => asked.map(|asked| asked.aggregate).unwrap_or_default(),
        }
    }

    /// Ranges of a series that are deleted.
    pub(crate) fn deleted_ranges(&self, labels: &LabelSet) -> Vec<TimeRange> {
        self.hidden.iter().filter(|(matchers, _)| all_match(matchers, labels)).map(|(_, range)| *range).collect()
    }

    /// Leaves out the rows of which a deletion hides all that lies within `asked`.
    pub(super) fn drop_deleted(&self, rows: &mut Vec<u32>, asked: TimeRange) {
        if self.hidden.is_empty() {
            return;
        }
        let index = self.file.index();
        let mut bytes = Vec::new();
        rows.retain(|row| {
            index.label_bytes(*row, &mut bytes);
            let hidden = self.deleted_ranges(&LabelSet::from_canonical_trusted(&bytes));
            let TimeRange { start_ms, end_ms } = index.row_range(*row);
            let (first, last) = (start_ms.max(asked.start_ms), end_ms.min(asked.end_ms));
            !hidden.iter().any(|range| range.start_ms <= first && last <= range.end_ms)
        });
    }
}

/// The files of one partition that a request is about.
#[derive(Debug, Default)]
pub(super) struct OpenedFiles {
    pub files: Vec<SelectedFile>,
    /// Whether each copy that has an original is followed by it.
    pub with_originals: bool,
    /// See [`ResolutionRead::is_past_raw`].
    pub is_past_raw: bool,
    pub lost: Vec<LostSamples>,
}

impl OpenedFiles {
    /// The copy that a file is there for, as its original.
    pub(super) fn copy_of(&self, at: usize) -> Option<&SelectedFile> {
        Some(&self.files[at.checked_sub(1)?]).filter(|before| self.with_originals && before.has_original)
    }

    /// How fine the files are that these rows are read from. A copy that leaves all to its original does not count.
    pub(super) fn resolution(&self, rows: &[Vec<u32>]) -> ResolutionRead {
        let is_read = |at: &usize| !(self.with_originals && self.files[*at].has_original && rows[*at].is_empty());
        let coarsest_ms = (0..self.files.len()).filter(is_read).map(|at| self.files[at].resolution_ms).max();
        ResolutionRead { coarsest_ms: coarsest_ms.unwrap_or_default(), is_past_raw: self.is_past_raw }
    }
}

/// Opens files of a manifest, in their order.
pub(crate) async fn open_files(
    bucket: &Bucket,
    cache: &FileCache,
    manifest: &Arc<Manifest>,
    entries: Vec<FileEntry>,
) -> Result<Vec<SelectedFile>, ReadError> {
    let opens = entries.into_iter().map(|entry| {
        let manifest = Arc::clone(manifest);
        async move {
            let resolution_ms = entry.resolution_ms;
            let opened = cache.open(bucket, &FileIdentity::from(&entry)).await;
            let file = opened.inspect_err(|error| {
                if resolution_ms > 0 {
                    cache.set_unreadable(&entry.key, manifest.version, error);
                }
            })?;
            let hidden = tombstones_in(&manifest, &entry)?;
            let has_original = original_of(&manifest, &entry).is_some();
            Ok(SelectedFile { file, _manifest: manifest, hidden, resolution_ms, has_original })
        }
    });
    stream::iter(opens).buffered(OPENS_AT_ONCE).try_collect().await
}

/// What tombstones hide of a file.
fn tombstones_in(manifest: &Manifest, entry: &FileEntry) -> Result<Vec<(Vec<Matcher>, TimeRange)>, ReadError> {
    let of_file = manifest.tombstones.iter().filter(|tombstone| tombstone.applies_to(entry));
    // A sample that stands for a deleted one goes, too.
    let range = |tombstone: &Tombstone| match entry.resolution_ms {
        0 => tombstone.range(),
        resolution_ms => TimeRange::new(tombstone.start_ms, window_end(tombstone.end_ms, resolution_ms)),
    };
    let hidden = of_file.map(|tombstone| Ok((tombstone.matchers()?, range(tombstone))));
    hidden.collect::<Result<_, ManifestError>>().map_err(|error| ReadError::DataFile {
        file: entry.key.clone(),
        reason: format!("a tombstone of the manifest cannot be read: {error}"),
    })
}
