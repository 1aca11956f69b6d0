//! Removes unreadable data files from the manifest on request, and records their samples as lost so that queries over
//! that time can report it.

use std::collections::HashSet;

use pharos_model::{TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{FileEntry, Manifest, Retired};
use crate::keys::origin;

/// Samples that were in a lost data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostSamples {
    /// The timestamp of the first lost sample. `max_ts` is that of the last.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// The number of samples, or 0 if it is not known. The timestamps are then only bounds.
    pub samples: u64,
}

impl LostSamples {
    /// Returns the loss of an unknown number of samples. Without `min_ts`, it begins at the Unix epoch.
    pub(crate) fn uncounted(min_ts: Option<TimestampMs>, max_ts: TimestampMs) -> Self {
        Self { min_ts: min_ts.unwrap_or_default().min(max_ts), max_ts, samples: 0 }
    }
}

impl Manifest {
    /// Returns the losses that overlap `range`.
    pub fn lost_in(&self, range: TimeRange) -> impl Iterator<Item = LostSamples> {
        self.lost.iter().copied().filter(move |lost| TimeRange::new(lost.min_ts, lost.max_ts).overlaps(range))
    }

    /// Records the `missing` files as lost, and adds the files of their time that `stored` lists. An older store still
    /// has the inputs of a later compaction, which are now the only copy of their samples.
    pub(super) fn give_up(&mut self, missing: &[FileEntry], stored: &Self) {
        let times = |file: &FileEntry| TimeRange::new(file.min_ts, file.max_ts);
        for gone in missing.iter().filter(|gone| gone.resolution_ms > 0) {
            if !self.files.iter().any(|raw| gone.is_copy_of(raw)) {
                self.lost.push(LostSamples::uncounted(Some(gone.min_ts), gone.max_ts));
            }
        }

        let known: HashSet<String> = self.all_files().map(|file| file.key.clone()).collect();
        self.take_out(&missing.iter().map(|gone| gone.key.clone()).collect::<Vec<_>>());
        self.forget_imports_of(missing);

        for file in stored.all_files().filter(|file| !known.contains(&file.key)) {
            if missing.iter().any(|gone| times(gone).overlaps(times(file))) {
                self.insert(file);
            }
        }

        for tombstone in &stored.tombstones {
            if !self.tombstones.contains(tombstone) {
                self.tombstones.push(tombstone.clone());
            }
        }
        self.drop_idle_tombstones();
    }

    /// Removes the files with these keys and returns their number. Their objects are kept because they may be partly
    /// readable. Removing a downsampled file records a loss only if it was the last file with its samples.
    pub(super) fn take_out(&mut self, keys: &[String]) -> usize {
        let (lost, kept): (Vec<FileEntry>, Vec<_>) = self.files.drain(..).partition(|file| keys.contains(&file.key));
        self.files = kept;
        let samples_of =
            |file: &FileEntry| LostSamples { min_ts: file.min_ts, max_ts: file.max_ts, samples: file.samples };
        self.lost.extend(lost.iter().map(samples_of));
        let copies: Vec<FileEntry> = self.downsampled.extract_if(.., |copy| keys.contains(&copy.key)).collect();
        self.record_lost_windows(&copies);
        let objects = lost.iter().chain(&copies).flat_map(|file| [file.key.clone(), file.index_key()]);
        self.retired.extend(objects.map(|key| Retired { key, since_ms: Retired::NEVER_DELETED }));
        lost.len() + copies.len()
    }

    /// Records the `removed` downsampled files as lost, unless another resolution of their samples is listed.
    pub(super) fn record_lost_windows<'a>(&mut self, removed: impl IntoIterator<Item = &'a FileEntry>) {
        for gone in removed.into_iter().filter(|gone| gone.resolution_ms > 0) {
            let is_last = self.all_files().all(|file| origin(&file.key) != origin(&gone.key));
            let is_recorded = self.lost.iter().any(|lost| lost.min_ts <= gone.min_ts && gone.max_ts <= lost.max_ts);
            if is_last && !is_recorded {
                self.lost.push(LostSamples::uncounted(Some(gone.min_ts), gone.max_ts));
            }
        }
    }
}
