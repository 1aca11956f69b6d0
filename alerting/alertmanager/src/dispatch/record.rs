//! What a node keeps on its disk. `docs/format/notification-log.md` has it as bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::LabelSet;
use serde::{Deserialize, Serialize};

use super::peer_message::LogRow;
use super::{Context, Dispatcher};
use crate::alerts::store::VersionedAlert;
use crate::alerts::{Alert, End};

/// Later ones replace earlier ones about the same.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Record {
    /// Of the notification log.
    Entry(LogRow),
    /// From outside. Its end is as far from when it was reported as its source asked.
    Alert(VersionedAlert),
    /// A posted alert is over, and whoever had to be notified of that was.
    #[serde(rename = "over")]
    Resolved(#[serde(with = "crate::alerts::wire::labels")] LabelSet),
}

/// What the disk does not have yet.
#[derive(Debug, Default)]
pub(super) struct Unsaved {
    /// The log and changes of posted alerts are on disk up to these numbers.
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
    /// What changed since this was asked last, in its order.
    pub fn unsaved(&mut self) -> Vec<Record> {
        let mut records = std::mem::take(&mut self.unsaved.over);
        records.extend(self.alerts.changed_after(self.unsaved.alerts).map(|(_, versioned)| Record::Alert(versioned)));
        self.unsaved.alerts = self.alerts.newest_change();
        records.extend(self.entries_after(self.unsaved.log));
        self.unsaved.log = self.log.newest();
        records
    }

    /// All that the disk has to have, and nothing that is outdated.
    pub fn records(&self) -> Vec<Record> {
        let alerts = self.alerts.changed_after(0).map(|(_, versioned)| Record::Alert(versioned));
        alerts.chain(self.entries_after(0)).collect()
    }

    fn entries_after(&self, number: u64) -> impl Iterator<Item = Record> {
        let row = |(_, key, entry): (
            u64,
            &crate::deliver::notification_log::LogKey,
            &Arc<crate::deliver::notification_log::Entry>,
        )| {
            Record::Entry(LogRow { key: key.clone(), entry: entry.clone(), schedule: self.schedule_of(key) })
        };
        self.log.numbered(number).map(row)
    }

    pub(super) fn restore(&mut self, disk: Vec<Record>, ctx: &Context) {
        // Of an alert the last row counts: it may have ended and begun anew since an earlier one.
        let (mut alerts, mut entries) = (BTreeMap::new(), Vec::new());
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
            // What is over is not forgotten: other nodes may still take it for firing.
            let end = if is_resolved { ended(&alert, ctx.now) } else { renewed(&alert, ctx.now) };
            let validity = alert.validity();
            let alert = Arc::new(Alert { end, ..Arc::unwrap_or_clone(alert) });
            self.merge_posted(VersionedAlert { version, alert }, ctx);
            if !is_resolved {
                self.settling.unconfirmed.insert(labels, validity);
            }
        }
        for LogRow { key, entry, schedule } in entries {
            self.merge_entry(&key, &entry, schedule, ctx);
        }
        let _ = self.unsaved();
    }
}

/// Its time was over, though it was not said so.
fn ended(alert: &Alert, now: i64) -> End {
    End::Resolved(alert.end.at().map_or(now, |at| at.min(now)))
}

/// While no node was up, the source could not report again what still fires. It gets its time anew.
fn renewed(alert: &Alert, now: i64) -> End {
    let from_now = |at: i64| now.saturating_add(at.saturating_sub(alert.updated_at));
    match alert.end {
        End::ExpiresAt(at) => End::ExpiresAt(from_now(at)),
        End::TimesOutAt(at) => End::TimesOutAt(from_now(at)),
        end => end,
    }
}
