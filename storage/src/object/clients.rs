//! Client settings for all remote stores: concurrency, timeouts and retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::limit::LimitStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use super::multipart::MultipartConfig;
use super::upload::UPLOAD_PART_BYTES;
use super::url_error::UrlError;

/// Maximum number of requests in flight, counted separately for reads and writes.
const CONCURRENCY_MAX: usize = 64;
/// Maximum number of retries of a request. The next constants limit the total time spent on retries.
const RETRIES_MAX: usize = 10;
const READ_RETRY_MAX: Duration = Duration::from_secs(60);
/// Less than 5 minutes, because credentials are not refreshed between attempts.
const WRITE_RETRY_MAX: Duration = Duration::from_secs(240);
/// The timeout of a write is this duration plus the time to upload one part at the minimum throughput.
const WRITE_TIMEOUT_BASE: Duration = Duration::from_secs(30);
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// The non-empty environment variables of the process.
pub(super) type Environment = BTreeMap<String, String>;

/// The clients of one bucket, one for reads and one for writes.
pub(super) struct Clients {
    pub reads: Arc<dyn ObjectStore>,
    pub writes: Arc<dyn ObjectStore>,
    /// Set if the store supports listing unfinished uploads.
    pub multipart: Option<MultipartConfig>,
}

impl Clients {
    /// Builds both clients. `build` receives the request timeout in the configuration syntax of `object_store`, or
    /// `None` for the default.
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
            writes: client(WRITE_RETRY_MAX, Some(WRITE_TIMEOUT_BASE + part))?,
            multipart: None,
        })
    }
}
