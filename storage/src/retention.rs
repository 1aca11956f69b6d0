//! Decides which data files have expired under the global time and size limits.
//!
//! This module only makes the decision, which is committed as [`crate::manifest::Edit::RemoveRaw`]. [`SeriesExpiry`]
//! handles retention by tenant and selector.

mod by_series;
mod deleted;
mod expiry;
mod size;
mod unreplaced;
mod watermark;

use std::cmp::Reverse;
use std::sync::Arc;

use pharos_model::TimestampMs;

use self::unreplaced::unreplaced;
use crate::downsample::RESOLUTIONS_MS;
use crate::manifest::{FileEntry, Manifest};

pub use self::by_series::{SelectorRetention, SeriesCutoff, SeriesRetention, longer};
pub use self::deleted::PastDeletions;
pub use self::expiry::{ExpiryContext, READS_MAX, RetainedFile, SeriesExpiry};
pub use self::size::{Excess, FileSizes};
pub use self::watermark::ExpiryWatermarks;

/// The retention limits. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionRule {
    /// The retention time. As in Prometheus, it is measured from [`Newest`] and not from the clock, so a store that
    /// receives nothing loses nothing.
    pub time_ms: Option<i64>,
    /// The retention size. As in Prometheus, it covers all data files and their indexes, the chunk files of the heads,
    /// and the WAL.
    pub bytes: Option<u64>,
}

/// The reference time from which the age of data is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Newest {
    /// The timestamp of the tenant's newest sample.
    pub sample_ms: TimestampMs,
    /// A cap on the reference time. Newer data may come from a clock that was ahead, and must not expire other data.
    pub settled_ms: TimestampMs,
}

impl Newest {
    /// Advances the newest sample to `sample_ms` if that is later.
    #[must_use]
    pub fn or_later(self, sample_ms: Option<TimestampMs>) -> Self {
        Self { sample_ms: self.sample_ms.max(sample_ms.unwrap_or(TimestampMs::MIN)), ..self }
    }
}

/// The retention of one tenant's files in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    /// The retention time, as in [`RetentionRule`].
    pub time_ms: Option<i64>,
    /// Files that end at or before this time are deleted: see [`Excess`].
    pub after_ms: Option<TimestampMs>,
    /// The retention time of downsampled files, for each of [`RESOLUTIONS_MS`]. They are kept at least as long as their
    /// raw files, and `None` means exactly as long.
    pub downsampled_ms: [Option<i64>; RESOLUTIONS_MS.len()],
    /// Whether downsampling is on. If it is, a file waits for the downsampled files that are to outlive it.
    pub downsamples: bool,
    /// The result of [`tenant_newest_ms`]. Without it, age is measured from the newest sample of the partition.
    pub tenant_newest_ms: Option<TimestampMs>,
}

impl Keep {
    /// Returns the retention time of a file, or `None` if it is kept forever.
    fn time_of(&self, file: &FileEntry) -> Option<i64> {
        let longer_ms = own_retention_ms(&self.downsampled_ms, file).unwrap_or_default();
        self.time_ms.map(|time_ms| time_ms.max(longer_ms))
    }
}

/// Returns the entry of [`Keep::downsampled_ms`] for the resolution of a file, or `None` if there is none.
fn own_retention_ms(downsampled_ms: &[Option<i64>; RESOLUTIONS_MS.len()], file: &FileEntry) -> Option<i64> {
    downsampled_ms[RESOLUTIONS_MS.iter().position(|resolution_ms| *resolution_ms == file.resolution_ms)?]
}

/// Returns the reference time from which the age of a tenant's data files is measured.
pub fn newest_ms(manifest: &Manifest, newest: Newest) -> TimestampMs {
    let newest_ms = manifest.files.iter().map(|file| file.end_ms).fold(newest.sample_ms, TimestampMs::max);
    newest_ms.min(newest.settled_ms)
}

/// Returns the timestamp of a tenant's newest sample, given the newest timestamp of some of its heads and some of its
/// manifests. Leaving out a partition can only delay retention.
///
/// Heads and files that reach beyond `settled_ms` are ignored, so that a sample from the future expires nothing in
/// other partitions.
pub fn tenant_newest_ms(
    in_heads: impl IntoIterator<Item = TimestampMs>,
    manifests: &[Arc<Manifest>],
    settled_ms: TimestampMs,
) -> Option<TimestampMs> {
    let in_files = manifests.iter().flat_map(|manifest| &manifest.files).map(|file| file.max_ts);
    in_heads.into_iter().chain(in_files).filter(|ts| *ts <= settled_ms).max()
}

/// Returns the keys of the expired files, newest first. Downsampled files are evaluated and listed individually.
///
/// A file expires by age only once its replacement is listed. The size limit does not wait for that.
pub fn expired(manifest: &Manifest, keep: &Keep, newest: Newest) -> Vec<String> {
    let newest_ms = newest_ms(manifest, newest.or_later(keep.tenant_newest_ms));
    let is_old =
        |file: &FileEntry| keep.time_of(file).is_some_and(|keep_ms| newest_ms.saturating_sub(file.end_ms) >= keep_ms);
    let has_no_space = |end_ms: TimestampMs| keep.after_ms.is_some_and(|after_ms| end_ms <= after_ms);
    let mut gone: Vec<_> = manifest.all_files().filter(|file| is_old(file) || has_no_space(file.end_ms)).collect();
    if keep.downsamples && !gone.is_empty() {
        let kept = unreplaced(manifest, keep.downsampled_ms, newest_ms);
        gone.retain(|file| has_no_space(file.end_ms) || !kept.contains(file.key.as_str()));
    }
    gone.sort_by_key(|file| Reverse(file.end_ms));
    gone.into_iter().map(|file| file.key.clone()).collect()
}

#[cfg(test)]
mod tests;
