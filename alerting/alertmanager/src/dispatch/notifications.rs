//! The status of notifications: what each receiver was sent of each group, and why an alert is muted.

use std::collections::BTreeMap;

use pharos_model::LabelSet;
use serde::Serialize;

use super::{Context, Dispatcher, GroupId};
use crate::alerts::{Alert, Annotations, AsOf};
use crate::deliver::decide::{Decision, has_begun_again};
use crate::deliver::notification_log::LogKey;
use crate::rfc3339::shown;

/// The notification status of one alert group.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupNotifications {
    /// The group key that receivers are sent.
    pub key: String,
    pub labels: BTreeMap<String, String>,
    /// The time of the next flush.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_flush: Option<String>,
    /// The time intervals that currently mute the group.
    #[serde(rename = "quietBy")]
    pub muted_by_intervals: Vec<String>,
    pub receivers: Vec<ReceiverNotifications>,
    /// The firing alerts that are silenced or inhibited, each with the reason.
    pub muted: Vec<MutedAlert>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReceiverNotifications {
    pub receiver: String,
    /// The integration's kind and index, as they appear in the process log.
    pub integration: String,
    /// The state on this node: `idle`, `waiting` (for the lease or the next attempt), or `sending`.
    pub state: &'static str,
    /// When the notification log last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_change: Option<String>,
    /// When the receiver last accepted a notification from any node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_notified: Option<String>,
    /// When the latest attempt of any node ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_attempt: Option<String>,
    /// The alerts that the receiver has acknowledged, and believes to be firing.
    #[serde(rename = "told")]
    pub notified: Vec<ShownAlert>,
    /// The other firing alerts that are not silenced or inhibited, if the latest attempt has failed to deliver them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed: Vec<ShownAlert>,
    /// The rest of them, for which no attempt has ended yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<ShownAlert>,
    /// The firing alerts of the next notification, on a node that sends none, as in a dry run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub would_notify: Vec<ShownAlert>,
    /// The error of the latest attempt, for as long as its notification is still owed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ShownAlert {
    pub labels: BTreeMap<String, String>,
    pub annotations: Annotations,
    pub starts_at: String,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MutedAlert {
    pub labels: BTreeMap<String, String>,
    /// Ids of the silences that match the alert.
    pub silenced_by: Vec<String>,
    /// The labels of a firing alert that inhibits this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inhibited_by: Option<BTreeMap<String, String>>,
}

impl Dispatcher {
    /// Returns each group with the number of its alerts.
    pub(crate) fn group_sizes(&self) -> Vec<(GroupId, usize)> {
        self.groups.iter().map(|(id, group)| (id.clone(), group.alerts.len())).collect()
    }

    pub(crate) fn group_notifications(&self, id: &GroupId, ctx: &Context) -> Option<GroupNotifications> {
        let group = self.groups.get(id)?;
        let as_of = ctx.as_of();

        let firing = group.alerts.iter().filter_map(|labels| self.alerts.get(labels, as_of));
        let muted = firing.filter(|alert| alert.fires(as_of)).map(|alert| {
            let silences = self.silencer.silenced_by(&alert.labels, as_of.now);
            let source = self.inhibitor.inhibited_by(&alert.labels, as_of);
            MutedAlert {
                labels: labels(&alert.labels),
                silenced_by: silences.iter().map(|silence| silence.id.clone()).collect(),
                inhibited_by: source.map(|(source, _)| labels(&source.labels)),
            }
        });
        let muted = muted.filter(|alert| !alert.silenced_by.is_empty() || alert.inhibited_by.is_some());

        Some(GroupNotifications {
            key: id.group_key(),
            labels: labels(&id.labels),
            next_flush: group.schedule.map(|schedule| shown(schedule.next_at(group.route_options.timing))),
            muted_by_intervals: self.muted_by_intervals(group, as_of).into_iter().map(str::to_owned).collect(),
            muted: muted.collect(),
            receivers: group.pipelines.iter().filter_map(|key| self.receiver_notifications(key, ctx)).collect(),
        })
    }

    fn receiver_notifications(&self, key: &LogKey, ctx: &Context) -> Option<ReceiverNotifications> {
        let pipeline = self.pipelines.get(key)?;
        let entry = self.log.get(key);
        let last_attempt = entry.and_then(|entry| entry.last_attempt.as_ref());
        let notified = entry.into_iter().flat_map(|entry| entry.notified.values());
        let notified = notified.filter(|it| !it.is_unconfirmed).map(|it| shown_alert(&it.alert));

        let as_of = ctx.as_of();
        let is_acknowledged = |alert: &Alert| {
            let sent = entry.and_then(|entry| entry.notified.get(&alert.labels));
            sent.is_some_and(|sent| !sent.is_unconfirmed && !has_begun_again(alert, &sent.alert))
        };
        let mut failed = Vec::new();
        let mut waiting = Vec::new();
        for alert in self.groups.get(&pipeline.group)?.alerts.iter().filter_map(|it| self.alerts.get(it, as_of)) {
            if alert.fires(as_of) && !is_acknowledged(alert) && !self.mutes(&alert.labels, as_of) {
                let has_failed = last_attempt.is_some_and(|attempt| attempt.has_failed_for(alert));
                let list = if has_failed { &mut failed } else { &mut waiting };
                list.push(shown_alert(alert));
            }
        }

        let withheld = self.schedule_of(key).filter(|_| ctx.acquires_no_leases);
        let would_notify = match withheld.map(|schedule| self.decide(key, schedule.next, ctx.as_of())) {
            Some(Decision::Send(notification)) => notification.firing.iter().map(|alert| shown_alert(alert)).collect(),
            _ => Vec::new(),
        };

        Some(ReceiverNotifications {
            receiver: pipeline.group.receiver.to_string(),
            integration: format!("{}[{}]", pipeline.integration_ref.kind, pipeline.integration_ref.index),
            state: match (pipeline.is_sending(), pipeline.lease.is_idle()) {
                (true, _) => "sending",
                (false, false) => "waiting",
                (false, true) => "idle",
            },
            last_change: entry.map(|entry| shown(entry.written_at)),
            last_notified: entry.and_then(|entry| entry.accepted_at).map(shown),
            last_attempt: last_attempt.map(|attempt| shown(attempt.ended_at)),
            notified: notified.collect(),
            failed,
            waiting,
            would_notify,
            last_error: self.current_error(key, as_of).map(str::to_owned),
        })
    }

    /// Returns the number of notifications that have failed and are still owed.
    pub(crate) fn failing_notifications(&self, as_of: AsOf) -> usize {
        self.pipelines.keys().filter(|key| self.current_error(key, as_of).is_some()).count()
    }

    /// An attempt whose alerts are gone or muted is not repeated, so its error says nothing about the receiver any more.
    fn current_error(&self, key: &LogKey, as_of: AsOf) -> Option<&str> {
        let entry = self.log.get(key)?;
        let attempt = entry.last_attempt.as_ref()?;
        let error = attempt.error()?;

        let group = self.groups.get(&self.pipelines.get(key)?.group)?;
        let firing = group.alerts.iter().filter_map(|it| self.alerts.get(it, as_of)).filter(|it| it.fires(as_of));
        let mut owed = firing.chain(entry.notified.values().map(|it| &it.alert));
        owed.any(|alert| attempt.has_failed_for(alert) && !self.mutes(&alert.labels, as_of)).then_some(error)
    }
}

fn shown_alert(alert: &Alert) -> ShownAlert {
    ShownAlert {
        labels: labels(&alert.labels),
        annotations: alert.annotations.clone(),
        starts_at: shown(alert.starts_at),
    }
}

fn labels(labels: &LabelSet) -> BTreeMap<String, String> {
    labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect()
}
