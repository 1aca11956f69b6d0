//! What is known at once about the size of a selection, from the indexes that are in memory.

use super::PartitionReader;
use crate::manifest::FileEntry;
use crate::read::SelectRequest;
use crate::select::files::OpenedFiles;
use crate::select::resolution::ResolutionRead;

/// A request for more files than this gets no bound.
const FILES_MAX: usize = 4;
/// The rows that are searched for one bound, in all partitions together. That takes about 0.1 ms.
const SEARCHED_ROWS_MAX: usize = 1 << 19;

impl PartitionReader {
    /// Returns an upper bound of the matching series in several partitions, if one is known at once.
    pub fn series_bound(readers: &[Self], request: &SelectRequest) -> Option<usize> {
        let searched_max = SEARCHED_ROWS_MAX / readers.len().max(1);
        readers.iter().map(|it| Some(it.partition.series_bound(request)? + it.rows_bound(request, searched_max)?)).sum()
    }

    /// Returns `true` if it is certain that a selection would have no series, and nothing to warn of.
    pub fn has_nothing(&self, request: &SelectRequest) -> bool {
        // The head comes first: see the documentation of the `select` module.
        !self.partition.may_match(request) && self.rows_bound(request, 0) == Some(0)
    }

    /// Returns the resolution that a selection would have, if a recent one has shown it.
    pub fn known_resolution(&self, request: &SelectRequest) -> Option<ResolutionRead> {
        // Whether a downsampled file replaces a raw one depends on the head.
        request.downsampling.filter(|wanted| wanted.resolution_ms == 0)?;
        OpenedFiles::known_resolution(&self.cache, self.known_manifest(&request.tenant)?, request)
    }

    /// Returns `None` if the range has files that are lost, downsampled or not open.
    fn rows_bound(&self, request: &SelectRequest, searched_max: usize) -> Option<usize> {
        let manifest = self.known_manifest(&request.tenant)?;
        let is_read = |file: &FileEntry| file.represents(request.range);
        if manifest.lost_in(request.range).next().is_some() || manifest.downsampled.iter().any(is_read) {
            return None;
        }
        let files: Vec<_> = manifest.files_in(request.range).take(FILES_MAX + 1).collect();
        let rows = |file: &&FileEntry| {
            Some(self.cache.get(&file.key)?.index().rows_bound(&request.matchers, searched_max / files.len()))
        };
        if files.len() <= FILES_MAX { files.iter().map(rows).sum() } else { None }
    }
}
