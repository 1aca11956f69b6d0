//! Leaves out the files of a read that their label summary rules out, before their indexes are loaded.

use std::sync::Arc;

use pharos_model::Matcher;

use crate::datafile::{FileCache, LabelSummary};
use crate::manifest::{FileEntry, Manifest};
use crate::object::Bucket;

/// A summary is requested only if it may spare this many loads of indexes.
const LOADS_MIN: usize = 3;

/// Returns the summary for a read of these files, unless it would not pay.
pub(super) async fn summary_for(
    bucket: &Bucket,
    cache: &FileCache,
    manifest: &Manifest,
    files: &[FileEntry],
) -> Option<Arc<LabelSummary>> {
    if files.is_empty() || !manifest.needs_summary() {
        return None;
    }
    let key = manifest.summary_key();
    let cached = cache.cached_summary(&key);
    let is_unknown = |file: &&FileEntry| cached.as_ref().is_none_or(|summary| summary.file(file.id()).is_none());
    let loads = files.iter().filter(is_unknown).filter(|file| !cache.is_open(&file.key)).take(LOADS_MIN).count();
    if loads < LOADS_MIN { cached } else { Some(Box::pin(cache.load_summary(bucket, &key)).await) }
}

/// Removes and returns the files in which no series can match.
pub(super) fn prune(summary: &LabelSummary, matchers: &[Matcher], files: &mut Vec<FileEntry>) -> Vec<FileEntry> {
    let requirements: Vec<_> = matchers.iter().filter_map(|matcher| summary.requirement(matcher)).collect();
    let cannot_match = |file: &mut FileEntry| {
        summary.file(file.id()).is_some_and(|labels| !requirements.iter().all(|it| labels.may_meet(it)))
    };
    files.extract_if(.., cannot_match).collect()
}
