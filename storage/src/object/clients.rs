//! Client settings for all remote stores: concurrency, timeouts and retries.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::limit::LimitStore;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

use super::availability::{Availability, BRIEF_RETRY_MAX};
use super::multipart::MultipartConfig;
use super::redacted::redacted;
use super::transport::Connector;
use super::upload::UPLOAD_PART_BYTES;
use super::url_error::UrlError;

/// Maximum number of requests in flight, counted separately for each client.
const CONCURRENCY_MAX: usize = 64;
/// How long requests are retried. Reads get less time, because queries wait for them.
const READ_RETRY_MAX: Duration = Duration::from_secs(30);
/// Less than 5 minutes, because credentials are not refreshed between attempts.
const WRITE_RETRY_MAX: Duration = Duration::from_secs(240);
/// The library draws each pause between the first one and `BACKOFF_BASE` times the previous one. With a base of 2 the
/// pauses would hardly grow.
const BACKOFF_BASE: f64 = 3.0;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const READ_PAUSE_MAX: Duration = Duration::from_secs(2);
const WRITE_PAUSE_MAX: Duration = Duration::from_secs(5);
/// The timeout of a write is this duration plus the time to upload one part at the minimum throughput.
const WRITE_TIMEOUT_BASE: Duration = Duration::from_secs(30);
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 64 << 10;

/// The non-empty environment variables of the process.
pub(super) type Environment = BTreeMap<String, String>;

/// The clients of one bucket: one each for reads, writes and health checks.
pub(super) struct Clients {
    pub reads: Arc<dyn ObjectStore>,
    pub writes: Arc<dyn ObjectStore>,
    pub probes: Arc<dyn ObjectStore>,
    pub availability: Arc<Availability>,
    /// Set if the store supports listing unfinished uploads.
    pub multipart: Option<MultipartConfig>,
}

/// The settings in which the clients of a bucket differ.
pub(super) struct ClientSettings {
    pub retry: RetryConfig,
    /// The request timeout in the configuration syntax of `object_store`, or `None` for the default.
    pub timeout: Option<String>,
    pub connector: Connector,
}

impl Clients {
    pub(super) fn open<S: ObjectStore>(
        url: &str,
        environment: &Environment,
        build: impl Fn(ClientSettings) -> object_store::Result<S>,
    ) -> Result<Self, UrlError> {
        let availability = Arc::<Availability>::default();
        let ca_file = system_ca_file(environment);
        let client = |retry_max, max_backoff, timeout: Option<Duration>| {
            let backoff = BackoffConfig { init_backoff: FIRST_PAUSE, max_backoff, base: BACKOFF_BASE };
            let store = build(ClientSettings {
                // Time is the only bound on retries.
                retry: RetryConfig { backoff, max_retries: u16::MAX.into(), retry_timeout: retry_max },
                timeout: timeout.map(|timeout| format!("{} seconds", timeout.as_secs())),
                connector: Connector {
                    availability: Arc::clone(&availability),
                    retry_max,
                    ca_file: ca_file.map(str::to_owned),
                },
            });
            let store = store.map_err(|source| UrlError::Store { url: url.to_owned(), source: redacted(source) })?;
            Ok::<Arc<dyn ObjectStore>, UrlError>(Arc::new(LimitStore::new(store, CONCURRENCY_MAX)))
        };

        let part = Duration::from_secs((UPLOAD_PART_BYTES / UPLOAD_BYTES_PER_SECOND_MIN) as u64);
        Ok(Self {
            reads: client(READ_RETRY_MAX, READ_PAUSE_MAX, None)?,
            writes: client(WRITE_RETRY_MAX, WRITE_PAUSE_MAX, Some(WRITE_TIMEOUT_BASE + part))?,
            probes: client(BRIEF_RETRY_MAX, READ_PAUSE_MAX, None)?,
            availability,
            multipart: None,
        })
    }
}

/// Returns the file that replaces all of the system's authorities. `object_store` reads it too, but rejects a
/// self-signed certificate in it.
pub(super) fn system_ca_file(environment: &Environment) -> Option<&str> {
    let file = environment.get("SSL_CERT_FILE")?;
    (Path::new(file).is_file() && !environment.contains_key("SSL_CERT_DIR")).then_some(file.as_str())
}
