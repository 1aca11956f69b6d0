//! Records which samples the retention has removed, because the retention in effect later says nothing about that.
//!
//! Invariant: a record may overstate what has expired, and never understates it.

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::{Edit, Manifest, MatcherText};

/// Maximum number of records. Beyond it, the oldest is taken to concern all series.
const RECORDS_MAX: usize = 8;

/// What has expired from a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expired {
    /// Whether the records reach back to the first version. Earlier releases and rebuilt manifests have none.
    pub is_complete: bool,
    /// One for each set of rules, oldest first.
    pub records: Vec<Expiry>,
}

/// The samples that have expired under one set of rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expiry {
    /// The times of the first and the last sample of the files that have lost samples.
    pub min_ts: TimestampMs,
    pub max_ts: TimestampMs,
    /// `None` if all series have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<ExpiryRules>,
}

/// The retention by series, and the newest time from which it has measured the age of samples.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpiryRules {
    pub newest_ms: TimestampMs,
    /// The matchers of each selector and its retention, which is `None` for forever.
    pub selectors: Vec<(Vec<MatcherText>, Option<i64>)>,
    pub default_ms: Option<i64>,
}

impl Expired {
    pub(super) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Records what an edit removes from the manifest `before`.
    pub(super) fn record(&mut self, before: &Manifest, edit: &Edit) {
        self.is_complete |= before.version == 0;
        let (keys, rules) = match edit {
            Edit::RemoveRaw(keys) => (keys, None),
            Edit::RemoveByRules { keys, rules } | Edit::Replace { keys, expired_by: Some(rules), .. } => {
                (keys, Some(rules))
            }
            _ => return,
        };
        for file in before.all_files().filter(|file| keys.contains(&file.key)) {
            self.add(Expiry { min_ts: file.min_ts, max_ts: file.max_ts, rules: rules.cloned() });
        }
    }

    pub(super) fn add(&mut self, new: Expiry) {
        let has_same_rules = |known: &&mut Expiry| match (&known.rules, &new.rules) {
            (Some(one), Some(other)) => one.selectors == other.selectors && one.default_ms == other.default_ms,
            (one, other) => one.is_none() && other.is_none(),
        };
        if let Some(known) = self.records.iter_mut().find(has_same_rules) {
            known.min_ts = known.min_ts.min(new.min_ts);
            known.max_ts = known.max_ts.max(new.max_ts);
            if let (Some(known), Some(new)) = (&mut known.rules, new.rules) {
                known.newest_ms = known.newest_ms.max(new.newest_ms);
            }
            return;
        }

        self.records.push(new);
        if self.records.len() > RECORDS_MAX
            && let Some(oldest) = self.records.iter().position(|record| record.rules.is_some())
        {
            let oldest = self.records.remove(oldest);
            self.add(Expiry { rules: None, ..oldest });
        }
    }
}

impl Manifest {
    pub fn expired(&self) -> &Expired {
        &self.expired
    }

    /// Returns a time up to which samples have expired, and no raw or downsampled file is left.
    pub(crate) fn wholly_expired_until_ms(&self) -> Option<TimestampMs> {
        let expired_ms = self.expired.records.iter().map(|record| record.max_ts).max()?;
        Some(self.all_files().map(|file| file.min_ts.saturating_sub(1)).fold(expired_ms, i64::min))
    }

    /// Returns whether every expiry has been recorded.
    pub fn knows_all_expiries(&self) -> bool {
        self.version == 0 || self.expired.is_complete
    }
}
