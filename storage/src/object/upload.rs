//! Writes an object of unknown size: a small object in one request, and a larger one as a multipart upload.

use bytes::{Bytes, BytesMut};
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload};

use super::{Bucket, ObjectError};

/// Size of an upload part in bytes. Smaller objects take one request. Services require at least 5 MiB.
pub const UPLOAD_PART_BYTES: usize = 8 << 20;

/// An upload in progress. The object does not exist until [`Upload::finish`]. Call [`Upload::abort`] instead of
/// dropping the upload, so that the service does not keep its parts.
pub struct Upload {
    bucket: Bucket,
    key: String,
    buffer: BytesMut,
    parts: Option<Box<dyn MultipartUpload>>,
}

impl std::fmt::Debug for Upload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upload").field("key", &self.key).field("buffered", &self.buffer.len()).finish_non_exhaustive()
    }
}

impl Bucket {
    /// Copies an object of `bytes` bytes to another store, one part at a time. Writes nothing unless it has the CRC-32
    /// `expected`, if that is given, or if the target has been taken over.
    pub(crate) async fn copy_to(
        &self,
        target: &Self,
        key: &str,
        bytes: u64,
        expected: Option<u32>,
    ) -> Result<(), ObjectError> {
        let mut upload = target.upload(key);
        let copying = async {
            let mut crc = crc32fast::Hasher::new();
            for start in (0..bytes).step_by(UPLOAD_PART_BYTES) {
                let part = self.get_range(key, start..bytes.min(start + UPLOAD_PART_BYTES as u64)).await?;
                crc.update(&part);
                upload.write(&part).await?;
            }
            let is_intact = expected.is_none_or(|expected| expected == crc.finalize());
            if is_intact { target.ensure_owned().await } else { Err(ObjectError::Corrupt { key: key.to_owned() }) }
        };

        if let Err(error) = copying.await {
            upload.abort().await;
            return Err(error);
        }
        upload.finish().await
    }
}

impl Upload {
    pub(super) fn new(bucket: Bucket, key: String) -> Self {
        Self { bucket, key, buffer: BytesMut::new(), parts: None }
    }

    /// Appends bytes; sends a part when one is full.
    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), ObjectError> {
        self.buffer.extend_from_slice(bytes);
        while self.buffer.len() >= UPLOAD_PART_BYTES {
            let part = self.buffer.split_to(UPLOAD_PART_BYTES).freeze();
            self.send(part).await?;
        }
        Ok(())
    }

    async fn send(&mut self, part: Bytes) -> Result<(), ObjectError> {
        if self.parts.is_none() {
            let started = self.bucket.writes.put_multipart(&self.bucket.writable_path(&self.key).await?).await;
            self.parts = Some(self.bucket.record_result("put_multipart", &self.key, started)?);
        }
        let Some(parts) = &mut self.parts else { return Ok(()) };
        let len = part.len();
        let sent = parts.put_part(PutPayload::from_bytes(part)).await;
        self.bucket.record_result("put_part", &self.key, sent)?;
        self.bucket.metrics.written("put_part", &self.key, len);
        Ok(())
    }

    /// Completes the upload and makes the object durable. Aborts the upload on failure.
    pub async fn finish(mut self) -> Result<(), ObjectError> {
        let finished = self.complete().await;
        if finished.is_err() {
            self.abort().await;
        }
        finished
    }

    async fn complete(&mut self) -> Result<(), ObjectError> {
        let rest = self.buffer.split().freeze();
        if self.parts.is_none() {
            return self.bucket.put_small(&self.key, rest).await;
        }
        if !rest.is_empty() {
            self.send(rest).await?;
        }
        if let Some(parts) = &mut self.parts {
            self.bucket.writable_path(&self.key).await?;
            let completed = parts.complete().await;
            self.bucket.record_result("complete_multipart", &self.key, completed)?;
        }
        self.bucket.sync(&self.key).await
    }

    /// Uploads `bytes`, which are larger than one part, and completes the upload.
    pub(super) async fn finish_with(mut self, mut bytes: Bytes) -> Result<(), ObjectError> {
        while !bytes.is_empty() {
            let part = bytes.split_to(UPLOAD_PART_BYTES.min(bytes.len()));
            if let Err(error) = self.send(part).await {
                self.abort().await;
                return Err(error);
            }
        }
        self.finish().await
    }

    /// Aborts the upload.
    pub async fn abort(mut self) {
        if let Some(parts) = &mut self.parts {
            // If the abort fails, it is left to the service to expire the parts.
            let _ = self.bucket.record_result("abort_multipart", &self.key, parts.abort().await);
        }
    }
}
