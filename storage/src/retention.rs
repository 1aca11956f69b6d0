//! Which data files fall out of retention, by time and size for all series alike. Decides only; the change is
//! [`crate::manifest::Edit::RemoveRaw`]. What is kept by tenant and selector is [`SeriesExpiry`]'s.

mod by_series;
mod expiry;
mod notice;

use std::cmp::Reverse;
use std::sync::Arc;

use pharos_model::TimestampMs;

use crate::downsample::RESOLUTIONS_MS;
use crate::manifest::{FileEntry, Manifest};

pub use self::by_series::{SelectorRetention, SeriesCutoff, SeriesRetention};
pub use self::expiry::{ExpiryContext, ExpiryPlan, READS_MAX, RetainedFile, SeriesExpiry};
pub use self::notice::{Notice, Verdict};

/// How long and how much is kept. `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionRule {
    /// Counted back from [`Newest`], not from the clock, as Prometheus does: a store that gets nothing loses nothing.
    pub time_ms: Option<i64>,
    /// Of all data files and their indexes, the chunk files of the heads and the log, as Prometheus counts them.
    pub bytes: Option<u64>,
}

/// What the age of data is counted from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newest {
    /// The newest sample of the tenant.
    pub sample_ms: TimestampMs,
    /// Data that is newer makes no other data old: it may come from a clock that was ahead.
    pub settled_ms: TimestampMs,
}

/// What stays of one tenant's files in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    /// As in [`RetentionRule`].
    pub time_ms: Option<i64>,
    /// Files that end at this time or before go: see [`Excess`].
    pub after_ms: Option<TimestampMs>,
    /// How long downsampled copies stay, one for each of [`RESOLUTIONS_MS`]: never less than the files that they are of. `None` is no longer.
    pub downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
}

impl Keep {
    /// How long a file is kept; `None` for ever.
    fn time_of(&self, file: &FileEntry) -> Option<i64> {
        let of_resolution = RESOLUTIONS_MS.iter().position(|resolution_ms| *resolution_ms == file.resolution_ms);
        let longer_ms = of_resolution.and_then(|at| self.downsampled_ms[at]).unwrap_or_default();
        self.time_ms.map(|time_ms| time_ms.max(longer_ms))
    }
}

/// Data files for which there is no room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Excess {
    /// Where the oldest of them begins.
    pub from_ms: TimestampMs,
    /// Those that end then or before.
    pub until_ms: TimestampMs,
    pub bytes: u64,
}

/// Which files have to go for the others to have room, with what lies on the disk besides them; `None` when all have.
///
/// `manifests` are those of all tenants and partitions: the limit is one for all, and the oldest files go first wherever they are. Once
/// one is too much, all older ones go: never a hole in the middle.
pub fn excess(manifests: &[Arc<Manifest>], bytes_max: u64, other_bytes: u64) -> Option<Excess> {
    let mut newest_first: Vec<_> = manifests.iter().flat_map(|manifest| manifest.all_files()).collect();
    newest_first.sort_by_key(|file| Reverse(file.end_ms));
    let mut bytes = other_bytes;
    let too_much = newest_first.iter().find(|file| {
        bytes = bytes.saturating_add(file.bytes + file.index_bytes);
        bytes > bytes_max
    });
    let until_ms = too_much?.end_ms;
    let gone = || newest_first.iter().filter(|file| file.end_ms <= until_ms);
    Some(Excess {
        from_ms: gone().map(|file| file.start_ms).min()?,
        until_ms,
        bytes: gone().map(|file| file.bytes + file.index_bytes).sum(),
    })
}

/// What the age of a tenant's data files is counted from.
pub fn newest_ms(manifest: &Manifest, newest: Newest) -> TimestampMs {
    let newest_ms = manifest.files.iter().map(|file| file.end_ms).fold(newest.sample_ms, TimestampMs::max);
    newest_ms.min(newest.settled_ms)
}

/// Keys of the data files that are out of retention, newest first. Copies are named for themselves.
pub fn expired(manifest: &Manifest, keep: &Keep, newest: Newest) -> Vec<String> {
    let newest_ms = newest_ms(manifest, newest);
    let is_old =
        |file: &FileEntry| keep.time_of(file).is_some_and(|keep_ms| newest_ms.saturating_sub(file.end_ms) >= keep_ms);
    let has_no_space = |end_ms: TimestampMs| keep.after_ms.is_some_and(|after_ms| end_ms <= after_ms);
    let mut gone: Vec<_> = manifest.all_files().filter(|file| is_old(file) || has_no_space(file.end_ms)).collect();
    gone.sort_by_key(|file| Reverse(file.end_ms));
    gone.into_iter().map(|file| file.key.clone()).collect()
}

#[cfg(test)]
mod tests;
