//! Remembers which names of a tenant's recording rules its senders push too. A sample does not say who wrote it, so this
//! is what keeps a repair from taking theirs for those of the rule.

use std::collections::BTreeMap;

use pharos_model::TimestampMs;
use prost::Message;

use super::Sources;

/// A repair handles no more rules than this.
const NAMES_MAX: usize = 20_000;

/// The newest stored timestamps among the pushed series of one name.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PushedName {
    /// Of the series that have the `source_label`.
    #[prost(int64, optional, tag = "1")]
    pub with_source_ms: Option<TimestampMs>,
    #[prost(int64, optional, tag = "2")]
    pub without_source_ms: Option<TimestampMs>,
}

impl PushedName {
    pub(crate) fn add(&mut self, source: &str, ts: TimestampMs) {
        let newest_ms = if source.is_empty() { &mut self.without_source_ms } else { &mut self.with_source_ms };
        *newest_ms = (*newest_ms).max(Some(ts));
    }

    pub(in crate::ha) fn merge(&mut self, other: Self) {
        self.with_source_ms = self.with_source_ms.max(other.with_source_ms);
        self.without_source_ms = self.without_source_ms.max(other.without_source_ms);
    }
}

impl Sources {
    pub(super) fn add_pushed(&mut self, reported: BTreeMap<String, PushedName>) {
        for (name, pushed) in reported {
            self.pushed.entry(name).or_default().merge(pushed);
        }

        if self.pushed.len() > NAMES_MAX {
            let mut all = Vec::from_iter(std::mem::take(&mut self.pushed));
            all.sort_by_key(|(_, pushed)| pushed.with_source_ms.max(pushed.without_source_ms));
            self.pushed = all.into_iter().rev().take(NAMES_MAX).collect();
        }
    }
}
