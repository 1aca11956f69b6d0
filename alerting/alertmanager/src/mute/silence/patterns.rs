//! Bounds the memory of the silences' regular expressions.
//!
//! The limits are checked before a silence is written, never when it is loaded, so every stored silence takes effect.
//! A pattern is compiled only while its silence has not expired.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::regex::DeferredRegex;
use pharos_model::{Matcher, TimestampMs};

use super::{Silence, SilenceError, SilenceState, Silences};

/// Maximum estimated size of the compiled patterns of one silence.
const PATTERN_BYTES_MAX: usize = 16 << 20;
/// The same for all silences that have not expired.
const ALL_PATTERN_BYTES_MAX: usize = 128 << 20;

/// Returns the estimated size of the matchers' patterns once they are compiled.
pub fn pattern_bytes(matchers: &[Matcher]) -> usize {
    matchers.iter().filter_map(Matcher::deferred_regex).map(DeferredRegex::bytes).fold(0, usize::saturating_add)
}

/// Compiles the patterns of the silences that have not expired, so that matching an alert does not have to. Stored
/// silences that exceed the limits are left to be compiled when an alert needs them.
pub fn compile_patterns<'a>(silences: impl Iterator<Item = &'a Silence>, now: TimestampMs) {
    let mut left = ALL_PATTERN_BYTES_MAX;
    for silence in silences {
        let bytes = silence.pattern_bytes_at(now);
        if (1..=PATTERN_BYTES_MAX.min(left)).contains(&bytes) {
            left -= bytes;
            for pattern in silence.matchers.iter().filter_map(Matcher::deferred_regex) {
                pattern.get();
            }
        }
    }
}

/// The sizes of the patterns that have not been released, by the end and the id of their silence.
#[derive(Clone, Debug, Default)]
pub(super) struct PatternSizes {
    by_end: BTreeMap<(TimestampMs, String), usize>,
    total: usize,
}

impl PatternSizes {
    pub(super) fn add(&mut self, silence: &Silence) {
        // The cap keeps the total from overflowing.
        let bytes = silence.pattern_bytes_at(silence.ends_at).min(ALL_PATTERN_BYTES_MAX);
        if bytes > 0 {
            self.by_end.insert((silence.ends_at, silence.id.clone()), bytes);
            self.total += bytes;
        }
    }

    pub(super) fn remove(&mut self, key: &(TimestampMs, String)) {
        self.total -= self.by_end.remove(key).unwrap_or(0);
    }

    fn expired(&self, now: TimestampMs) -> impl Iterator<Item = (&(TimestampMs, String), &usize)> {
        self.by_end.range(..(now, String::new()))
    }

    fn total_at(&self, now: TimestampMs) -> usize {
        self.total - self.expired(now).map(|(_, bytes)| bytes).sum::<usize>()
    }
}

impl Silence {
    /// Returns the memory that the patterns may take from `now` on.
    fn pattern_bytes_at(&self, now: TimestampMs) -> usize {
        if self.state(now) == SilenceState::Expired { 0 } else { pattern_bytes(&self.matchers) }
    }

    /// Checks the limit on the patterns of one silence.
    pub fn check_patterns(&self, now: TimestampMs) -> Result<(), SilenceError> {
        let bytes = self.pattern_bytes_at(now);
        let limit = PATTERN_BYTES_MAX;
        if bytes > limit { Err(SilenceError::PatternsTooLarge { bytes, limit }) } else { Ok(()) }
    }
}

impl Silences {
    /// Checks that the patterns stay within their limits if `changed` are written. A change that adds no patterns is
    /// always allowed.
    pub fn check_patterns(&self, changed: &[&Silence], now: TimestampMs) -> Result<(), SilenceError> {
        let before = |silence: &Silence| self.get(&silence.id).map_or(0, |known| known.pattern_bytes_at(now));
        let mut added = 0;
        let mut freed = 0;
        for silence in changed {
            let before = before(silence);
            let after = silence.pattern_bytes_at(now);
            if after > before {
                silence.check_patterns(now)?;
            }
            (added, freed) = (added + after, freed + before);
        }
        if added <= freed {
            return Ok(());
        }
        let all = self.pattern_sizes.total_at(now).saturating_add(added - freed);
        let limit = ALL_PATTERN_BYTES_MAX;
        if all > limit { Err(SilenceError::AllPatternsTooLarge { limit }) } else { Ok(()) }
    }

    /// Frees the compiled patterns of the silences that have expired.
    pub fn release_patterns(&mut self, now: TimestampMs) {
        let expired: Vec<_> = self.pattern_sizes.expired(now).map(|(key, _)| key.clone()).collect();
        for key in expired {
            self.pattern_sizes.remove(&key);
            let silence = self.by_id.get_mut(&key.1).expect("a size is removed with its silence");
            Arc::make_mut(silence).matchers.iter_mut().for_each(Matcher::release_regex);
        }
    }
}
