//! Continues a download for as long as it makes progress.
//!
//! The timeout of a request includes its body, and `object_store` does not resume a download after that time. On a slow
//! link, every attempt to read a large range would fail.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{TryStreamExt, future};
use object_store::path::Path;
use object_store::{GetOptions, GetResult, Result};

use super::Bucket;

/// A failed request is continued if it has delivered this much, which also bounds the number of requests.
const PROGRESS_BYTES_MIN: usize = 64 << 10;

impl Bucket {
    pub(super) async fn download(&self, path: &Path, range: Range<u64>) -> Result<Bytes> {
        let response = self.request_range(path, range).await?;
        self.read_body(path, response).await
    }

    pub(super) fn read_body<'a>(&'a self, path: &'a Path, response: GetResult) -> BoxFuture<'a, Result<Bytes>> {
        if self.is_local() || response.meta.e_tag.is_none() {
            Box::pin(response.bytes())
        } else {
            Box::pin(self.read_resuming(path, response))
        }
    }

    async fn read_resuming(&self, path: &Path, mut response: GetResult) -> Result<Bytes> {
        let Range { start, end } = response.range;
        let e_tag = response.meta.e_tag.clone();
        let mut body = Vec::with_capacity((end - start) as usize);

        loop {
            let len_before = body.len();
            let append = |chunk: Bytes| {
                body.extend_from_slice(&chunk);
                future::ok(())
            };
            let Err(error) = response.into_stream().try_for_each(append).await else { return Ok(body.into()) };

            let rest = start + body.len() as u64..end;
            if body.len() - len_before < PROGRESS_BYTES_MIN || rest.is_empty() {
                return Err(error);
            }

            response = self.request_range(path, rest).await?;
            if response.meta.e_tag != e_tag {
                return Err(error);
            }
        }
    }

    async fn request_range(&self, path: &Path, range: Range<u64>) -> Result<GetResult> {
        self.store.get_opts(path, GetOptions { range: Some(range.into()), ..GetOptions::default() }).await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures::{StreamExt, stream};
    use object_store::GetResultPayload;
    use object_store::memory::InMemory;

    use super::*;
    use crate::test_node::memory_bucket;

    #[tokio::test]
    async fn a_download_that_times_out_continues_if_it_made_progress_and_the_object_is_the_same() {
        let bucket = memory_bucket(Arc::new(InMemory::new()));
        let content: Bytes = (0..200_000_u32).map(|at| (at % 251) as u8).collect();
        bucket.put("a", content.clone()).await.unwrap();
        let path = bucket.path("a").unwrap();
        let cut_after = async |len: usize| {
            let timeout = object_store::Error::Generic { store: "test", source: "timed out".into() };
            let chunks = stream::iter([Ok(content.slice(7..7 + len)), Err(timeout)]);
            let whole = bucket.request_range(&path, 7..150_000).await.unwrap();
            GetResult { payload: GetResultPayload::Stream(chunks.boxed()), ..whole }
        };
        let resumed = bucket.read_body(&path, cut_after(PROGRESS_BYTES_MIN).await).await;
        assert_eq!(resumed.unwrap(), content.slice(7..150_000));
        assert!(bucket.read_body(&path, cut_after(PROGRESS_BYTES_MIN - 1).await).await.is_err());

        let outdated = cut_after(PROGRESS_BYTES_MIN).await;
        bucket.put("a", content.slice(1..)).await.unwrap();
        assert!(bucket.read_body(&path, outdated).await.is_err());
    }
}
