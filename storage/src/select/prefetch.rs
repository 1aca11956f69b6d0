//! Prefetches indexes, and the files of unsealed blocks, into the disk cache before queries need them.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::datafile::{FileCache, FileIdentity};
use crate::keys::is_late;
use crate::manifest::{FileEntry, Manifest};
use crate::object::Bucket;
use crate::read::ReadError;

impl FileCache {
    /// Synchronizes the disk cache with all manifests that this node reads. Fetches their indexes, newest first, and
    /// evicts the files that they do not list.
    pub async fn follow_manifests(&self, bucket: &Bucket, manifests: &[Arc<Manifest>]) -> Result<(), ReadError> {
        let files = newest_first(manifests.iter().flat_map(|manifest| manifest.all_files()).collect());
        self.keep_on_disk(bucket, &files).await
    }

    /// Keeps whole copies of the files with samples that have left a head before their block was sealed. Rules read
    /// these files, and must not depend on the bucket.
    pub async fn pin_unsealed(&self, bucket: &Bucket, manifests: &[Arc<Manifest>]) -> Result<(), ReadError> {
        let mut files = Vec::new();
        for manifest in manifests {
            let sealed_until_ms = manifest.complete_until_ms();
            files.extend(manifest.files.iter().filter(|it| Some(it.max_ts) >= sealed_until_ms && is_late(&it.key)));
        }
        self.pin_on_disk(bucket, &newest_first(files)).await
    }
}

fn newest_first(mut files: Vec<&FileEntry>) -> Vec<(FileIdentity, u64)> {
    files.sort_by_key(|file| Reverse(file.max_ts));
    files.into_iter().map(|file| (FileIdentity::from(file), file.index_bytes)).collect()
}
