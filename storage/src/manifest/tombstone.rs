//! The tombstones of a manifest, which hide deleted samples until their files have been rewritten.

use pharos_model::{MatchOp, Matcher, TimeRange, TimestampMs};
use serde::{Deserialize, Serialize};

use super::{FileEntry, Manifest, ManifestError};

/// A deletion. It hides the samples of matching series in its range from files that were started before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tombstone {
    pub matchers: Vec<MatcherText>,
    /// The deleted time range, inclusive at both ends.
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The manifest version that added this tombstone.
    pub version: u64,
}

/// A matcher in serialized form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatcherText {
    pub name: String,
    /// `=`, `!=`, `=~` or `!~`.
    pub op: String,
    pub value: String,
}

impl Manifest {
    pub(super) fn add_tombstone(&mut self, matchers: &[Matcher], TimeRange { start_ms, end_ms }: TimeRange) {
        let matchers = matchers.iter().map(MatcherText::from).collect();
        self.tombstones.push(Tombstone { matchers, start_ms, end_ms, version: self.version });
    }

    /// Drops the tombstones that no longer apply to any file.
    pub(super) fn drop_idle_tombstones(&mut self) {
        let mut tombstones = std::mem::take(&mut self.tombstones);
        tombstones.retain(|tombstone| self.all_files().any(|file| tombstone.applies_to(file)));
        self.tombstones = tombstones;
    }

    pub fn has_tombstone_for(&self, file: &FileEntry) -> bool {
        self.tombstones.iter().any(|tombstone| tombstone.applies_to(file))
    }

    /// Returns the number of files that may still contain deleted samples.
    pub fn files_with_deleted(&self) -> usize {
        self.all_files().filter(|file| self.has_tombstone_for(file)).count()
    }
}

impl Tombstone {
    /// Returns whether this tombstone may hide samples of the file.
    pub fn applies_to(&self, file: &FileEntry) -> bool {
        file.read_at_version < self.version && self.range().overlaps(TimeRange::new(file.min_ts, file.max_ts))
    }

    pub fn range(&self) -> TimeRange {
        TimeRange::new(self.start_ms, self.end_ms)
    }

    pub fn matchers(&self) -> Result<Vec<Matcher>, ManifestError> {
        self.matchers.iter().map(MatcherText::compile).collect()
    }
}

impl MatcherText {
    pub fn compile(&self) -> Result<Matcher, ManifestError> {
        let ops = [MatchOp::Equal, MatchOp::NotEqual, MatchOp::Regex, MatchOp::NotRegex];
        let op = ops.into_iter().find(|op| op.as_str() == self.op);
        Ok(Matcher::new(op.ok_or_else(|| ManifestError::Operator(self.op.clone()))?, &*self.name, &*self.value)?)
    }
}

impl From<&Matcher> for MatcherText {
    fn from(matcher: &Matcher) -> Self {
        Self { name: matcher.name.clone(), op: matcher.op.as_str().to_owned(), value: matcher.value.clone() }
    }
}
