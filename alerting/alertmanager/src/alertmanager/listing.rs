//! Reads all alerts or groups for the API and the metrics, in steps between which the dispatcher does its other work.

use std::sync::Arc;

use parking_lot::MutexGuard;
use pharos_model::matcher::all_match;

use super::lock::visiting;
use super::{Alertmanager, View};
use crate::alerts::Alert;
use crate::api::{AlertFilter, Firing, Snapshot, Sources};
use crate::dispatch::{ALERT_WORK, GroupNotifications, STEP_WORK};
use crate::template::Templates;

impl Alertmanager {
    /// Returns the firing alerts whose labels match the filter. It may take long, so call it on a thread that may block.
    pub fn snapshot(&self, filter: &AlertFilter, templates: &Arc<Templates>, external_url: &Arc<str>) -> Snapshot {
        let (active_config, as_of) = self.inspect(|view| (view.dispatcher.active_config().clone(), view.ctx.as_of()));
        let mut alerts = self.firing();
        alerts.retain(|alert| all_match(&filter.matchers, &alert.labels));

        let mut firing = Vec::new();
        self.in_steps(alerts, |View { dispatcher, ctx }, alert| {
            // An alert that the filter drops needs no list of its silences, which may be long.
            if filter.silenced || !dispatcher.silencer().mutes(&alert.labels, ctx.now) {
                firing.push(Firing::new(alert, dispatcher.silencer(), dispatcher.inhibitor(), ctx.as_of()));
            }
            1
        });
        Snapshot::new(Sources { active_config: &active_config, templates, external_url, as_of }, firing)
    }

    /// Returns which alerts each receiver was notified of. It may take long, like [`Self::snapshot`].
    pub fn notifications(&self) -> Vec<GroupNotifications> {
        // A group is read in one step, so its alerts are compared with the silences beforehand.
        self.count_muted();
        let mut groups = Vec::new();
        let ids = self.0.dispatcher.work(|dispatcher| dispatcher.group_sizes());
        self.in_steps(ids, |view, (id, alerts)| {
            groups.extend(view.dispatcher.group_notifications(&id, view.ctx));
            1 + alerts
        });
        groups
    }

    /// Returns the number of firing alerts that are not muted, and of those that are.
    pub(super) fn count_muted(&self) -> [usize; 2] {
        let mut counts = [0; 2];
        self.in_steps(self.firing(), |view, alert| {
            counts[usize::from(view.dispatcher.mutes(&alert.labels, view.ctx.as_of()))] += 1;
            1
        });
        counts
    }

    fn firing(&self) -> Vec<Arc<Alert>> {
        let as_of = self.context().as_of();
        self.0.dispatcher.work(|it| it.alerts().iter(as_of).filter(|alert| alert.fires(as_of)).cloned().collect())
    }

    /// Calls `visit` for each item with the dispatcher locked. It returns the number of alerts that it has visited.
    fn in_steps<T>(&self, items: Vec<T>, mut visit: impl FnMut(View<'_>, T) -> usize) {
        let mut items = items.into_iter();
        let size = self.0.dispatcher.lock().size();
        visiting(size, || {
            while items.len() > 0 {
                let dispatcher = self.0.dispatcher.lock();
                let ctx = self.context();
                let before = dispatcher.silencer().comparisons();
                let mut alerts = 0;
                while ALERT_WORK * alerts + dispatcher.silencer().comparisons() - before < STEP_WORK
                    && let Some(item) = items.next()
                {
                    alerts += visit(View { dispatcher: &dispatcher, ctx: &ctx }, item);
                }
                MutexGuard::unlock_fair(dispatcher);
            }
        });
    }
}
