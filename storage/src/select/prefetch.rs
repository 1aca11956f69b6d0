//! Prefetches indexes into the disk cache before queries need them.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::datafile::{FileCache, FileIdentity};
use crate::manifest::Manifest;
use crate::object::Bucket;
use crate::read::ReadError;

impl FileCache {
    /// Synchronizes the disk cache with all manifests that this node reads. Fetches their indexes, newest first, and
    /// evicts the files that they do not list.
    pub async fn follow_manifests(&self, bucket: &Bucket, manifests: &[Arc<Manifest>]) -> Result<(), ReadError> {
        let mut files: Vec<_> = manifests.iter().flat_map(|manifest| manifest.all_files()).collect();
        files.sort_by_key(|file| Reverse(file.max_ts));
        let files: Vec<_> = files.into_iter().map(|file| (FileIdentity::from(file), file.index_bytes)).collect();
        self.keep_on_disk(bucket, &files).await
    }
}
