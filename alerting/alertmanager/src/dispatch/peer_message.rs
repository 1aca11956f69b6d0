//! Messages between the Alertmanagers of a cluster, and their handling. `docs/format/notification-log.md` describes the
//! JSON encoding.

use std::sync::Arc;

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::{Command, Context, Dispatcher, LogKeyParts};
use crate::alerts::store::{AsOfEvaluation, RuleGroupAlerts, VersionedAlert};
use crate::alerts::{Alert, bytes_of};
use crate::deliver::NodeId;
use crate::deliver::claim::LeaseMessage;
use crate::deliver::lease::Event;
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::schedule::Schedule;

/// The number of alerts at which a `Changes` message is cut off. A log entry is never split, so a message can exceed
/// it.
const ALERTS_MAX: usize = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerMessage {
    /// A message of the lease protocol, with the sender's log entry and schedule.
    #[serde(rename = "turn")]
    Lease {
        key: LogKey,
        message: LeaseMessage,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        entry: Option<Arc<Entry>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        schedule: Option<Schedule>,
        /// The digest of the sender's settings for the receiver.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        settings: Option<u64>,
    },
    /// The sender is starting to send this notification.
    Begun {
        key: LogKey,
        entry: Arc<Entry>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        settings: Option<u64>,
    },
    /// Announces the sequence numbers of the sender's newest changes to its log and its posted alerts.
    Newest(Read),
    /// Requests the changes after these sequence numbers.
    Fetch(Read),
    /// The response to `Fetch`.
    #[serde(rename = "news")]
    Changes(Changes),
    /// Alerts that a client posted to the sender.
    Posted(Vec<VersionedAlert>),
    /// All alerts of a rule group at one evaluation, usually sent by the node that evaluates it.
    Rules {
        group: Arc<str>,
        #[serde(flatten)]
        as_of: AsOfEvaluation,
        alerts: Arc<[Arc<Alert>]>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        digest: Option<u64>,
    },
    /// At this evaluation, the group's alerts are still those that were sent with `digest`.
    Unchanged {
        group: Arc<str>,
        #[serde(flatten)]
        as_of: AsOfEvaluation,
        digest: u64,
    },
    /// Requests a `Rules` message, because the sender does not have the group's current alerts.
    FetchRules { group: Arc<str> },
}

/// A position in one node's changes to its log and its posted alerts. The sequence numbers restart each time that node
/// starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Read {
    /// The time at which the node started, which identifies the run that the numbers belong to.
    pub run: TimestampMs,
    pub log: u64,
    pub alerts: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Changes {
    pub up_to: Read,
    /// Whether the sender has no further changes.
    pub is_last: bool,
    /// Whether the sender has caught up with the cluster, which suggests that posted alerts it lacks have been
    /// resolved.
    pub is_settled: bool,
    pub entries: Vec<LogRow>,
    pub alerts: Vec<VersionedAlert>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LogRow {
    pub key: LogKey,
    pub entry: Arc<Entry>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// The digest of the sender's settings for the receiver. A row on disk has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<u64>,
}

impl PeerMessage {
    /// Estimates the size of the alerts in the message, which make up most of it.
    pub(crate) fn alert_bytes(&self) -> usize {
        let of_entry = |entry: &Entry| entry.notified.values().map(|it| bytes_of(&it.alert)).sum::<usize>();
        let of_posted = |alerts: &[VersionedAlert]| alerts.iter().map(|it| bytes_of(&it.alert)).sum::<usize>();
        match self {
            Self::Lease { entry, .. } => entry.as_deref().map_or(0, of_entry),
            Self::Begun { entry, .. } => of_entry(entry),
            Self::Changes(Changes { entries, alerts, .. }) => {
                entries.iter().map(|row| of_entry(&row.entry)).sum::<usize>() + of_posted(alerts)
            }
            Self::Posted(alerts) => of_posted(alerts),
            Self::Rules { alerts, .. } => alerts.iter().map(|alert| bytes_of(alert)).sum(),
            Self::Newest(_) | Self::Fetch(_) | Self::Unchanged { .. } | Self::FetchRules { .. } => 0,
        }
    }

    /// Returns whether a peer that gets this message has no use for `earlier`.
    pub(crate) fn supersedes(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Rules { group, as_of, .. }, Self::Rules { group: other, as_of: other_as_of, .. }) => {
                group == other && as_of >= other_as_of
            }
            // These are repeated until the peer responds, each time with the whole log entry.
            (Self::Lease { key, message, .. }, Self::Lease { key: other, message: repeated, .. }) => {
                key == other && message == repeated
            }
            (Self::Lease { key, entry: Some(_), .. }, Self::Begun { key: other, .. }) => key == other,
            (Self::Changes(Changes { up_to, .. }), Self::Changes(Changes { up_to: before, .. })) => {
                up_to.run == before.run && up_to.log >= before.log && up_to.alerts >= before.alerts
            }
            _ => false,
        }
    }

    pub(super) fn of_rules(group: Arc<str>, group_alerts: RuleGroupAlerts) -> Self {
        let RuleGroupAlerts { as_of, digest, alerts } = group_alerts;
        Self::Rules { group, as_of, alerts, digest }
    }
}

impl Dispatcher {
    /// Handles a message from a peer.
    pub fn receive(&mut self, from: NodeId, message: PeerMessage, ctx: &Context) -> Vec<Command> {
        let mut commands = Vec::new();
        let mut respond = |message| commands.push(Command::Send { to: from, message });

        match message {
            PeerMessage::Lease { key, message, settings, .. } if self.is_foreign(&key, settings) => {
                self.receive_foreign(from, &key, message, ctx, &mut commands);
            }
            PeerMessage::Lease { key, message, entry, schedule, .. } => {
                self.ensure_pipeline(&key);
                if let Some(pipeline) = self.pipelines.get_mut(&key) {
                    pipeline.foreign_peers.remove(&from);
                }
                match entry {
                    Some(entry) => self.merge_entry(&key, &entry, schedule, ctx),
                    None => self.merge_schedule_of(&key, schedule),
                }
                self.handle(&key, Event::Message { from, message }, ctx, &mut commands);
            }
            PeerMessage::Begun { key, settings, .. } if self.is_foreign(&key, settings) => {}
            PeerMessage::Begun { key, entry, .. } => self.merge_entry(&key, &entry, None, ctx),
            PeerMessage::Newest(newest) => {
                let read = self.settling.read.entry(from).or_default();
                *read = if read.run == newest.run { *read } else { Read { run: newest.run, log: 0, alerts: 0 } };
                if *read != newest || !self.settling.has_log {
                    respond(PeerMessage::Fetch(*read));
                }
            }
            PeerMessage::Fetch(after) => {
                let nothing = Read { run: self.run, log: 0, alerts: 0 };
                let after = if after.run == self.run { after } else { nothing };
                respond(PeerMessage::Changes(self.changes_after(after, ctx)));
                // Without a quorum, no rules are evaluated, so a starting node would not get their alerts. Send it
                // those that this node has.
                if after == nothing && !ctx.as_of().has_quorum && self.has_settled(ctx) {
                    let known = self.rule_groups.keys().filter_map(|name| Some((name, self.alerts.rule_group(name)?)));
                    known.for_each(|(name, of)| respond(PeerMessage::of_rules(name.clone(), of.clone())));
                }
            }
            PeerMessage::Changes(changes) => {
                for LogRow { key, entry, schedule, settings } in changes.entries {
                    if !self.is_foreign(&key, settings) {
                        self.merge_entry(&key, &entry, schedule, ctx);
                    }
                }
                changes.alerts.into_iter().for_each(|versioned| self.merge_posted(versioned, ctx));
                self.settling.read.insert(from, changes.up_to);

                if !changes.is_last {
                    respond(PeerMessage::Fetch(changes.up_to));
                    return commands;
                }

                if changes.is_settled {
                    self.settling.up_since = self.settling.up_since.min(changes.up_to.run);
                }
                if !self.settling.has_log {
                    self.settling.peer_read(from, changes.is_settled, &ctx.alive_peers);
                    if self.settling.has_log {
                        self.forget_unconfirmed(changes.is_settled, ctx);
                    }
                }
            }
            PeerMessage::Posted(alerts) => alerts.into_iter().for_each(|versioned| self.merge_posted(versioned, ctx)),
            PeerMessage::Rules { group, as_of, alerts, digest } => {
                self.apply_rule_alerts(&group, &RuleGroupAlerts { as_of, digest, alerts }, ctx);
            }
            PeerMessage::Unchanged { group, as_of, digest } => {
                if !self.confirm_rule_alerts(&group, as_of, digest, ctx) {
                    respond(PeerMessage::FetchRules { group });
                }
            }
            PeerMessage::FetchRules { group } => {
                if let Some(group_alerts) = self.alerts.rule_group(&group) {
                    respond(PeerMessage::of_rules(group, group_alerts.clone()));
                }
            }
        }

        commands
    }

    /// Returns roughly how many alerts [`Self::receive`] visits for a message.
    pub(crate) fn alerts_for(&self, message: &PeerMessage) -> usize {
        match message {
            PeerMessage::Lease { entry, .. } => entry.as_ref().map_or(0, |entry| entry.notified.len()),
            PeerMessage::Begun { entry, .. } => entry.notified.len(),
            PeerMessage::Changes(Changes { entries, alerts, .. }) => {
                alerts.len() + entries.iter().map(|row| 1 + row.entry.notified.len()).sum::<usize>()
            }
            PeerMessage::Posted(alerts) => alerts.len(),
            PeerMessage::Rules { alerts, .. } => alerts.len(),
            PeerMessage::Unchanged { group, .. } => self.alerts.rule_group(group).map_or(0, |it| it.alerts.len()),
            PeerMessage::Newest(_) | PeerMessage::Fetch(_) | PeerMessage::FetchRules { .. } => 0,
        }
    }

    pub(super) fn newest(&self) -> Read {
        Read { run: self.run, log: self.log.newest(), alerts: self.alerts.newest_change() }
    }

    fn changes_after(&self, after: Read, ctx: &Context) -> Changes {
        let mut entries = Vec::new();
        let mut alerts = Vec::new();
        let mut size = 0;
        let mut up_to = after;
        let mut log = self.log.numbered(after.log).peekable();
        while let Some((number, key, entry)) = log.next_if(|_| size < ALERTS_MAX) {
            size += 1 + entry.notified.len();
            up_to.log = number;
            let settings = Some(self.settings_of(key));
            entries.push(LogRow { key: key.clone(), entry: entry.clone(), schedule: self.schedule_of(key), settings });
        }

        let mut changed = self.alerts.changed_after(after.alerts).peekable();
        while let Some((number, versioned)) = changed.next_if(|_| size < ALERTS_MAX) {
            up_to.alerts = number;
            if !self.settling.unconfirmed.contains_key(&versioned.alert.labels) {
                size += 1;
                alerts.push(versioned);
            }
        }

        let is_last = log.peek().is_none() && changed.peek().is_none();
        let is_settled = self.settling.is_done(ctx, self.options.settle_timeout);
        Changes { up_to: if is_last { self.newest() } else { up_to }, is_last, is_settled, entries, alerts }
    }

    pub(crate) fn schedule_of(&self, key: &LogKey) -> Option<Schedule> {
        self.groups.get(&self.pipelines.get(key)?.group)?.schedule
    }

    /// Merges a log entry and the schedule that came with it. The schedule is ignored if the entry is outdated. A group
    /// that reopens continues its flush numbers from the log, so such a schedule may have counted further and would
    /// trigger repeats too early.
    pub(super) fn merge_entry(&mut self, key: &LogKey, entry: &Entry, schedule: Option<Schedule>, ctx: &Context) {
        let as_of = ctx.as_of();
        let entry = entry.sharing(|labels| self.alerts.get(labels, as_of));
        let is_outdated = self.log.get(key).is_some_and(|known| !entry.follows(known) && known.follows(&entry));
        let is_news = self.log.put(key, &entry);
        if is_news {
            let merged = self.log.get(key).expect("it was just put there").clone();
            self.track_notified(key, &merged, ctx);
        }

        let Some(id) = self.pipelines.get(key).map(|pipeline| pipeline.group.clone()) else { return };
        if is_news && !self.settling.has_log && schedule.is_some() {
            self.set_schedule(&id, schedule);
        } else if !is_outdated {
            self.merge_schedule(&id, schedule);
        }

        // The group may have opened on this node before its log entry arrived, and then has too low a flush number.
        let flush = entry.version.flush;
        if let Some(own) = self.schedule_of(key).filter(|own| own.is_opening && own.next < flush) {
            self.set_schedule(&id, Some(Schedule { next: flush + 1, ..own }));
        }
    }

    /// Creates the pipeline for `key` if it is missing. Peers may negotiate a lease for a group whose alerts have not
    /// arrived here yet, and they need a response.
    fn ensure_pipeline(&mut self, key: &LogKey) {
        if !self.pipelines.contains_key(key) {
            LogKeyParts::of(key).into_iter().for_each(|parts| _ = self.ensure_group(&parts));
        }
    }

    fn merge_schedule_of(&mut self, key: &LogKey, schedule: Option<Schedule>) {
        let id = self.pipelines.get(key).map(|pipeline| pipeline.group.clone());
        id.into_iter().for_each(|id| self.merge_schedule(&id, schedule));
    }
}
