//! Removes the leftovers of uploads that a crash interrupted. In S3 these are the parts of multipart uploads. In a
//! directory they are staging files named `NAME#NUMBER`, which the store renames on completion and never lists.
//!
//! Several nodes may share the directory, and another node may be writing such a file right now. A node therefore
//! removes its own staging files at once, and those of other nodes only if they have not been modified for a long time.

use std::io;
use std::path::Path;
use std::time::Duration;

use pharos_fs::FileSystem;
use pharos_model::TimestampMs;
use tracing::{info, warn};

use super::multipart::{MultipartClient, MultipartConfig, UnfinishedUpload};
use super::redacted::redacted;
use super::{Bucket, LocalRoot, ObjectError, within};
use crate::keys::{ROOT, SHIPPED_ROOT, SUMMARY_ROOT, owner_of};

/// The age after which an upload counts as abandoned. No active upload pauses for this long.
const ABANDONED_AFTER_MS: i64 = 24 * 3_600_000;
/// Limits of one search in S3, where a page has up to 1,000 uploads. The next search handles what remains.
const PAGES_MAX: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(600);

impl Bucket {
    /// Removes abandoned staging files from a local store. Call it after verifying that the store belongs to this
    /// cluster and before this node writes data files. A file that cannot be removed only wastes space until the next
    /// start.
    pub fn remove_abandoned_uploads(&self, node: u64, now_ms: TimestampMs) {
        let Some(LocalRoot { dir, files }) = &self.local else { return };
        let is_abandoned = |path: &Path, name: &str| -> io::Result<bool> {
            let is_own = owner_of(name).is_some_and(|owner| owner.node == node);
            Ok(is_own || now_ms.saturating_sub(files.modified_ms(path)?) >= ABANDONED_AFTER_MS)
        };
        for root in [ROOT, SHIPPED_ROOT, SUMMARY_ROOT] {
            remove_below(&**files, &dir.join(root), &is_abandoned);
        }
    }

    /// Aborts the S3 multipart uploads that any node started at least a day ago. Does nothing for other stores. A
    /// failure is logged and left to the next call. The future may be dropped at any time.
    pub async fn abort_abandoned_uploads(&self, now_ms: TimestampMs) {
        let Some(config) = &self.multipart else { return };
        match within(SEARCH_TIMEOUT, ROOT, self.abort_uploads(config, now_ms)).await {
            Ok(()) => {}
            Err(ObjectError::Store { source: object_store::Error::PermissionDenied { .. }, .. }) => info!(
                "unfinished uploads stay in the bucket: grant s3:ListBucketMultipartUploads and s3:AbortMultipartUpload, or add the \
                 lifecycle rule AbortIncompleteMultipartUpload"
            ),
            Err(error) => {
                let error = &error as &dyn std::error::Error;
                warn!(error, "cannot remove unfinished uploads from the bucket, retrying in a day");
            }
        }
    }

    async fn abort_uploads(&self, config: &MultipartConfig, now_ms: TimestampMs) -> Result<(), ObjectError> {
        let client =
            config.connect().map_err(|source| ObjectError::Store { key: ROOT.to_owned(), source: redacted(source) })?;

        let prefix = format!("{}/", self.path(ROOT)?);
        let mut marker = None;
        for _ in 0..PAGES_MAX {
            let page = self.record_result("list_multipart", ROOT, client.list(&prefix, marker.as_ref()).await)?;
            for upload in &page.uploads {
                // An upload without a start time may be in progress, and an upload outside the prefix is not ours.
                let is_old = upload.initiated_ms().is_some_and(|ms| now_ms.saturating_sub(ms) >= ABANDONED_AFTER_MS);
                if let Some(below_root) = upload.key.strip_prefix(&prefix).filter(|_| is_old) {
                    self.abort_upload(&client, upload, &format!("{ROOT}/{below_root}")).await?;
                }
            }

            match page.next_marker() {
                Some(next) if marker.as_ref() != Some(&next) => marker = Some(next),
                _ => return Ok(()),
            }
        }

        info!(pages = PAGES_MAX, "the bucket has more unfinished uploads than one search covers");
        Ok(())
    }

    async fn abort_upload(
        &self,
        client: &MultipartClient<'_>,
        upload: &UnfinishedUpload,
        key: &str,
    ) -> Result<(), ObjectError> {
        self.writable_path(key).await?;
        match self.record_result("abort_multipart", key, client.abort(upload).await) {
            Ok(()) => info!(key, "removed an unfinished upload"),
            // Another node aborted it first.
            Err(ObjectError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn remove_below(files: &dyn FileSystem, dir: &Path, is_abandoned: &impl Fn(&Path, &str) -> io::Result<bool>) {
    let names = match files.list(dir) {
        // The store is new, or the path is an object.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return,
        Err(error) => {
            return warn!(dir = %dir.display(), %error, "cannot search a directory for unfinished uploads");
        }
        Ok(names) => names,
    };

    for name in names {
        let path = dir.join(&name);
        let staged = name
            .rsplit_once('#')
            .filter(|(_, number)| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()));
        let Some((name, _)) = staged else {
            // Objects have an extension. Of the directories, only those of tenants may have one.
            if !name.contains('.') || [ROOT, SUMMARY_ROOT, "deletions"].iter().any(|parent| dir.ends_with(parent)) {
                remove_below(files, &path, is_abandoned);
            }
            continue;
        };

        match is_abandoned(&path, name)
            .and_then(|is| if is { files.remove_file(&path).map(|()| true) } else { Ok(false) })
        {
            Ok(true) => info!(path = %path.display(), "removed an unfinished upload"),
            Ok(false) => {}
            // Its writer has finished or removed it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => warn!(path = %path.display(), %error, "cannot remove an unfinished upload"),
        }
    }
}
