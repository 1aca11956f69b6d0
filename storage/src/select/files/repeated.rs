//! Lets a repeated selection over many files open only [those that it needed before](crate::datafile::MatchingFiles).

use std::collections::HashMap;
use std::sync::Arc;

use twox_hash::XxHash3_128;

use super::{OpenedFiles, SelectedFile};
use crate::datafile::{FileCache, MatchingFiles};
use crate::manifest::{FileEntry, Manifest};
use crate::read::{Aggregate, Downsampling, SelectRequest};
use crate::select::resolution::ResolutionRead;

/// Fewer files are ruled out about as quickly as they are looked up.
const FILES_MIN: usize = 8;

/// Returns a key that stays the same while a moving range has the same files, or `None` if it has few.
pub(super) fn key_of(manifest: &Manifest, request: &SelectRequest, downsampling: Option<Downsampling>) -> Option<u128> {
    let is_in_range = |file: &FileEntry| file.represents(request.range);
    let count = manifest.all_files().filter(|file| is_in_range(file)).count();
    if count < FILES_MIN {
        return None;
    }

    let resolution_ms = downsampling.map_or(-1, |wanted| wanted.resolution_ms);
    let reads_ends = downsampling.is_some_and(|wanted| matches!(wanted.aggregate, Aggregate::Ends { .. }));
    let mut bytes: Vec<u8> = Vec::with_capacity(256 + 8 * count);
    for number in [manifest.version, u64::from(manifest.partition), resolution_ms as u64, count as u64] {
        bytes.extend(number.to_le_bytes());
    }
    bytes.push(u8::from(reads_ends));

    // The checksums tell apart two manifests of one version, as after a restore.
    for (position, file) in manifest.all_files().enumerate().filter(|(_, file)| is_in_range(file)) {
        bytes.extend((position as u32).to_le_bytes());
        bytes.extend(file.crc.to_le_bytes());
    }

    // No UTF-8 text contains the separator.
    let matchers = request.matchers.iter().flat_map(|it| [it.name.as_str(), it.op.as_str(), it.value.as_str()]);
    for text in matchers.chain([manifest.tenant.as_str()]) {
        bytes.extend_from_slice(text.as_bytes());
        bytes.push(0xff);
    }
    Some(XxHash3_128::oneshot(&bytes))
}

impl OpenedFiles {
    /// Returns the resolution of the files that such a request has found before in this manifest.
    pub(in crate::select) fn known_resolution(
        cache: &FileCache,
        manifest: &Manifest,
        request: &SelectRequest,
    ) -> Option<ResolutionRead> {
        let matching = cache.matching_files(key_of(manifest, request, request.downsampling)?, manifest.version)?;
        Some(ResolutionRead { coarsest_ms: matching.coarsest_ms, is_past_raw: matching.is_past_raw })
    }

    /// Returns the files that were kept under `key`, if all of them are still open.
    pub(super) fn as_before(cache: &FileCache, manifest: &Arc<Manifest>, key: u128) -> Option<Self> {
        let matching = cache.matching_files(key, manifest.version)?;
        let open = |position: &usize| {
            let entry = manifest.all_files().nth(*position)?;
            SelectedFile::new(Arc::clone(manifest), entry, cache.open_cached(&entry.key)?).ok()
        };
        Some(Self {
            files: matching.positions.iter().map(open).collect::<Option<Vec<_>>>()?,
            is_past_raw: matching.is_past_raw,
            unmatched_resolution_ms: matching.unmatched_resolution_ms,
            ..Self::default()
        })
    }

    pub(super) fn keep(&self, cache: &FileCache, manifest: &Manifest, key: u128) {
        let all: HashMap<&str, usize> = manifest.all_files().map(|file| file.key.as_str()).zip(0..).collect();
        let positions = self.files.iter().map(|selected| all.get(selected.file.key()).copied());
        let Some(positions) = positions.collect::<Option<Box<[usize]>>>() else { return };

        let Self { is_past_raw, unmatched_resolution_ms, .. } = *self;
        let coarsest_ms = self.files.iter().map(|file| file.resolution_ms).fold(unmatched_resolution_ms, i64::max);
        cache.keep_matching_files(key, MatchingFiles { positions, coarsest_ms, unmatched_resolution_ms, is_past_raw });
    }
}
