//! Import of another Alertmanager's notification log, so that receivers get no duplicates of its notifications and are
//! still notified when those alerts are resolved.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::matcher::MatchOp;
use pharos_model::{LabelSet, TimestampMs};

use super::{Context, Dispatcher, GroupId, LogKeyParts};
use crate::alerts::Alert;
use crate::deliver::notification_log::{Entry, ImportedAlerts, LogKey, NotifiedAlert};
use crate::import::nflog::{NflogEntry, alert_hash};
use crate::matcher::{Grammar, parse_matchers};
use crate::route::Node;

/// For this long after the import, an alert with a matching hash counts as notified regardless of its start time. Its
/// source may have restarted too, and then reports a later start.
const ANY_START_MS: TimestampMs = 15 * 60 * 1000;

impl Dispatcher {
    /// Imports entries of another Alertmanager's log. Must be called before any other event. Entries that are already
    /// known change nothing. Returns the number of new entries, and a reason for each entry that was skipped.
    pub fn import_log(&mut self, notified: Vec<NflogEntry>, ctx: &Context) -> (usize, Vec<String>) {
        let mut entries = 0;
        let mut left_out = Vec::new();
        for one in notified.into_iter().filter(|one| one.expires_at > ctx.now) {
            match self.log_keys(&one) {
                Ok(keys) => entries += keys.iter().filter(|key| self.import_entry(key, &one, ctx)).count(),
                Err(reason) => left_out.push(format!("group {}: {reason}", one.group_key)),
            }
        }
        (entries, left_out)
    }

    /// Imports one entry under `key`. Returns false if the log already has an entry that is at least as recent.
    fn import_entry(&mut self, key: &LogKey, one: &NflogEntry, ctx: &Context) -> bool {
        let known = self.log.get(key).map(|known| Entry::clone(known)).unwrap_or_default();
        if known.written_at >= one.at {
            return false;
        }

        let version = known.version.next(known.version.flush + 1);
        let imported = ImportedAlerts {
            alerts: one.firing.clone(),
            notified_at: one.at,
            any_until: ctx.now.saturating_add(ANY_START_MS),
        };
        let mut entry = Entry {
            version,
            writes: known.writes,
            sent_flush: version.flush,
            notified: BTreeMap::new(),
            receiver_data: one.receiver_data.clone(),
            imported: Some(imported),
            written_at: one.at,
            accepted_at: Some(one.at),
            last_attempt: None,
        };

        entry.written_by(self.me, ctx.now);
        self.log.put(key, &entry)
    }

    /// Returns the log keys for an imported entry, which identifies its group only by the group key. There may be
    /// several, because the other Alertmanager had one entry for all routes with the same key.
    fn log_keys(&self, one: &NflogEntry) -> Result<Vec<LogKey>, String> {
        let NflogEntry { group_key, receiver, kind, index, .. } = one;
        if self.active_config.integration(receiver, kind, *index).is_none() {
            return Err(format!("receiver {receiver:?} has no integration {kind}[{index}] in this configuration"));
        }

        let mut groups = Vec::new();
        find(self.active_config.routes.root(), group_key, &mut groups);
        if groups.is_empty() {
            return Err("no route of this configuration has this key".to_owned());
        }

        let of_receiver: Vec<_> = groups.iter().filter(|(node, _)| *node.receiver == **receiver).collect();
        // If the route has a different receiver in this configuration, the former receiver is only notified of the
        // resolution.
        let groups = if of_receiver.is_empty() { vec![&groups[0]] } else { of_receiver };
        let parts = |group: &GroupId| LogKeyParts {
            group: GroupId { receiver: receiver.as_str().into(), ..group.clone() },
            kind: kind.clone(),
            index: *index,
        };
        Ok(groups.into_iter().map(|(_, group)| parts(group).key()).collect())
    }

    /// Marks an incoming alert as notified in the imported log entries that contain its hash.
    pub(super) fn match_imported(&mut self, alert: &Arc<Alert>, ctx: &Context) {
        if !self.log.has_imported() {
            return;
        }

        let hash = alert_hash(&alert.labels);
        for key in self.log.take_imported(hash) {
            let Some(entry) = self.log.get(&key) else { continue };
            let Some(imported) = entry.imported.as_ref().filter(|imported| imported.alerts.contains(&hash)) else {
                continue;
            };

            // A group's alerts arrive one at a time, so only this one may be visited.
            let mut added = Entry { written_at: entry.written_at, ..Entry::default() };
            if alert.starts_at <= imported.notified_at || ctx.now <= imported.any_until {
                added.notified.insert(
                    alert.labels.clone(),
                    NotifiedAlert { alert: alert.clone(), renotify: false, is_unconfirmed: false },
                );
            }

            self.track_notified(&key, &added, ctx);
            self.log.change(&key, |entry| {
                entry.imported.iter_mut().for_each(|imported| _ = imported.alerts.remove(&hash));
                added.notified.into_iter().for_each(|(labels, it)| _ = entry.notified.entry(labels).or_insert(it));
                entry.written_by(self.me, ctx.now);
            });
        }
    }
}

/// Collects the groups that `group_key` may refer to. The key consists of a route's key, a colon, and the group's
/// labels.
fn find<'a>(node: &'a Node, group_key: &str, found: &mut Vec<(&'a Node, GroupId)>) {
    let labels = group_key.strip_prefix(&*node.key).and_then(|rest| rest.strip_prefix(':'));
    if let Some(labels) = labels.and_then(labels_of) {
        let id = GroupId {
            route: node.key.clone(),
            duplicates_before: node.duplicates_before,
            labels: LabelSet::from_pairs(&labels),
            receiver: node.receiver.clone(),
        };
        found.push((node, id));
    }
    node.children.iter().for_each(|child| find(child, group_key, found));
}

/// Parses group labels such as `{alertname="Down", job="db"}`.
fn labels_of(text: &str) -> Option<BTreeMap<String, String>> {
    let matchers = parse_matchers(text, Grammar::Utf8).ok()?.value;
    let pair = |matcher: pharos_model::Matcher| (matcher.op == MatchOp::Equal).then_some((matcher.name, matcher.value));
    matchers.into_iter().map(pair).collect()
}
