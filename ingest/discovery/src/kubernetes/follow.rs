//! Keeps the objects of one watch up to date: lists them, watches for changes, and recovers from failures. Known
//! objects are kept until a new list is complete.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use http::StatusCode;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::error;

use super::api::{Api, ApiError, Freshness, WatchEvent};
use super::backoff::BackoffOptions;
use super::kind::Kind;
use super::object::Parsed;
use super::plan::Watch;
use super::store::Event;

/// Minimum requested duration of a watch. Jitter of up to 100% is added, so that nodes do not renew their watches at
/// the same time.
const WATCH_TIME_MIN: Duration = Duration::from_secs(300);

/// Runs one watch and forwards its events.
#[derive(Debug)]
pub(super) struct Follower<T> {
    pub(super) api: Api,
    pub(super) watch: Watch,
    /// The index of this watch among those of the configuration.
    pub(super) number: usize,
    pub(super) pace: BackoffOptions,
    pub(super) events: mpsc::Sender<(usize, Event<T>)>,
}

/// The receiver of the events is gone.
struct Closed;

enum WatchError {
    Closed,
    Failed(ApiError),
}

impl From<Closed> for WatchError {
    fn from(Closed: Closed) -> Self {
        Self::Closed
    }
}

impl From<ApiError> for WatchError {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

impl<T: Parsed> Follower<T> {
    pub(super) async fn run(self) {
        // A source of jitter that is seeded differently on each node.
        let random = RandomState::new();
        let mut version = None;
        let mut failures = 0;
        let mut rounds = 0_u64;
        // A mirror's reader may already know of changes that the server's cache lacks.
        let is_mirror = matches!(self.watch.kind, Kind::Mirrored { .. });
        let mut freshness = if is_mirror { Freshness::Latest } else { Freshness::Any };

        loop {
            let began = Instant::now();
            rounds += 1;
            let number = random.hash_one(rounds);
            let lasts = WATCH_TIME_MIN.mul_f64(1.0 + (number % 1024) as f64 / 1024.0);
            let ending = self.round(&mut version, freshness, lasts).await;
            if began.elapsed() >= self.pace.recovered {
                failures = 0;
            }

            let error = match ending {
                // Avoid a busy loop if the server closes watches as soon as they start.
                Ok(()) => {
                    tokio::time::sleep_until(began + self.pace.retry_min).await;
                    continue;
                }
                Err(WatchError::Closed) => return,
                Err(WatchError::Failed(error)) => error,
            };

            failures += 1;
            if !is_mirror {
                self.api.metrics.failures.inc();
                self.log_error(&error);
            }

            let status = if let ApiError::Rejected { status, .. } = error { Some(status) } else { None };
            let is_expired = matches!(error, ApiError::Expired(_));
            if is_expired || is_mirror && status == Some(StatusCode::NOT_FOUND) {
                // A cache may be older than what has been seen, and would bring deleted objects back.
                (version, freshness) = (None, Freshness::Latest);
            }

            let is_forbidden = status == Some(StatusCode::FORBIDDEN);
            let event = match self.watch.is_optional {
                true => Some(Event::Unreadable),
                false => is_forbidden.then_some(Event::Forbidden),
            };
            let failed = (is_mirror && !is_expired).then(|| Event::Failed { error: error.to_string(), status });
            if let Some(event) = failed.or(event.filter(|_| version.is_none()))
                && self.send(event).await.is_err()
            {
                return;
            }

            let requested = match error {
                ApiError::Rejected { retry_after, .. } => retry_after.unwrap_or_default(),
                _ => Duration::ZERO,
            };
            tokio::time::sleep(self.pace.retry(failures, number).max(requested)).await;
        }
    }

    /// Lists the objects if there is no resource version to resume from, then forwards changes until the stream ends.
    async fn round(
        &self,
        version: &mut Option<String>,
        freshness: Freshness,
        lasts: Duration,
    ) -> Result<(), WatchError> {
        let from = match version {
            Some(version) => version,
            None => {
                let (objects, listed) = self.api.list(&self.watch, freshness).await?;
                self.send(Event::Listed(objects)).await?;
                version.insert(listed)
            }
        };

        let mut stream = self.api.watch(&self.watch, from, lasts).await?;
        self.send(Event::Watching).await?;
        while let Some(watch_event) = stream.next().await? {
            let (event, newer) = match watch_event {
                WatchEvent::Changed(object, version) => (Some(Event::Changed(object)), version),
                WatchEvent::Gone(object, version) => (Some(Event::Gone(object)), version),
                WatchEvent::Bookmark(version) => (None, version),
            };
            if let Some(event) = event {
                self.send(event).await?;
            }
            *from = newer;
        }
        Ok(())
    }

    async fn send(&self, event: Event<T>) -> Result<(), Closed> {
        self.events.send((self.number, event)).await.map_err(|_| Closed)
    }

    fn log_error(&self, error: &ApiError) {
        let Watch { kind, namespace, .. } = &self.watch;
        let scope = namespace.as_ref().map_or("all namespaces".to_owned(), |name| format!("namespace {name:?}"));
        let status = match error {
            // This is expected after any long interruption, and the following list recovers from it.
            ApiError::Expired(_) => return,
            ApiError::Rejected { status, .. } => Some(*status),
            _ => None,
        };
        let advice = match status {
            Some(StatusCode::FORBIDDEN) => {
                format!("; the account needs permission to list and watch {} in {scope}", kind.resource())
            }
            Some(StatusCode::UNAUTHORIZED) => "; the server rejected the credentials".to_owned(),
            Some(StatusCode::NOT_FOUND) => format!("; the cluster may be too old to have {}", kind.resource()),
            _ => String::new(),
        };
        error!(role = %kind, place = scope, "failed to list and watch: {error}{advice}");
    }
}
