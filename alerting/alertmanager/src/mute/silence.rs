//! Silences: validation of the requests that change them, and matching against alerts.
//!
//! All nodes get the same silences from the metadata group. [`Silences::post`] and [`Silences::expire`] therefore only
//! validate a request and compute its result. The caller writes the result to the metadata, from where it reaches each
//! node through [`Silences::put`].

mod patterns;
mod silencer;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::labels::quote;
use pharos_model::matcher::all_match;
use pharos_model::{MatchOp, Matcher, TimestampMs};

use self::patterns::PatternSizes;
pub use self::patterns::{compile_patterns, pattern_bytes};
pub use self::silencer::Silencer;
pub use self::stored::StoredError;
use crate::alerts::{Alert, AsOf};

/// The annotation in which the server names the identity that has last written a silence. `created_by` is only a claim.
pub const VERIFIED_AUTHOR: &str = "verified_author";

/// A silence. It mutes alerts that match all its matchers, from its start to its end inclusive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silence {
    pub id: String,
    pub matchers: Vec<Matcher>,
    pub starts_at: TimestampMs,
    pub ends_at: TimestampMs,
    pub updated_at: TimestampMs,
    pub created_by: String,
    pub comment: String,
    pub annotations: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SilenceState {
    Active,
    Pending,
    Expired,
}

/// The body of `POST /api/v2/silences`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostedSilence {
    /// The id of the silence to update, if any.
    pub id: Option<String>,
    pub matchers: Vec<Matcher>,
    /// Defaults to the current time.
    pub starts_at: Option<TimestampMs>,
    pub ends_at: TimestampMs,
    pub created_by: String,
    pub comment: String,
    pub annotations: BTreeMap<String, String>,
}

/// The reason why a silence request is rejected. The wording follows the Alertmanager's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SilenceError {
    #[error("silence not found")]
    NotFound,
    #[error("Failed to create silence: start time must be before end time")]
    EndsBeforeStart,
    #[error("Failed to create silence: end time can't be in the past")]
    EndsInPast,
    #[error("invalid silence: at least one matcher required")]
    NoMatcher,
    #[error("invalid silence: invalid label matcher {at} in set 0: invalid label name {}", quote(name))]
    LabelName { at: usize, name: String },
    #[error(
        "invalid silence: invalid label matcher {at} in set 0: invalid regular expression {}: {reason}",
        quote(pattern)
    )]
    Pattern { at: usize, pattern: String, reason: String },
    /// The silence would mute every alert.
    #[error("invalid silence: matcher set 0: at least one matcher must not match the empty string")]
    MatchesEmpty,
    #[error("exceeded maximum number of silences: {silences} (limit: {limit})")]
    TooMany { silences: usize, limit: usize },
    #[error("silence exceeded maximum size: {bytes} bytes (limit: {limit} bytes)")]
    TooLarge { bytes: usize, limit: usize },
    #[error("the regular expressions of the silence would take {bytes} bytes when compiled (limit: {limit} bytes)")]
    PatternsTooLarge { bytes: usize, limit: usize },
    #[error(
        "the regular expressions of all silences would take more than {limit} bytes when compiled: expire silences \
         that are no longer needed"
    )]
    AllPatternsTooLarge { limit: usize },
}

/// The retention and limits of silences. A limit of 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilenceLimits {
    /// How long a silence is kept after it has expired (`--alertmanager.retention`).
    pub retention_ms: i64,
    /// Maximum number of silences, including expired ones (`--silences.max-silences`).
    pub silences: usize,
    /// Maximum total size of the strings in a silence (`--silences.max-silence-size-bytes`).
    pub silence_bytes: usize,
}

impl Default for SilenceLimits {
    fn default() -> Self {
        Self { retention_ms: 120 * 60 * 60 * 1000, silences: 0, silence_bytes: 0 }
    }
}

/// The result of a request. Both silences must be written atomically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilenceChange {
    /// The requested silence. Its id may differ from the id of the silence that was to be updated.
    pub silence: Silence,
    /// The silence that is replaced, which expires immediately.
    pub expired: Option<Silence>,
}

/// All silences. Clones share the silences and their compiled patterns.
#[derive(Clone, Debug, Default)]
pub struct Silences {
    by_id: BTreeMap<String, Arc<Silence>>,
    by_end: BTreeSet<(TimestampMs, String)>,
    pattern_sizes: PatternSizes,
    limits: SilenceLimits,
}

impl Silences {
    pub fn new(limits: SilenceLimits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Creates or updates a silence. An update is made in place if it does not change what the silence has muted so
    /// far. Otherwise the old silence expires and a new one replaces it. `new_id` must be a fresh UUID.
    pub fn post(&self, posted: PostedSilence, now: TimestampMs, new_id: String) -> Result<SilenceChange, SilenceError> {
        let id = posted.id.clone();
        let mut silence = posted.check(now)?;
        let known = id.map(|id| self.by_id.get(&id).ok_or(SilenceError::NotFound)).transpose()?;
        if let Some(known) = known.filter(|known| known.can_become(&silence, now)) {
            silence.id.clone_from(&known.id);
            self.check_size(&silence)?;
            return Ok(SilenceChange { silence, expired: None });
        }
        let silences = self.by_id.len();
        let limit = self.limits.silences;
        if limit > 0 && silences >= limit {
            return Err(SilenceError::TooMany { silences, limit });
        }
        (silence.id, silence.starts_at) = (new_id, silence.starts_at.max(now));
        self.check_size(&silence)?;
        let expired = known.and_then(|known| known.expired(now));
        self.check_patterns(&expired.iter().chain([&silence]).collect::<Vec<_>>(), now)?;
        Ok(SilenceChange { silence, expired })
    }

    /// Returns the silence with its end set to `now`, or `None` if it has already expired.
    pub fn expire(&self, id: &str, now: TimestampMs) -> Result<Option<Silence>, SilenceError> {
        Ok(self.by_id.get(id).ok_or(SilenceError::NotFound)?.expired(now))
    }

    /// Returns whether a silence from another Alertmanager should be imported: it is within the retention, and it is
    /// unknown here or newer than the local version.
    pub fn lacks(&self, other: &Silence, now: TimestampMs) -> bool {
        let is_shown = now.saturating_sub(other.ends_at) <= self.limits.retention_ms;
        is_shown && self.by_id.get(&other.id).is_none_or(|known| known.updated_at < other.updated_at)
    }

    /// Applies a silence that was written to the metadata.
    pub fn put(&mut self, silence: Silence) {
        self.remove(&silence.id);
        self.by_end.insert((silence.ends_at, silence.id.clone()));
        self.pattern_sizes.add(&silence);
        self.by_id.insert(silence.id.clone(), Arc::new(silence));
    }

    pub fn remove(&mut self, id: &str) {
        let Some(silence) = self.by_id.remove(id) else { return };
        let key = (silence.ends_at, silence.id.clone());
        self.by_end.remove(&key);
        self.pattern_sizes.remove(&key);
    }

    pub fn get(&self, id: &str) -> Option<&Silence> {
        self.by_id.get(id).map(Arc::as_ref)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Silence> {
        self.by_id.values().map(Arc::as_ref)
    }

    /// Returns the expired silences that are past the retention and should be deleted.
    pub fn outdated(&self, now: TimestampMs) -> impl Iterator<Item = &Silence> {
        let outdated =
            self.by_end.iter().take_while(move |(end, _)| now.saturating_sub(*end) > self.limits.retention_ms);
        outdated.filter_map(|(_, id)| self.get(id))
    }

    fn check_size(&self, silence: &Silence) -> Result<(), SilenceError> {
        let bytes = silence.text_bytes();
        let limit = self.limits.silence_bytes;
        if limit > 0 && bytes > limit { Err(SilenceError::TooLarge { bytes, limit }) } else { Ok(()) }
    }
}

/// Returns whether all matchers match the empty string, so that the silence counts as muting everything. A negative
/// matcher is always considered selective, even if it matches the empty string.
pub fn mutes_everything(matchers: &[Matcher]) -> bool {
    matchers.iter().all(|it| matches!(it.op, MatchOp::Equal | MatchOp::Regex) && it.matches_empty())
}

/// Returns the firing alerts that a silence with these matchers would mute, for a preview before it is created.
pub fn preview<'a>(
    matchers: &[Matcher],
    alerts: impl Iterator<Item = &'a Arc<Alert>>,
    as_of: AsOf,
) -> impl Iterator<Item = &'a Arc<Alert>> {
    alerts.filter(move |alert| alert.fires(as_of) && all_match(matchers, &alert.labels))
}

impl PostedSilence {
    /// Validates the request and converts it to a silence without an id.
    fn check(self, now: TimestampMs) -> Result<Silence, SilenceError> {
        let starts_at = self.starts_at.unwrap_or(now);
        if starts_at >= self.ends_at {
            return Err(SilenceError::EndsBeforeStart);
        }
        if self.ends_at < now {
            return Err(SilenceError::EndsInPast);
        }
        if self.matchers.is_empty() {
            return Err(SilenceError::NoMatcher);
        }
        if let Some(at) = self.matchers.iter().position(|matcher| matcher.name.is_empty()) {
            return Err(SilenceError::LabelName { at, name: String::new() });
        }
        if mutes_everything(&self.matchers) {
            return Err(SilenceError::MatchesEmpty);
        }

        Ok(Silence {
            id: String::new(),
            matchers: self.matchers,
            starts_at,
            ends_at: self.ends_at,
            updated_at: now,
            created_by: self.created_by,
            comment: self.comment,
            annotations: self.annotations,
        })
    }
}

impl Silence {
    pub fn state(&self, now: TimestampMs) -> SilenceState {
        // A silence that was expired explicitly must count as expired within the same millisecond.
        if now > self.ends_at || self.ends_at <= self.updated_at {
            SilenceState::Expired
        } else if now < self.starts_at {
            SilenceState::Pending
        } else {
            SilenceState::Active
        }
    }

    /// Returns whether this silence can be updated to `changed` without altering what it has muted so far.
    fn can_become(&self, changed: &Self, now: TimestampMs) -> bool {
        let has_same_matchers = || sorted(&self.matchers) == sorted(&changed.matchers);
        let second = |at: TimestampMs| at.div_euclid(1000);
        match self.state(now) {
            SilenceState::Active => second(self.starts_at) == second(changed.starts_at) && has_same_matchers(),
            SilenceState::Pending => changed.starts_at >= now && has_same_matchers(),
            SilenceState::Expired => false,
        }
    }

    fn expired(&self, now: TimestampMs) -> Option<Self> {
        let is_over = self.state(now) == SilenceState::Expired;
        let starts_at = self.starts_at.min(now);
        (!is_over).then(|| Self { starts_at, ends_at: now, updated_at: now, ..self.clone() })
    }

    fn text_bytes(&self) -> usize {
        let matchers: usize = self.matchers.iter().map(|matcher| matcher.name.len() + matcher.value.len()).sum();
        let annotations: usize = self.annotations.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.id.len() + self.created_by.len() + self.comment.len() + matchers + annotations
    }
}

fn sorted(matchers: &[Matcher]) -> Vec<&Matcher> {
    let mut sorted: Vec<_> = matchers.iter().collect();
    sorted.sort_unstable();
    sorted
}

#[cfg(test)]
mod tests;
