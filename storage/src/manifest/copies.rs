//! Finds the downsampled files that were committed together with a raw file.
//!
//! They are matched by the job that wrote them. Time spans would not do, because a late or imported file can have the
//! same span as a file with other samples.

use std::collections::HashMap;

use super::{FileEntry, Manifest};
use crate::keys::origin;

impl FileEntry {
    /// Returns whether this is a downsampled file of `file`, which means that the same compaction wrote both.
    pub fn is_copy_of(&self, file: &Self) -> bool {
        // Queries compare many pairs, and the numbers rule out most of them quickly.
        let made = |file: &Self| (file.read_at_version, file.max_ts, file.owner);
        self.resolution_ms > 0
            && file.resolution_ms == 0
            && made(self) == made(file)
            && origin(&self.key) == origin(&file.key)
    }
}

/// The downsampled files of a manifest, by the job that wrote them.
#[derive(Debug)]
pub(crate) struct Copies<'a>(HashMap<&'a str, Vec<&'a FileEntry>>);

impl<'a> Copies<'a> {
    pub(crate) fn from_manifest(manifest: &'a Manifest) -> Self {
        let mut by_origin: HashMap<_, Vec<_>> = HashMap::new();
        for copy in &manifest.downsampled {
            by_origin.entry(origin(&copy.key)).or_default().push(copy);
        }
        Self(by_origin)
    }

    /// Returns the file that represents all samples of a raw or downsampled file at this resolution.
    pub(crate) fn get(&self, file: &FileEntry, resolution_ms: i64) -> Option<&'a FileEntry> {
        let mut of_job = self.0.get(origin(&file.key))?.iter().copied();
        of_job.find(|copy| copy.resolution_ms == resolution_ms && (file.resolution_ms > 0 || copy.is_copy_of(file)))
    }
}
