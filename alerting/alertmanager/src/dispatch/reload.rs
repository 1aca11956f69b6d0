//! The effects of a configuration change on groups that have already been notified.

use std::collections::BTreeMap;

use super::{ActiveConfig, Context, Dispatcher, LogKeyParts};
use crate::config::Integration;
use crate::deliver::decide::Decision;
use crate::deliver::schedule::Schedule;

impl Dispatcher {
    /// Flushes the groups that have a change to send without waiting for their interval, as the Alertmanager does after
    /// a reload. The other groups keep their schedules: repeats are counted in flushes, and would otherwise come early.
    pub(super) fn flush_pending_changes(&mut self, ctx: &Context) {
        if !self.has_settled(ctx) {
            return;
        }
        let mut due = Vec::new();
        for (id, group) in &self.groups {
            let Some(schedule) = group.schedule.filter(|schedule| !schedule.is_opening) else { continue };
            let last_flush = schedule.next.saturating_sub(1);
            let is_idle = group.pipelines.iter().filter_map(|key| self.pipelines.get(key)).all(|it| it.lease.is_idle());
            let has_change = |key| matches!(self.decide(key, last_flush, ctx.as_of()), Decision::Send(_));
            if is_idle && group.pipelines.iter().any(has_change) {
                let since = schedule.since.min(ctx.now.saturating_sub(group.route_options.timing.group_interval_ms));
                due.push((id.clone(), Schedule { since, ..schedule }));
            }
        }
        due.into_iter().for_each(|(id, schedule)| self.set_schedule(&id, Some(schedule)));
    }

    /// Returns the warnings that an operator should see before `next` replaces the current configuration.
    pub fn warnings_for(&self, next: &ActiveConfig) -> Vec<String> {
        let mut notified: BTreeMap<(String, String, usize), usize> = BTreeMap::new();
        for (key, entry) in self.log.since(0).filter(|(_, entry)| !entry.notified.is_empty()) {
            let Some(LogKeyParts { group, kind, index }) = LogKeyParts::of(key) else { continue };
            *notified.entry((group.receiver.to_string(), kind, index)).or_default() += entry.notified.len();
        }

        let warning = |((receiver, kind, index), alerts): ((String, String, usize), usize)| {
            let now = configured(&self.active_config, &receiver, &kind, index)?;
            let name = format!("{kind}[{index}] of receiver {receiver:?}");
            // Integrations are identified by their position in the list, so moving one separates it from its log
            // entries.
            let mut positions = next.integrations(&receiver).iter().filter(|it| it.kind == kind).map(|it| it.index);
            let moved = positions.find(|at| configured(next, &receiver, &kind, *at) == Some(now));
            match (moved, next.integration(&receiver, &kind, index)) {
                (Some(at), _) if at == index => None,
                (Some(at), Some(_)) => Some(format!(
                    "{name} moves to {kind}[{at}] while {alerts} alerts that it was notified of are firing: these notifications will be attributed to the integration at its old position. Add new integrations at the end of the list"
                )),
                (_, None) => Some(format!(
                    "{name} is removed while {alerts} alerts that it was notified of are firing: it will not be notified when they are resolved"
                )),
                // The integration was edited in place.
                (None, Some(_)) => None,
            }
        };

        notified.into_iter().filter_map(warning).collect()
    }
}

fn configured<'a>(
    active_config: &'a ActiveConfig,
    receiver: &str,
    kind: &str,
    index: usize,
) -> Option<&'a Integration> {
    let place = active_config.integration(receiver, kind, index)?.position;
    active_config.config.receivers.iter().find(|it| it.name == receiver)?.integrations.get(place)
}
