//! The notification log, which records the last notification that each integration was sent about each alert group.
//!
//! Entries are merged with version vectors: an entry wins if it includes all changes of the other, regardless of
//! clocks. Each node also gives the changes to its own log sequence numbers, so that a peer can fetch those after the
//! last number it has read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

use super::last_attempt::LastAttempt;
use super::{FlushNumber, NodeId};
use crate::alerts::Alert;

/// Identifies a log entry by route, group labels, receiver and integration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogKey(pub Arc<str>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub version: Version,
    /// A version vector that holds, for each node, the latest of its changes that this entry includes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub writes: BTreeMap<NodeId, u64>,
    /// The last flush that sent a notification. The repeat interval is counted from it.
    pub sent_flush: FlushNumber,
    /// The alerts that the receiver believes to be firing.
    #[serde(rename = "told", with = "notified")]
    pub notified: BTreeMap<LabelSet, NotifiedAlert>,
    /// State that the integration needs for its next notification, such as the id of the message to update.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub receiver_data: BTreeMap<String, String>,
    /// Alerts that a previous Alertmanager sent, imported from its notification log.
    #[serde(rename = "inherited", default, skip_serializing_if = "Option::is_none")]
    pub imported: Option<ImportedAlerts>,
    /// When the entry was written. This is for display and expiry, and does not order entries in a merge.
    pub written_at: TimestampMs,
    /// When the receiver last accepted a notification. This and `last_attempt` are only shown, so the version vector does
    /// not cover them, and a merge keeps the later of each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<TimestampMs>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_attempt: Option<LastAttempt>,
}

/// Imported alerts that a receiver believes to be firing, known only by their hashes. Each is moved to the entry's
/// notified alerts when it arrives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedAlerts {
    /// The [`crate::import::nflog::alert_hash`] of each alert.
    pub alerts: BTreeSet<u64>,
    /// When the receiver was notified.
    #[serde(rename = "told_at")]
    pub notified_at: TimestampMs,
    /// Until this time, any alert with a matching hash counts as notified. Afterwards, an alert that started after
    /// `notified_at` counts as new.
    pub any_until: TimestampMs,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifiedAlert {
    /// The alert as it was sent.
    pub alert: Arc<Alert>,
    /// Whether the alert must be sent again if it still fires when sending is allowed. This is set if the alert has
    /// since been muted or has restarted, or if it is unknown whether the receiver got it.
    #[serde(rename = "tell_again")]
    pub renotify: bool,
    /// Whether the receiver has not acknowledged the notification with which the alert was sent. This is only shown.
    #[serde(rename = "unconfirmed", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unconfirmed: bool,
}

/// The flush that wrote an entry, and the entry's position among the writes of that flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    pub flush: FlushNumber,
    pub step: u32,
}

impl Version {
    /// Returns the version of the entry that `flush` writes on top of an entry with this version.
    pub fn next(self, flush: FlushNumber) -> Self {
        if flush > self.flush { Self { flush, step: 0 } } else { Self { step: self.step + 1, ..self } }
    }
}

impl Entry {
    /// Records a change by `node` in the version vector. The counter is at least the current time, only so that a node
    /// which has lost its disk does not reuse earlier values.
    pub fn written_by(&mut self, node: NodeId, now: TimestampMs) {
        let number = self.writes.entry(node).or_default();
        *number = (*number + 1).max(now as u64);
    }

    /// Returns a copy that shares its strings with the alerts that `known` returns, to save memory.
    pub fn sharing<'a>(&self, known: impl Fn(&LabelSet) -> Option<&'a Arc<Alert>>) -> Self {
        let shared = |(labels, notified): (&LabelSet, &NotifiedAlert)| {
            let Some(known) = known(labels) else { return (labels.clone(), notified.clone()) };
            let is_same = *notified.alert == **known;
            let alert = if is_same { known.clone() } else { Arc::new(Alert::clone(&notified.alert).sharing(known)) };
            (known.labels.clone(), NotifiedAlert { alert, ..*notified })
        };
        Self {
            writes: self.writes.clone(),
            notified: self.notified.iter().map(shared).collect(),
            receiver_data: self.receiver_data.clone(),
            imported: self.imported.clone(),
            last_attempt: self.last_attempt.clone(),
            ..*self
        }
    }

    /// Returns whether this entry includes all changes of `other`.
    pub fn follows(&self, other: &Self) -> bool {
        other.writes.iter().all(|(node, number)| self.writes.get(node).is_some_and(|known| known >= number))
    }

    /// Returns the entry that includes the other. If neither does, they were written by nodes that could not reach each
    /// other, and the result holds the alerts that either has sent. A duplicate resolved notification is better than a
    /// missing one.
    pub fn merge(&self, other: &Self) -> Self {
        Self {
            accepted_at: self.accepted_at.max(other.accepted_at),
            last_attempt: self.last_attempt.clone().max(other.last_attempt.clone()),
            ..self.merge_alerts(other)
        }
    }

    /// Records the end of an attempt. It counts as later than the previous one, whatever the clocks of the nodes say.
    pub fn record_attempt(&mut self, mut attempt: LastAttempt) {
        if let Some(previous) = &self.last_attempt {
            attempt.ended_at = attempt.ended_at.max(previous.ended_at.saturating_add(1));
        }
        if attempt.error().is_none() {
            self.accepted_at = Some(attempt.ended_at);
        }
        self.last_attempt = Some(attempt);
    }

    fn merge_alerts(&self, other: &Self) -> Self {
        match (self.follows(other), other.follows(self)) {
            (true, false) => return self.clone(),
            (false, true) => return other.clone(),
            _ => {}
        }

        let mut merged = self.clone();
        merged.version = self.version.max(other.version);
        for (node, number) in &other.writes {
            let known = merged.writes.entry(*node).or_default();
            *known = (*known).max(*number);
        }

        for (labels, notified) in &other.notified {
            let known = merged.notified.entry(labels.clone()).or_insert_with(|| notified.clone());
            if (notified.alert.starts_at, notified.alert.updated_at) > (known.alert.starts_at, known.alert.updated_at) {
                known.alert = notified.alert.clone();
            }
            known.renotify &= notified.renotify;
            known.is_unconfirmed &= notified.is_unconfirmed;
        }

        merged.sent_flush = self.sent_flush.max(other.sent_flush);
        merged.receiver_data = self.receiver_data.clone().max(other.receiver_data.clone());
        merged.imported = ImportedAlerts::merge(self.imported.as_ref(), other.imported.as_ref());
        merged.written_at = self.written_at.max(other.written_at);
        merged
    }
}

impl ImportedAlerts {
    fn merge(one: Option<&Self>, other: Option<&Self>) -> Option<Self> {
        match (one, other) {
            // Keep the intersection: an alert that has arrived on either node has already been moved to the notified
            // alerts.
            (Some(one), Some(other)) if one.notified_at == other.notified_at => Some(Self {
                alerts: one.alerts.intersection(&other.alerts).copied().collect(),
                notified_at: one.notified_at,
                any_until: one.any_until.max(other.any_until),
            }),
            (one, other) => one.into_iter().chain(other).max_by_key(|it| it.notified_at).cloned(),
        }
    }
}

/// One node's copy of the notification log.
#[derive(Debug, Default)]
pub struct Log {
    entries: BTreeMap<LogKey, (u64, Arc<Entry>)>,
    by_number: BTreeMap<u64, LogKey>,
    newest: u64,
    /// An index from the hashes of imported alerts that have not arrived yet to their entries. It is usually empty.
    imported: BTreeSet<(u64, LogKey)>,
}

impl Log {
    /// Merges an entry from this node or a peer into the log. Returns false if that changed nothing.
    pub fn put(&mut self, key: &LogKey, entry: &Entry) -> bool {
        let known = self.entries.get(key);
        let merged = known.map_or_else(|| entry.clone(), |(_, known)| known.merge(entry));
        if known.is_some_and(|(_, known)| **known == merged) {
            return false;
        }
        self.newest += 1;
        let imported = merged.imported.iter().flat_map(|imported| &imported.alerts);
        self.imported.extend(imported.map(|hash| (*hash, key.clone())));
        if let Some((number, _)) = self.entries.insert(key.clone(), (self.newest, Arc::new(merged))) {
            self.by_number.remove(&number);
        }
        self.by_number.insert(self.newest, key.clone());
        true
    }

    /// Changes an entry in place, which unlike [`Self::put`] does not cost its size. `change` must add no imported alerts.
    pub fn change(&mut self, key: &LogKey, change: impl FnOnce(&mut Entry)) {
        let Some((number, entry)) = self.entries.get_mut(key) else { return };
        change(Arc::make_mut(entry));
        self.newest += 1;
        self.by_number.remove(&std::mem::replace(number, self.newest));
        self.by_number.insert(self.newest, key.clone());
    }

    pub fn entries(&self) -> usize {
        self.entries.len()
    }

    pub fn get(&self, key: &LogKey) -> Option<&Arc<Entry>> {
        self.entries.get(key).map(|(_, entry)| entry)
    }

    /// Returns the sequence number of the newest change, which is announced to peers.
    pub fn newest(&self) -> u64 {
        self.newest
    }

    /// Returns the entries that changed after `number`, oldest change first.
    pub fn since(&self, number: u64) -> impl Iterator<Item = (&LogKey, &Arc<Entry>)> {
        self.numbered(number).map(|(_, key, entry)| (key, entry))
    }

    /// Returns the entries that changed after `after` with their sequence numbers, oldest change first.
    pub fn numbered(&self, after: u64) -> impl Iterator<Item = (u64, &LogKey, &Arc<Entry>)> {
        let later = self.by_number.range(after.saturating_add(1)..);
        later.filter_map(|(number, key)| Some((*number, key, self.get(key)?)))
    }

    /// Returns whether incoming alerts need to be looked up with [`Self::take_imported`].
    pub fn has_imported(&self) -> bool {
        !self.imported.is_empty()
    }

    /// Returns the keys of the entries that may contain `hash` as an imported alert, and removes them from the index.
    pub fn take_imported(&mut self, hash: u64) -> Vec<LogKey> {
        let of_hash = (hash, LogKey("".into()))..;
        let keys: Vec<_> = self.imported.range(of_hash).take_while(|(other, _)| *other == hash).cloned().collect();
        keys.iter().for_each(|key| _ = self.imported.remove(key));
        keys.into_iter().map(|(_, key)| key).collect()
    }

    /// Removes entries that are older than the retention, unless they list firing alerts and their receiver is still
    /// configured.
    pub fn forget_outdated(&mut self, now: TimestampMs, retention_ms: i64, is_configured: impl Fn(&LogKey) -> bool) {
        let is_owed = |key: &LogKey, entry: &Entry| !entry.notified.is_empty() && is_configured(key);
        let is_young = |entry: &Entry| now.saturating_sub(entry.written_at) <= retention_ms;
        self.entries.retain(|key, (_, entry)| is_young(entry) || is_owed(key, entry));
        self.by_number.retain(|_, key| self.entries.contains_key(key));
        self.imported.retain(|(_, key)| self.entries.contains_key(key));
    }
}

/// Serializes the notified alerts as a list. The map's keys are restored from the alerts' labels.
mod notified {
    use std::collections::BTreeMap;

    use pharos_model::LabelSet;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::NotifiedAlert;

    pub(super) fn serialize<S: Serializer>(
        notified: &BTreeMap<LabelSet, NotifiedAlert>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(notified.values())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<LabelSet, NotifiedAlert>, D::Error> {
        let notified = Vec::<NotifiedAlert>::deserialize(deserializer)?;
        Ok(notified.into_iter().map(|notified| (notified.alert.labels.clone(), notified)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::End;

    fn notified(job: &str, starts_at: TimestampMs) -> (LabelSet, NotifiedAlert) {
        let labels = LabelSet::from_pairs([("job", job)]);
        let (annotations, generator_url) = Default::default();
        let alert = Alert {
            labels: labels.clone(),
            annotations,
            starts_at,
            end: End::Open,
            generator_url,
            updated_at: 0,
            offsets: Default::default(),
            rule_labels: None,
        };
        (labels, NotifiedAlert { alert: Arc::new(alert), renotify: false, is_unconfirmed: false })
    }

    fn entry(flush: FlushNumber, jobs: &[&str], written_at: TimestampMs) -> Entry {
        let notified = jobs.iter().map(|job| notified(job, 0)).collect();
        let version = Version { flush, step: 0 };
        let writes = BTreeMap::from([(1, flush)]);
        Entry { version, writes, sent_flush: flush, notified, written_at, ..Entry::default() }
    }

    fn jobs(entry: &Entry) -> String {
        entry.notified.keys().map(|labels| labels.get_or_empty("job")).collect::<Vec<_>>().join(" ")
    }

    fn key(name: &str) -> LogKey {
        LogKey(Arc::from(name))
    }

    #[test]
    fn the_later_entry_wins_whatever_the_clocks_say() {
        let old = entry(1, &["a"], 900);
        let new = entry(2, &["b"], 100);
        assert_eq!(old.merge(&new), new);
        assert_eq!(new.merge(&old), new);
    }

    #[test]
    fn the_latest_attempt_survives_a_merge_with_any_entry() {
        let mut failed = entry(1, &["a"], 0);
        failed.record_attempt(LastAttempt::failed(900, "refused", std::iter::empty()));
        assert_eq!(entry(2, &[], 0).merge(&failed).last_attempt, failed.last_attempt);

        let mut accepted = failed.clone();
        accepted.record_attempt(LastAttempt::accepted(100));
        assert_eq!(accepted.accepted_at, Some(901));
        assert_eq!(failed.merge(&accepted), accepted);
        assert_eq!(accepted.merge(&failed), accepted);
    }

    #[test]
    fn a_later_write_has_a_higher_version() {
        let first = Version::default().next(3);
        assert!(first.next(3) > first);
        assert!(first.next(2) > first, "a node whose flushes are behind knows the entry all the same");
        assert!(first.next(4) > first.next(3));
    }

    #[test]
    fn entries_from_both_sides_of_a_split_merge_in_either_order() {
        let mut one = entry(3, &["a", "b"], 1);
        let mut other = entry(4, &["b", "c"], 2);
        other.writes = one.writes.clone();
        one.written_by(2, 0);
        other.written_by(3, 0);
        assert_eq!(jobs(&one.merge(&other)), "a b c");
        assert_eq!(one.merge(&other), other.merge(&one));
    }

    #[test]
    fn nodes_fetch_missing_entries_until_their_logs_are_equal() {
        let mut one = Log::default();
        let mut other = Log::default();
        assert!(one.put(&key("a"), &entry(1, &["a"], 1)));
        assert!(one.put(&key("b"), &entry(1, &["b"], 1)));
        let seen = one.newest();
        assert!(one.put(&key("a"), &entry(2, &[], 2)));
        assert_eq!(one.since(seen).map(|(key, _)| &*key.0).collect::<Vec<_>>(), ["a"]);
        assert_eq!(one.since(0).map(|(key, _)| &*key.0).collect::<Vec<_>>(), ["b", "a"]);
        one.since(0).for_each(|(key, entry)| assert!(other.put(key, entry)));
        let changes = other.since(0).filter(|(key, entry)| one.put(key, entry)).count();
        assert_eq!(changes, 0, "what comes back says nothing new");
    }

    #[test]
    fn an_entry_is_kept_while_somebody_believes_that_an_alert_fires() {
        let mut log = Log::default();
        log.put(&key("firing"), &entry(1, &["a"], 0));
        log.put(&key("over"), &entry(1, &[], 0));
        log.forget_outdated(100, 100, |_| true);
        assert!(log.get(&key("over")).is_some());
        log.forget_outdated(101, 100, |_| true);
        assert!(log.get(&key("over")).is_none());
        assert!(log.get(&key("firing")).is_some());
        assert_eq!(log.since(0).count(), 1);
    }
}
