//! Removes what uploads left that a crash cut off. In S3 these are the parts of multipart uploads. In a directory it is `NAME#NUMBER`,
//! which the store puts in place when it is whole, and never lists.
//!
//! Nodes may share the directory, and another one may be writing such a file at this moment. So a node takes away its own, and others
//! only once nobody has written to them for long.

use std::io;
use std::path::Path;
use std::time::Duration;

use pharos_fs::FileSystem;
use pharos_model::TimestampMs;
use tracing::{info, warn};

use super::multipart::{MultipartClient, MultipartConfig, UnfinishedUpload};
use super::{Bucket, LocalRoot, ObjectError, within};
use crate::keys::{ROOT, owner_of};

/// No upload pauses for so long.
const ABANDONED_AFTER_MS: i64 = 24 * 3_600_000;
/// Bounds of one search in S3, where a page has up to 1,000 uploads. What is left is for the next one.
const PAGES_MAX: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(600);

impl Bucket {
    /// Comes before this node writes data files, and after it was found out that the store is its cluster's. What cannot be removed costs room, and is left for the next start.
    pub fn remove_abandoned_uploads(&self, node: u64, now_ms: TimestampMs) {
        let Some(LocalRoot { dir, files }) = &self.local else { return };
        let is_abandoned = |path: &Path, name: &str| -> io::Result<bool> {
            let is_own = owner_of(name).is_some_and(|owner| owner.node == node);
            Ok(is_own || now_ms.saturating_sub(files.modified_ms(path)?) >= ABANDONED_AFTER_MS)
        };
        remove_below(&**files, &dir.join(ROOT), &is_abandoned);
    }

    /// Aborts the multipart uploads to S3 that began a day ago or earlier, whoever began them; does nothing in other stores. A failure is
    /// logged and left for the next call. The future may be dropped at any time.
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
        let client = config.connect().map_err(|source| ObjectError::Store { key: ROOT.to_owned(), source })?;
        let prefix = format!("{}/", self.path(ROOT));
        let mut marker = None;
        for _ in 0..PAGES_MAX {
            let page = self.is_durable("list_multipart", ROOT, client.list(&prefix, marker.as_ref()).await)?;
            for upload in &page.uploads {
                // Without a time it may be under way, and outside the prefix it is somebody else's.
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
        info!(pages = PAGES_MAX, "the bucket has more unfinished uploads than one search looks at");
        Ok(())
    }

    async fn abort_upload(
        &self,
        client: &MultipartClient<'_>,
        upload: &UnfinishedUpload,
        key: &str,
    ) -> Result<(), ObjectError> {
        match self.is_durable("abort_multipart", key, client.abort(upload).await) {
            Ok(()) => info!(key, "removed an unfinished upload"),
            // Another node was first.
            Err(ObjectError::NotFound { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn remove_below(files: &dyn FileSystem, dir: &Path, is_abandoned: &impl Fn(&Path, &str) -> io::Result<bool>) {
    let names = match files.list(dir) {
        // A new store, or an object.
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => return,
        Err(error) => {
            return warn!(dir = %dir.display(), %error, "cannot search a folder for unfinished uploads");
        }
        Ok(names) => names,
    };
    for name in names {
        let path = dir.join(&name);
        let staged = name
            .rsplit_once('#')
            .filter(|(_, number)| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()));
        let Some((name, _)) = staged else {
            // Objects have an extension, folders have none.
            if !name.contains('.') {
                remove_below(files, &path, is_abandoned);
            }
            continue;
        };
        match is_abandoned(&path, name)
            .and_then(|is| if is { files.remove_file(&path).map(|()| true) } else { Ok(false) })
        {
            Ok(true) => info!(path = %path.display(), "removed an unfinished upload"),
            Ok(false) => {}
            // Finished or removed by whoever writes it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => warn!(path = %path.display(), %error, "cannot remove an unfinished upload"),
        }
    }
}
