//! Removes unreadable data files from the manifest on request, and records their samples as lost so that queries over
//! that time can report it.

use pharos_model::{TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{FileEntry, Manifest, Retired};

/// Samples that were in a lost data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LostSamples {
    /// The timestamp of the first lost sample. `max_ts` is that of the last.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    pub samples: u64,
}

impl Manifest {
    /// Returns the losses that overlap `range`.
    pub fn lost_in(&self, range: TimeRange) -> impl Iterator<Item = LostSamples> {
        self.lost.iter().copied().filter(move |lost| TimeRange::new(lost.min_ts, lost.max_ts).overlaps(range))
    }

    /// Removes the files with these keys and returns their number. Their objects are kept because they may be partly
    /// readable. Removing a downsampled file records no loss.
    pub(super) fn take_out(&mut self, keys: &[String]) -> usize {
        let (lost, kept): (Vec<FileEntry>, Vec<_>) = self.files.drain(..).partition(|file| keys.contains(&file.key));
        self.files = kept;
        let samples_of =
            |file: &FileEntry| LostSamples { min_ts: file.min_ts, max_ts: file.max_ts, samples: file.samples };
        self.lost.extend(lost.iter().map(samples_of));
        let copies: Vec<FileEntry> = self.downsampled.extract_if(.., |copy| keys.contains(&copy.key)).collect();
        let objects = lost.iter().chain(&copies).flat_map(|file| [file.key.clone(), file.index_key()]);
        self.retired.extend(objects.map(|key| Retired { key, since_ms: Retired::NEVER_DELETED }));
        lost.len() + copies.len()
    }
}
