//! How a service of any kind is asked: how many requests at a time, for how long, and how often again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::limit::LimitStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use super::multipart::MultipartConfig;
use super::upload::UPLOAD_PART_BYTES;
use super::url_error::UrlError;

/// Requests under way at one time, reads and writes apart.
const CONCURRENCY_MAX: usize = 64;
/// A request is tried again this often, and not after this long.
const RETRIES_MAX: usize = 10;
const READ_RETRY_MAX: Duration = Duration::from_secs(60);
/// Credentials are not renewed between tries, so it is less than 5 minutes.
const WRITE_RETRY_MAX: Duration = Duration::from_secs(240);
/// A request that writes a part may take as long as that takes at the least rate.
const WRITE_ANSWER_MAX: Duration = Duration::from_secs(30);
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// Variables of the process, without empty ones.
pub(super) type Environment = BTreeMap<String, String>;

/// One bucket, with a client for each direction.
pub(super) struct Clients {
    pub reads: Arc<dyn ObjectStore>,
    pub writes: Arc<dyn ObjectStore>,
    /// Where unfinished uploads can be listed.
    pub multipart: Option<MultipartConfig>,
}

impl Clients {
    /// `build` gets the timeout of a request as the crate's configuration has it, where its default will not do.
    pub(super) fn open<S: ObjectStore>(
        url: &str,
        build: impl Fn(RetryConfig, Option<String>) -> object_store::Result<S>,
    ) -> Result<Self, UrlError> {
        let client = |retry_timeout, timeout: Option<Duration>| {
            let retry = RetryConfig { backoff: BackoffConfig::default(), max_retries: RETRIES_MAX, retry_timeout };
            let store = build(retry, timeout.map(|timeout| format!("{} seconds", timeout.as_secs())));
            let store = store.map_err(|source| UrlError::Store { url: url.to_owned(), source })?;
            Ok::<Arc<dyn ObjectStore>, UrlError>(Arc::new(LimitStore::new(store, CONCURRENCY_MAX)))
        };
        let part = Duration::from_secs((UPLOAD_PART_BYTES / UPLOAD_BYTES_PER_SECOND_MIN) as u64);
        Ok(Self {
            reads: client(READ_RETRY_MAX, None)?,
            writes: client(WRITE_RETRY_MAX, Some(WRITE_ANSWER_MAX + part))?,
            multipart: None,
        })
    }
}
