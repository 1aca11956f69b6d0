//! The list of silences. Active silences come first, sorted by end, then pending silences by start, then expired
//! silences with the most recently expired first.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use pharos_model::matcher::{MatchOp, Matcher};
use serde::Serialize;

use crate::mute::silence::{Silence, SilenceState, Silences};
use crate::rfc3339::shown;

/// A silence as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GettableSilence {
    pub id: String,
    pub status: GettableState,
    pub updated_at: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    pub comment: String,
    pub created_by: String,
    pub ends_at: String,
    pub matchers: Vec<GettableMatcher>,
    pub starts_at: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GettableState {
    pub state: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GettableMatcher {
    pub is_equal: bool,
    pub is_regex: bool,
    pub name: String,
    pub value: String,
}

/// Selects silences. The default selects all.
#[derive(Clone, Debug)]
pub struct SilenceFilter {
    /// Matchers that must all be among the silence's own matchers.
    pub matchers: Vec<Matcher>,
    pub active: bool,
    pub pending: bool,
    pub expired: bool,
}

impl Default for SilenceFilter {
    fn default() -> Self {
        Self { matchers: Vec::new(), active: true, pending: true, expired: true }
    }
}

impl SilenceFilter {
    fn has(&self, silence: &Silence, now: TimestampMs) -> bool {
        let has_state = match silence.state(now) {
            SilenceState::Active => self.active,
            SilenceState::Pending => self.pending,
            SilenceState::Expired => self.expired,
        };
        has_state && self.matchers.iter().all(|matcher| silence.matchers.contains(matcher))
    }
}

pub fn silences(silences: &Silences, filter: &SilenceFilter, now: TimestampMs) -> Vec<GettableSilence> {
    let mut matching: Vec<&Silence> = silences.iter().filter(|silence| filter.has(silence, now)).collect();
    matching.sort_by_key(|silence| match silence.state(now) {
        SilenceState::Active => (0, silence.ends_at),
        SilenceState::Pending => (1, silence.starts_at),
        SilenceState::Expired => (2, silence.ends_at.saturating_neg()),
    });
    matching.into_iter().map(|one| silence(one, now)).collect()
}

pub fn silence(silence: &Silence, now: TimestampMs) -> GettableSilence {
    let matcher = |it: &Matcher| GettableMatcher {
        is_equal: matches!(it.op, MatchOp::Equal | MatchOp::Regex),
        is_regex: matches!(it.op, MatchOp::Regex | MatchOp::NotRegex),
        name: it.name.clone(),
        value: it.value.clone(),
    };
    let state = match silence.state(now) {
        SilenceState::Active => "active",
        SilenceState::Pending => "pending",
        SilenceState::Expired => "expired",
    };

    GettableSilence {
        id: silence.id.clone(),
        status: GettableState { state },
        updated_at: shown(silence.updated_at),
        annotations: silence.annotations.clone(),
        comment: silence.comment.clone(),
        created_by: silence.created_by.clone(),
        ends_at: shown(silence.ends_at),
        matchers: silence.matchers.iter().map(matcher).collect(),
        starts_at: shown(silence.starts_at),
    }
}
