//! Silences: what a request changes, and which alerts they mute.
//!
//! Every node has the same silences from the metadata. So a request is only judged here ([`Silences::post`], [`Silences::expire`]);
//! what follows from it is written there, and comes back to each node by [`Silences::put`].

mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::labels::quote;
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, MatchOp, Matcher, TimestampMs};

pub use self::stored::StoredError;
use crate::alerts::{Alert, AsOf};

/// All matchers have to hold. Active from start to end, both in.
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

/// A silence as `POST /api/v2/silences` has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PostedSilence {
    /// The one to change.
    pub id: Option<String>,
    pub matchers: Vec<Matcher>,
    /// Now, if there is none.
    pub starts_at: Option<TimestampMs>,
    pub ends_at: TimestampMs,
    pub created_by: String,
    pub comment: String,
    pub annotations: BTreeMap<String, String>,
}

/// Why a request about silences is refused, as the Alertmanager puts it.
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
    /// It would mute everything.
    #[error("invalid silence: matcher set 0: at least one matcher must not match the empty string")]
    MatchesEmpty,
    #[error("exceeded maximum number of silences: {silences} (limit: {limit})")]
    TooMany { silences: usize, limit: usize },
    #[error("silence exceeded maximum size: {bytes} bytes (limit: {limit} bytes)")]
    TooLarge { bytes: usize, limit: usize },
}

/// Limits of 0 are none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SilenceLimits {
    /// How long a silence is shown after its end (`--data.retention`).
    pub retention_ms: i64,
    /// Expired ones count too (`--silences.max-silences`).
    pub silences: usize,
    /// Of all texts of a silence (`--silences.max-silence-size-bytes`).
    pub silence_bytes: usize,
}

impl Default for SilenceLimits {
    fn default() -> Self {
        Self { retention_ms: 120 * 60 * 60 * 1000, silences: 0, silence_bytes: 0 }
    }
}

/// What follows from a request. Both silences are written at once, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SilenceChange {
    /// The silence that was asked for. Its id may be another than the one that was to be changed.
    pub silence: Silence,
    /// The one that it replaces, which ends now.
    pub expired: Option<Silence>,
}

#[derive(Debug, Default)]
pub struct Silences {
    by_id: BTreeMap<String, Silence>,
    limits: SilenceLimits,
}

impl Silences {
    pub fn new(limits: SilenceLimits) -> Self {
        Self { by_id: BTreeMap::new(), limits }
    }

    /// Creates a silence, or changes one in place where what it muted stays as it was; else that one ends, and a new one takes its
    /// place. `new_id` is a fresh UUID.
    pub fn post(&self, posted: PostedSilence, now: TimestampMs, new_id: String) -> Result<SilenceChange, SilenceError> {
        let id = posted.id.clone();
        let mut silence = posted.check(now)?;
        let known = id.map(|id| self.by_id.get(&id).ok_or(SilenceError::NotFound)).transpose()?;
        if let Some(known) = known.filter(|known| known.can_become(&silence, now)) {
            silence.id.clone_from(&known.id);
            self.check_size(&silence)?;
            return Ok(SilenceChange { silence, expired: None });
        }
        let (silences, limit) = (self.by_id.len(), self.limits.silences);
        if limit > 0 && silences >= limit {
            return Err(SilenceError::TooMany { silences, limit });
        }
        (silence.id, silence.starts_at) = (new_id, silence.starts_at.max(now));
        self.check_size(&silence)?;
        Ok(SilenceChange { silence, expired: known.and_then(|known| known.expired(now)) })
    }

    /// The silence as it is when it ends now; `None` if it has ended already.
    pub fn expire(&self, id: &str, now: TimestampMs) -> Result<Option<Silence>, SilenceError> {
        Ok(self.by_id.get(id).ok_or(SilenceError::NotFound)?.expired(now))
    }

    /// Whether a silence of another Alertmanager is to be written: it would still be shown, and what is known of it here is older.
    pub fn lacks(&self, other: &Silence, now: TimestampMs) -> bool {
        let is_shown = now.saturating_sub(other.ends_at) <= self.limits.retention_ms;
        is_shown && self.by_id.get(&other.id).is_none_or(|known| known.updated_at < other.updated_at)
    }

    /// A silence was written.
    pub fn put(&mut self, silence: Silence) {
        self.by_id.insert(silence.id.clone(), silence);
    }

    pub fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
    }

    pub fn get(&self, id: &str) -> Option<&Silence> {
        self.by_id.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Silence> {
        self.by_id.values()
    }

    /// Those that ended longer ago than they are shown: they are to be deleted.
    pub fn outdated(&self, now: TimestampMs) -> impl Iterator<Item = &Silence> {
        let is_over = move |silence: &&Silence| silence.state(now) == SilenceState::Expired;
        self.iter()
            .filter(is_over)
            .filter(move |silence| now.saturating_sub(silence.ends_at) > self.limits.retention_ms)
    }

    /// The silences that mute an alert now.
    pub fn silenced_by(&self, labels: &LabelSet, now: TimestampMs) -> impl Iterator<Item = &Silence> {
        let active = self.iter().filter(move |silence| silence.state(now) == SilenceState::Active);
        active.filter(|silence| all_match(&silence.matchers, labels))
    }

    fn check_size(&self, silence: &Silence) -> Result<(), SilenceError> {
        let (bytes, limit) = (silence.text_bytes(), self.limits.silence_bytes);
        if limit > 0 && bytes > limit { Err(SilenceError::TooLarge { bytes, limit }) } else { Ok(()) }
    }
}

/// Whether none of a silence's matchers makes a choice. One that excludes a value does, though it matches the empty text.
pub fn mutes_everything(matchers: &[Matcher]) -> bool {
    matchers.iter().all(|it| matches!(it.op, MatchOp::Equal | MatchOp::Regex) && it.matches_empty())
}

/// The firing alerts that a silence with these matchers would mute, to be shown before there is one.
pub fn preview<'a>(
    matchers: &[Matcher],
    alerts: impl Iterator<Item = &'a Arc<Alert>>,
    as_of: AsOf,
) -> impl Iterator<Item = &'a Arc<Alert>> {
    alerts.filter(move |alert| alert.fires(as_of) && all_match(matchers, &alert.labels))
}

impl PostedSilence {
    /// As a silence without an id.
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
        // One that was ended by hand is over within the same millisecond.
        if now > self.ends_at || self.ends_at <= self.updated_at {
            SilenceState::Expired
        } else if now < self.starts_at {
            SilenceState::Pending
        } else {
            SilenceState::Active
        }
    }

    /// Whether a change leaves what was muted until now as it was.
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
