//! Caches the signing keys of one provider, and decides when to fetch them again. Only requests cause fetches.
//!
//! Invariant: a token is rejected for an unknown key only if the provider was asked after the token arrived. Otherwise
//! the key may be new, and a sender must retry instead of dropping its samples.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinHandle;

use super::fetch::{KeyFetcher, KeySource};
use super::key_set::KeySet;
use crate::identity::Refusal;

/// The age from which keys are fetched again. It bounds how long a withdrawn key is accepted.
pub(super) const REFRESH_AFTER: Duration = Duration::from_secs(300);
/// How long keys stay in use while the provider is down.
pub(super) const KEYS_AGE_MAX: Duration = Duration::from_secs(24 * 3600);
/// The pause between fetches, so that tokens with made-up keys cannot flood the provider.
pub(super) const FETCH_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct KeyCache {
    pub source: KeySource,
    cached: ArcSwap<Cached>,
    /// The monotonic time from which another fetch may start. It is locked during a fetch.
    next_fetch: Arc<Mutex<Duration>>,
}

#[derive(Clone, Debug, Default)]
struct Cached {
    keys: Arc<KeySet>,
    fetched_at: Duration,
    /// Whether a later fetch has failed.
    is_failing: bool,
}

impl KeyCache {
    pub(super) fn new(source: KeySource) -> Self {
        Self { source, cached: ArcSwap::default(), next_fetch: Arc::default() }
    }

    /// Returns a key set that has this key.
    pub(super) async fn containing(
        self: &Arc<Self>,
        key_id: &str,
        fetcher: &KeyFetcher,
    ) -> Result<Arc<KeySet>, Refusal> {
        let younger_than = |age_max| {
            let cached = self.cached.load();
            let age = fetcher.monotonic().saturating_sub(cached.fetched_at);
            (age < age_max && cached.keys.contains(key_id)).then(|| Arc::clone(&cached.keys))
        };

        if let Some(keys) = younger_than(REFRESH_AFTER) {
            return Ok(keys);
        }

        // A provider that is known to be down does not delay the requests whose key is cached.
        if let Some(keys) = younger_than(KEYS_AGE_MAX).filter(|_| self.cached.load().is_failing) {
            if let Ok(next_fetch) = Arc::clone(&self.next_fetch).try_lock_owned() {
                self.fetch_if_due(next_fetch, fetcher);
            }
            return Ok(keys);
        }

        let next_fetch = Arc::clone(&self.next_fetch).lock_owned().await;
        let has_fetched = match self.fetch_if_due(next_fetch, fetcher) {
            Some(fetch) => fetch.await.unwrap_or(false),
            None => false,
        };

        let unknown = Refusal::InvalidJwt("its issuer does not publish its signing key");
        younger_than(KEYS_AGE_MAX).ok_or(if has_fetched { unknown } else { Refusal::NoSigningKey })
    }

    /// Starts a fetch, which yields whether it succeeded. It has its own task, so that no client can cancel it.
    fn fetch_if_due(
        self: &Arc<Self>,
        mut next_fetch: OwnedMutexGuard<Duration>,
        fetcher: &KeyFetcher,
    ) -> Option<JoinHandle<bool>> {
        if fetcher.monotonic() < *next_fetch {
            return None;
        }

        let cache = Arc::clone(self);
        let fetcher = fetcher.clone();
        Some(tokio::spawn(async move {
            let fetched = fetcher.fetch(&cache.source).await;
            let now = fetcher.monotonic();
            let is_failing = fetched.is_none();
            cache.cached.store(Arc::new(match fetched {
                Some(keys) => Cached { keys: Arc::new(keys), fetched_at: now, is_failing },
                None => Cached { is_failing, ..Cached::clone(&cache.cached.load()) },
            }));
            *next_fetch = now + FETCH_PAUSE;
            !is_failing
        }))
    }
}
