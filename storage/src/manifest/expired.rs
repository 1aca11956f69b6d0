//! Records which samples the retention and users have removed, because the retention in effect later says nothing about
//! that, and tombstones disappear.
//!
//! Invariant: a record may overstate what was removed, and never understates it.

use pharos_model::{Matcher, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{Edit, Manifest, MatcherText, Retired};

/// Maximum number of records. Beyond it, the oldest is taken to concern all series.
const RECORDS_MAX: usize = 8;
/// Maximum number of deletions. Beyond it, the oldest two are joined, and taken to concern all series.
const DELETIONS_MAX: usize = 32;
/// A deletion is recorded without its further and its longer matchers.
const MATCHERS_MAX: usize = 8;
const MATCHER_BYTES_MAX: usize = 256;

/// What has been removed from a manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expired {
    /// Whether the records reach back to the first version. Earlier releases and rebuilt manifests have none.
    pub is_complete: bool,
    /// One for each set of rules, oldest first.
    pub records: Vec<Expiry>,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deletions: Vec<DeletedSamples>,
    /// The time of the last change before the records began, unless they are complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unrecorded_until_ms: Option<TimestampMs>,
}

/// The samples that a user has deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeletedSamples {
    pub matchers: Vec<MatcherText>,
    /// Both ends are inclusive. The range ends at the time of the deletion or earlier.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
}

impl DeletedSamples {
    fn new(matchers: &[Matcher], range: TimeRange, now_ms: TimestampMs) -> Self {
        let short = matchers.iter().filter(|matcher| matcher.name.len() + matcher.value.len() <= MATCHER_BYTES_MAX);
        let matchers = short.take(MATCHERS_MAX).map(MatcherText::from).collect();
        Self { matchers, start_ms: range.start_ms, end_ms: range.end_ms.min(now_ms) }
    }

    pub fn range(&self) -> TimeRange {
        TimeRange::new(self.start_ms, self.end_ms)
    }

    fn extend(&mut self, other: &Self) {
        self.start_ms = self.start_ms.min(other.start_ms);
        self.end_ms = self.end_ms.max(other.end_ms);
    }

    /// Adds this to a list, or extends an overlapping entry with the same matchers.
    pub(crate) fn add_to(self, list: &mut Vec<Self>) {
        match list.iter_mut().find(|known| known.matchers == self.matchers && known.range().overlaps(self.range())) {
            Some(known) => known.extend(&self),
            None => list.push(self),
        }
    }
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
    pub(super) fn record(&mut self, before: &Manifest, edit: &Edit, now_ms: TimestampMs) {
        self.is_complete |= before.version == 0;
        self.unrecorded_until_ms = before.unrecorded_until_ms(now_ms);

        let (keys, rules) = match edit {
            Edit::Delete { matchers, range } => {
                return self.add_deletion(DeletedSamples::new(matchers, *range, now_ms));
            }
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

    pub(super) fn add_deletion(&mut self, new: DeletedSamples) {
        if !new.range().is_empty() {
            new.add_to(&mut self.deletions);
        }
        if self.deletions.len() > DELETIONS_MAX {
            let oldest = self.deletions.remove(0);
            self.deletions[0].extend(&oldest);
            self.deletions[0].matchers.clear();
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

    /// Returns the time up to which any sample may have expired or been deleted without a record.
    pub fn unrecorded_until_ms(&self, now_ms: TimestampMs) -> Option<TimestampMs> {
        if self.knows_all_expiries() {
            return None;
        }
        // Every removal is a commit, and every commit but the first retires the version before it.
        let commits = self.retired.iter().map(|retired| retired.since_ms).filter(|ms| *ms != Retired::NEVER_DELETED);
        Some(self.expired.unrecorded_until_ms.or(commits.max()).unwrap_or(now_ms))
    }
}
