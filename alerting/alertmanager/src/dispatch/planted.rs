//! Faults that the simulation injects to verify that its checks detect them.

use pharos_model::TimestampMs;

use super::{Context, Dispatcher};
use crate::deliver::notification_log::{Entry, LogKey};

impl Dispatcher {
    /// Corrupts a log entry by applying `change` to it.
    pub(crate) fn falsify(&mut self, key: &LogKey, now: TimestampMs, change: impl FnOnce(&mut Entry)) {
        let Some(mut entry) = self.log.get(key).map(|entry| Entry::clone(entry)) else { return };
        change(&mut entry);
        entry.written_by(self.me, now);
        self.log.put(key, &entry);
    }

    /// Removes the groups without firing alerts that still have a notification in flight.
    pub(crate) fn forget_groups_that_send(&mut self, ctx: &Context) {
        let as_of = ctx.as_of();
        let is_gone = |group: &super::AggregationGroup| {
            let fires = |labels| self.alerts.get(labels, as_of).is_some_and(|alert| alert.fires(as_of));
            let is_sending = |key| self.pipelines.get(key).is_some_and(super::Pipeline::is_sending);
            !group.alerts.iter().any(fires) && group.pipelines.iter().any(is_sending)
        };
        let gone: Vec<_> = self.groups.iter().filter(|(_, group)| is_gone(group)).map(|(id, _)| id.clone()).collect();
        for id in gone {
            self.set_schedule(&id, None);
            let keys = self.groups.remove(&id).map(|group| group.pipelines).unwrap_or_default();
            self.timers.retain(|(_, key)| !keys.contains(key));
            keys.iter().for_each(|key| _ = self.pipelines.remove(key));
        }
    }
}
