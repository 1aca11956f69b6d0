//! The records that a node persists on disk. `docs/format/notification-log.md` describes their encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::LabelSet;
use serde::{Deserialize, Serialize};

use super::peer_message::LogRow;
use super::{Context, Dispatcher};
use crate::alerts::store::VersionedAlert;
use crate::alerts::{Alert, End};

/// A row of the journal. A later record replaces an earlier one about the same alert, and those about the same log key
/// are merged.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// An entry of the notification log.
    Entry(LogRow),
    /// A posted alert. The time from its last update to its end is the validity that its source gave it.
    Alert(VersionedAlert),
    /// Marks a posted alert that is resolved and needs no further notification.
    #[serde(rename = "over")]
    Resolved(#[serde(with = "crate::alerts::wire::labels")] LabelSet),
}

/// Tracks the changes that have not been written to disk yet.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The sequence number up to which the log is on disk. `alerts` is the same for posted alerts.
    log: u64,
    alerts: u64,
    over: Vec<Record>,
}

impl Unsaved {
    pub(super) fn alert_resolved(&mut self, labels: &LabelSet) {
        self.over.push(Record::Resolved(labels.clone()));
    }
}

impl Dispatcher {
    /// Returns the records for all changes since the previous call, in the order in which they must be written.
    pub fn unsaved(&mut self) -> Vec<Record> {
        let mut records = std::mem::take(&mut self.unsaved.over);
        records.extend(self.alerts_after(self.unsaved.alerts));
        self.unsaved.alerts = self.alerts.newest_change();
        records.extend(self.entries_after(self.unsaved.log));
        self.unsaved.log = self.log.newest();
        records
    }

    pub fn has_unsaved_entries(&self) -> bool {
        self.unsaved.log != self.log.newest()
    }

    /// Returns the records for the complete current state, with which the journal can be rewritten.
    pub fn records(&self) -> Vec<Record> {
        self.alerts_after(0).chain(self.entries_after(0)).collect()
    }

    /// Leaves out the alerts that have expired, because a restart would renew them and page again.
    fn alerts_after(&self, number: u64) -> impl Iterator<Item = Record> {
        let now = self.last_now;
        let changed = self.alerts.changed_after(number).map(|(_, versioned)| versioned);
        changed.filter(move |versioned| !has_expired(&versioned.alert, now)).map(Record::Alert)
    }

    fn entries_after(&self, number: u64) -> impl Iterator<Item = Record> {
        let row = |(_, key, entry): (
            u64,
            &crate::deliver::notification_log::LogKey,
            &Arc<crate::deliver::notification_log::Entry>,
        )| {
            Record::Entry(LogRow {
                key: key.clone(),
                entry: entry.clone(),
                schedule: self.schedule_of(key),
                settings: None,
            })
        };
        self.log.numbered(number).map(row)
    }

    pub(super) fn restore(&mut self, disk: Vec<Record>, ctx: &Context) {
        // Only the last row of an alert counts, because the alert may have been resolved and restarted since an earlier
        // row.
        let mut alerts = BTreeMap::new();
        let mut entries = Vec::new();
        for record in disk {
            match record {
                Record::Entry(row) => entries.push(row),
                Record::Alert(versioned) => _ = alerts.insert(versioned.alert.labels.clone(), (versioned, false)),
                Record::Resolved(labels) => {
                    alerts.get_mut(&labels).into_iter().for_each(|(_, is_resolved)| *is_resolved = true)
                }
            }
        }

        for (labels, (VersionedAlert { version, alert }, is_resolved)) in alerts {
            // Resolved alerts are restored too, because other nodes may still believe them to be firing.
            let end = if is_resolved { ended(&alert, ctx.now) } else { renewed(&alert, ctx.now) };
            let validity = alert.validity();
            let alert = Arc::new(Alert { end, ..Arc::unwrap_or_clone(alert) });
            self.merge_posted(VersionedAlert { version, alert }, ctx);
            if !is_resolved {
                self.settling.unconfirmed.insert(labels, validity);
            }
        }

        for LogRow { key, entry, schedule, .. } in entries {
            self.merge_entry(&key, &entry, schedule, ctx);
        }
        let _ = self.unsaved();
    }
}

fn has_expired(alert: &Alert, now: i64) -> bool {
    matches!(alert.end, End::ExpiresAt(at) | End::TimesOutAt(at) if at <= now)
}

/// Returns the end of an alert that is marked as resolved on disk. It may have expired without an explicit resolution.
fn ended(alert: &Alert, now: i64) -> End {
    End::Resolved(alert.end.at().map_or(now, |at| at.min(now)))
}

/// Returns an end that gives the alert its full validity again, counted from `now`. Its source could not renew it while
/// no node was up.
fn renewed(alert: &Alert, now: i64) -> End {
    let from_now = |at: i64| now.saturating_add(at.saturating_sub(alert.updated_at));
    match alert.end {
        End::ExpiresAt(at) => End::ExpiresAt(from_now(at)),
        End::TimesOutAt(at) => End::TimesOutAt(from_now(at)),
        end => end,
    }
}
