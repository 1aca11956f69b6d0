//! What a cluster has shown to the outside during a run. Times are seconds since the start.

use std::collections::BTreeSet;
use std::fmt;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Trace {
    pub notifications: Vec<Notification>,
    pub heartbeats: Vec<Heartbeat>,
    /// When the sender's requests were acknowledged.
    pub stored: Vec<u64>,
    /// When a node had no memory for a scrape, and the alert that watches that target.
    pub starved: BTreeSet<(u64, Alert)>,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Notification {
    pub second: u64,
    pub machine: usize,
    pub alert: Alert,
    pub is_firing: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Heartbeat {
    pub second: u64,
    /// When the rule was evaluated for it.
    pub evaluated: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Alert {
    pub name: String,
    /// The instance, the node or the rule group that the alert is about.
    pub subject: String,
}

impl Alert {
    /// Returns whether this is a built-in alert which says that rules cannot run.
    pub(super) fn reports_outage(&self) -> bool {
        ["PharosNodeMissing", "PharosIngestionStalled", "RuleGroupNotEvaluated"].contains(&&*self.name)
    }

    pub(super) fn is_built_in(&self) -> bool {
        self.reports_outage() || self.name.starts_with("Pharos")
    }
}

impl fmt::Display for Alert {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{{{}}}", self.name, self.subject)
    }
}

impl Trace {
    /// Returns whether the receiver's last notification about an alert says that it fires.
    pub(super) fn is_firing(&self, alert: &Alert, second: u64) -> bool {
        let last = self.notifications.iter().rfind(|it| it.second <= second && it.alert == *alert);
        last.is_some_and(|notification| notification.is_firing)
    }

    /// Returns the notifications without the duplicates that A2 allows.
    pub(super) fn changes(&self) -> impl Iterator<Item = &Notification> {
        self.notifications.iter().enumerate().filter_map(|(number, notification)| {
            let previous = self.notifications[..number].iter().rfind(|it| it.alert == notification.alert);
            (previous.is_some_and(|it| it.is_firing) != notification.is_firing).then_some(notification)
        })
    }

    /// Returns the built-in alerts that report an outage at this time.
    pub(super) fn outage_alerts(&self, second: u64) -> impl Iterator<Item = &Alert> {
        let alerts = self.notifications.iter().map(|notification| &notification.alert);
        alerts.filter(move |alert| alert.reports_outage() && self.is_firing(alert, second))
    }
}
