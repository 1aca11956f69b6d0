//! Decides how long AWS credentials are reused.

use pharos_model::TimestampMs;

use super::Keys;

/// How long before their expiry temporary credentials are refreshed, in milliseconds.
pub(super) const REFRESHED_BEFORE_MS: i64 = 5 * 60 * 1000;

pub(super) struct CachedKeys {
    keys: Keys,
    refresh_at: TimestampMs,
}

impl CachedKeys {
    /// Keys that are already close to their expiry are reused for half of their remaining time. A source with a cache
    /// of its own returns such keys, and would otherwise be queried for every request. Keys without an expiry are not
    /// reused.
    pub(super) fn new(keys: Keys, now: TimestampMs) -> Self {
        let refresh_at = |end: TimestampMs| (end - REFRESHED_BEFORE_MS).max(now + (end - now) / 2);
        Self { refresh_at: keys.expires_at.map_or(TimestampMs::MIN, refresh_at), keys }
    }

    /// Returns the keys unless they are due for a refresh.
    pub(super) fn fresh(&self, now: TimestampMs) -> Option<&Keys> {
        (now < self.refresh_at).then_some(&self.keys)
    }

    /// Returns the keys if they are temporary and still valid.
    pub(super) fn unexpired(&self, now: TimestampMs) -> Option<&Keys> {
        self.keys.expires_at.is_some_and(|end| now < end).then_some(&self.keys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_refreshed_before_they_expire_but_not_for_every_request() {
        for (lifetime_s, refresh_s) in [(3600, 3300), (240, 120), (0, 0)] {
            let cached = CachedKeys::new(Keys { expires_at: Some(lifetime_s * 1000), ..Keys::default() }, 0);
            let is_fresh = [refresh_s * 1000 - 1, refresh_s * 1000].map(|now| cached.fresh(now).is_some());
            assert_eq!(is_fresh, [true, false], "{lifetime_s}");
        }
    }
}
