//! Removes unreadable data files from the manifest on request, and records their samples as lost so that queries over
//! that time can report it.
//!
//! As with import progress, the record is an entry in the retired list under a key that no object has, which earlier
//! releases preserve.

use pharos_model::{TimeRange, TimestampMs};
use serde::Serialize;

use super::{FileEntry, Manifest, Retired};
use crate::keys::ROOT;

/// Samples that were in a lost data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct LostSamples {
    /// The timestamp of the first lost sample. `max_ts` is that of the last.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    pub samples: u64,
}

impl Manifest {
    /// Returns the losses that overlap `range`.
    pub fn lost_in(&self, range: TimeRange) -> impl Iterator<Item = LostSamples> {
        let prefix = self.lost_prefix();
        let lost = self.retired.iter().filter_map(move |retired| read(retired.key.strip_prefix(&prefix)?));
        lost.filter(move |lost| TimeRange::new(lost.min_ts, lost.max_ts).overlaps(range))
    }

    /// Removes the files with these keys and returns their number. Their objects are kept because they may be partly
    /// readable. Removing a downsampled file records no loss.
    pub(super) fn take_out(&mut self, keys: &[String]) -> usize {
        let (lost, kept): (Vec<FileEntry>, Vec<_>) = self.files.drain(..).partition(|file| keys.contains(&file.key));
        self.files = kept;
        let prefix = self.lost_prefix();
        for file in &lost {
            let note = format!("{prefix}{}_{}_{}", file.min_ts, file.max_ts, file.samples);
            let keys = [note, file.key.clone(), file.index_key()];
            self.retired.extend(keys.map(|key| Retired { key, since_ms: Retired::NEVER_DELETED }));
        }
        let copies: Vec<FileEntry> = self.downsampled.extract_if(.., |copy| keys.contains(&copy.key)).collect();
        for key in copies.iter().flat_map(|copy| [copy.key.clone(), copy.index_key()]) {
            self.retired.push(Retired { key, since_ms: Retired::NEVER_DELETED });
        }
        lost.len() + copies.len()
    }

    fn lost_prefix(&self) -> String {
        format!("{ROOT}/{}/{:05}/lost/", self.tenant, self.partition)
    }
}

fn read(note: &str) -> Option<LostSamples> {
    let mut numbers = note.split('_');
    let (min_ts, max_ts) = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
    Some(LostSamples { min_ts, max_ts, samples: numbers.next()?.parse().ok()? })
}
