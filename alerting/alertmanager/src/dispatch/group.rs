//! Aggregation groups: which alerts belong to each, when each is flushed, and which notifications are due at a flush.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::LabelSet;

use super::pieces::{PIECE_ALERTS, Span, Sweep, WHOLE};
use super::pipeline::Pipeline;
use super::{Command, Context, Dispatcher, GroupId, LogKeyParts, Routed};
use crate::alerts::{Alert, AsOf};
use crate::deliver::FlushNumber;
use crate::deliver::decide::{Decision, Flush, Group, GroupAlert, Integration, decide};
use crate::deliver::lease::Event;
use crate::deliver::notification_log::{Entry, LogKey};
use crate::deliver::schedule::{FirstAlert, Schedule, Timing};
use crate::mute::interval;
use crate::route::Node;

#[derive(Debug)]
pub(super) struct AggregationGroup {
    pub route_options: RouteOptions,
    /// The position of the route in the current configuration that leads to this group. It is `None` until an alert is
    /// routed here, for example if the group is only known from peers.
    routed_by: Option<usize>,
    /// The list of groups, including this one, to which this group's alerts are routed. It is usually the same for all
    /// of them, so they share this allocation.
    group_ids: Arc<[GroupId]>,
    /// The alerts that may need a notification or have been notified.
    pub alerts: BTreeSet<LabelSet>,
    /// The alerts that have been muted at every flush so far, of which no receiver knows.
    pub(super) always_muted: BTreeSet<LabelSet>,
    /// The flush schedule, or `None` while the group is empty.
    pub schedule: Option<Schedule>,
    pub pipelines: Vec<LogKey>,
    /// The preparation of the flush that is due.
    pub progress: Progress,
    /// The part of the due flush that is done, if the group is large.
    pub sweep: Sweep,
}

/// Everything that the decision for one integration reads. It borrows nothing from the dispatcher.
#[derive(Debug)]
pub(super) struct Inputs {
    pub alerts: Vec<GroupAlert>,
    is_time_muted: bool,
    pub integration: Integration,
    pub last: Option<Arc<Entry>>,
    flush: Flush,
}

impl Inputs {
    pub(super) fn decide(&self) -> Decision {
        let group = Group { alerts: &self.alerts, is_time_muted: self.is_time_muted };
        decide(group, self.integration, self.last.as_deref(), self.flush)
    }
}

/// How far the alerts of a group have been compared with the silences.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(super) after: Option<LabelSet>,
    /// The comparisons of the current pass.
    pub(super) comparisons: usize,
    pub(super) passes: usize,
}

/// The settings that a group takes from its route.
#[derive(Clone, Debug)]
pub(super) struct RouteOptions {
    pub timing: Timing,
    repeat_flushes: u64,
    pub route_labels: Arc<BTreeMap<String, String>>,
    mute: Arc<[String]>,
    active: Arc<[String]>,
}

impl RouteOptions {
    fn of(route: &Node) -> Self {
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
        let timing = Timing { group_wait_ms: ms(route.group_wait), group_interval_ms: ms(route.group_interval) };
        Self {
            timing,
            repeat_flushes: timing.repeat_flushes(ms(route.repeat_interval)),
            route_labels: Arc::new(route.labels.clone()),
            mute: route.mute_time_intervals.clone().into(),
            active: route.active_time_intervals.clone().into(),
        }
    }
}

impl AggregationGroup {
    /// Clears the group's route and alerts, because a new configuration may route different alerts here, or none.
    pub(super) fn clear_route(&mut self) {
        self.routed_by = None;
        self.alerts.clear();
        self.sweep = Sweep::default();
    }

    /// Returns whether the group is large, or was when its current flush began.
    pub(super) fn needs_pieces(&self) -> bool {
        self.alerts.len() > PIECE_ALERTS || self.sweep.has_begun()
    }

    pub(super) fn next_at(&self) -> Option<i64> {
        self.schedule.map(|schedule| schedule.next_at(self.route_options.timing))
    }
}

impl Dispatcher {
    /// Adds a firing alert to its groups, and opens those that were empty.
    pub(super) fn route(&mut self, alert: &Arc<Alert>, ctx: &Context) {
        if !alert.fires(ctx.as_of()) {
            return;
        }

        let known = self.routed.get(&alert.labels).filter(|ids| {
            let is_routed = |id: &GroupId| self.groups.get(id).is_some_and(|group| group.routed_by.is_some());
            ids.iter().all(is_routed)
        });
        let ids = match known {
            Some(ids) => ids.clone(),
            None => {
                let ids = self.groups_of(&alert.labels);
                self.routed.insert(alert.labels.clone(), ids.clone());
                ids
            }
        };

        for id in ids.iter() {
            let group = self.groups.get_mut(id).expect("it is made with its first alert");
            group.alerts.insert(alert.labels.clone());
            if group.schedule.is_none() {
                let has_all_alerts = self.settling.is_done(ctx, self.options.settle_timeout);
                let reached_at = alert.updated_at.min(ctx.now);
                let first = FirstAlert { starts_at: alert.starts_at, reached_at, has_all_alerts };
                let opened = || Schedule::open(first, self.next_flush(id), self.groups[id].route_options.timing);
                let schedule = self.schedule_of_former(id).unwrap_or_else(opened);
                self.set_schedule(id, Some(schedule));
            }
        }
    }

    /// Returns the schedule of the same group under its former receiver, so that changing the receiver keeps the flush
    /// times.
    fn schedule_of_former(&self, id: &GroupId) -> Option<Schedule> {
        let first = GroupId { receiver: "".into(), ..id.clone() };
        let beside = self.groups.range(first..).take_while(|(other, _)| other.differs_only_in_receiver(id));
        let schedule = beside.filter(|(_, group)| group.routed_by.is_none()).find_map(|(_, group)| group.schedule)?;
        Some(Schedule { next: schedule.next.max(self.next_flush(id)), ..schedule })
    }

    fn groups_of(&mut self, labels: &LabelSet) -> Arc<[GroupId]> {
        let active_config = self.active_config.clone();
        let of = |route: &Node| {
            let id = GroupId::of(route, labels);
            let known = self.groups.get_key_value(&id);
            if let Some((id, _)) = known.filter(|(_, group)| group.routed_by == Some(route.position)) {
                return id.clone();
            }

            let group = self.group(&id, route);
            (group.route_options, group.routed_by) = (RouteOptions::of(route), Some(route.position));
            self.add_pipelines(&id);
            id
        };

        let ids: Vec<_> = active_config.routes.find(labels).into_iter().map(of).collect();
        let first = self.groups.get_mut(&ids[0]).expect("every alert has a route, and that its group");
        if *first.group_ids != *ids {
            first.group_ids = ids.into();
        }
        first.group_ids.clone()
    }

    fn group(&mut self, id: &GroupId, route: &Node) -> &mut AggregationGroup {
        self.groups.entry(id.clone()).or_insert_with(|| AggregationGroup {
            route_options: RouteOptions::of(route),
            routed_by: None,
            group_ids: Arc::default(),
            alerts: BTreeSet::new(),
            always_muted: BTreeSet::new(),
            schedule: None,
            pipelines: Vec::new(),
            progress: Progress::default(),
            sweep: Sweep::default(),
        })
    }

    fn add_pipelines(&mut self, id: &GroupId) {
        for integration_ref in self.active_config.integrations(&id.receiver) {
            let kind = integration_ref.kind.to_owned();
            let index = integration_ref.index;
            let key = LogKeyParts { group: id.clone(), kind, index }.key();
            match self.pipelines.get_mut(&key) {
                Some(known) => known.integration_ref = *integration_ref,
                None => {
                    let pipeline = Pipeline::new(id.clone(), *integration_ref, key.clone(), self.me);
                    self.pipelines.insert(key.clone(), pipeline);
                }
            }
            let group = self.groups.get_mut(id).expect("it was just there");
            if !group.pipelines.contains(&key) {
                group.pipelines.push(key);
            }
        }
    }

    /// Ensures that a log entry with notified alerts has a scheduled group. The group exists until the receiver has
    /// been notified of their resolution, even if no route leads to it any more.
    pub(super) fn track_notified(&mut self, key: &LogKey, entry: &Entry, ctx: &Context) {
        let Some(parts) = LogKeyParts::of(key).filter(|_| !entry.notified.is_empty()) else { return };
        self.ensure_group(&parts).alerts.extend(entry.notified.keys().cloned());
        if self.groups[&parts.group].schedule.is_none() {
            let since = entry.written_at.min(ctx.now);
            let schedule = Schedule { next: self.next_flush(&parts.group), since, is_opening: false };
            self.set_schedule(&parts.group, Some(schedule));
        }
    }

    /// Returns the group for a log key, creating it if it is not known yet. A new group uses the root route's settings
    /// until its first alert is routed.
    pub(super) fn ensure_group(&mut self, parts: &LogKeyParts) -> &mut AggregationGroup {
        let active_config = self.active_config.clone();
        self.group(&parts.group, active_config.routes.root());
        self.add_pipelines(&parts.group);
        self.groups.get_mut(&parts.group).expect("it was just made")
    }

    fn next_flush(&self, id: &GroupId) -> FlushNumber {
        let entries = self.groups[id].pipelines.iter().filter_map(|key| self.log.get(key));
        entries.map(|entry| entry.version.flush + 1).max().unwrap_or(1)
    }

    /// Merges a schedule from a peer or from this node's disk into the group's schedule.
    pub(super) fn merge_schedule(&mut self, id: &GroupId, other: Option<Schedule>) {
        let (Some(group), Some(other)) = (self.groups.get(id), other) else { return };
        let merged = match group.schedule {
            Some(mut known) => {
                known.merge(other);
                known
            }
            // The group is empty on this node, and its next alert will open it again.
            None if self.settling.has_log => return,
            None => other,
        };
        self.set_schedule(id, Some(merged));
    }

    pub(super) fn set_schedule(&mut self, id: &GroupId, schedule: Option<Schedule>) {
        let Some(group) = self.groups.get_mut(id) else { return };
        group.next_at().into_iter().for_each(|at| _ = self.flushes.remove(&(at, id.clone())));
        if group.schedule != schedule {
            group.sweep = Sweep::default();
        }
        group.schedule = schedule;
        group.next_at().into_iter().for_each(|at| _ = self.flushes.insert((at, id.clone())));
    }

    /// Rebuilds the index of flush times from the groups' schedules.
    pub(super) fn schedule_all(&mut self) {
        self.flushes = self.groups.iter().filter_map(|(id, group)| Some((group.next_at()?, id.clone()))).collect();
    }

    /// Flushes a group whose flush time has been reached.
    pub(super) fn flush(&mut self, id: &GroupId, ctx: &Context, commands: &mut Vec<Command>) {
        let as_of = ctx.as_of();
        self.track_muted(id, &WHOLE, as_of);
        self.forget_unnotified(id, &WHOLE, as_of);
        self.finish_flush(id, |it, key, number| it.decide(key, number, as_of) != Decision::Nothing, ctx, commands);
    }

    /// Advances the schedule of a group, and tells each of its leases whether a notification is due.
    pub(super) fn finish_flush(
        &mut self,
        id: &GroupId,
        is_due: impl Fn(&Self, &LogKey, FlushNumber) -> bool,
        ctx: &Context,
        commands: &mut Vec<Command>,
    ) {
        let Some(group) = self.groups.get(id) else { return };
        let (keys, timing, Some(mut schedule)) = (group.pipelines.clone(), group.route_options.timing, group.schedule)
        else {
            return;
        };

        let is_notified = |key: &LogKey| self.log.get(key).is_some_and(|entry| !entry.notified.is_empty());
        let is_empty = group.alerts.is_empty() && !keys.iter().any(is_notified);
        let due = schedule.due(timing, ctx.now);
        // An empty group loses its schedule. Its next alert opens it again.
        self.set_schedule(id, (!is_empty).then_some(schedule));
        let Some(number) = due else { return };

        for key in &keys {
            let is_due = is_due(self, key, number);
            self.handle(key, Event::Flush { number, is_due }, ctx, commands);
        }

        let is_idle = |key: &LogKey| self.pipelines.get(key).is_none_or(|pipeline| pipeline.lease.is_idle());
        if is_empty && keys.iter().all(is_idle) {
            self.groups.remove(id);
            keys.iter().for_each(|key| _ = self.pipelines.remove(key));
        }
    }

    /// Updates the group's `always_muted` and the `resolved_unmuted` of its pipelines at a flush, for the alerts in `span`.
    pub(super) fn track_muted(&mut self, id: &GroupId, span: &Span, as_of: AsOf) {
        let Some(group) = self.groups.get(id) else { return };
        let entries: Vec<_> = group.pipelines.iter().filter_map(|key| self.log.get(key)).collect();
        let is_unnotified = |labels: &&LabelSet| entries.iter().all(|entry| !entry.notified.contains_key(*labels));
        let mut always_muted = Vec::new();
        let mut resolved_unmuted = Vec::new();
        let unnotified = group.alerts.range(span.clone()).filter(is_unnotified);
        for alert in unnotified.filter_map(|labels| self.alerts.get(labels, as_of)) {
            match (alert.fires(as_of), self.mutes(&alert.labels, as_of)) {
                (true, true) => always_muted.push(alert.labels.clone()),
                (false, false) if group.always_muted.contains(&alert.labels) => resolved_unmuted.push(alert.clone()),
                _ => {}
            }
        }

        let group = self.groups.get_mut(id).expect("it was just there");
        group.always_muted.extract_if(span.clone(), |_| true).for_each(drop);
        group.always_muted.extend(always_muted);
        let is_first_piece = matches!(span.0, Bound::Unbounded);
        for key in &group.pipelines {
            let Some(pipeline) = self.pipelines.get_mut(key) else { continue };
            // A slow or failing notification outlasts its flush.
            let is_pending = !pipeline.lease.is_idle();
            let is_resolved = |labels: &LabelSet| self.alerts.get(labels, as_of).is_some_and(|it| !it.fires(as_of));
            if is_first_piece {
                pipeline.resolved_unmuted.retain(|alert| is_pending && is_resolved(&alert.labels));
            }
            pipeline.resolved_unmuted.extend(resolved_unmuted.iter().cloned());
        }
    }

    /// Returns the resolved alerts that were muted for as long as they fired, and are not muted any more. An attempt
    /// sends the current state, so this includes those that were resolved after the last flush.
    pub(super) fn resolved_unmuted(&self, pipeline: &Pipeline, as_of: AsOf) -> Vec<Arc<Alert>> {
        let group = &self.groups[&pipeline.group];
        let muted_at_flush = group.always_muted.iter().filter_map(|labels| self.alerts.get(labels, as_of));
        let resolved_since = muted_at_flush.filter(|alert| !alert.fires(as_of) && !self.mutes(&alert.labels, as_of));
        let fires_again = |alert: &Arc<Alert>| self.alerts.get(&alert.labels, as_of).is_some_and(|it| it.fires(as_of));
        pipeline.resolved_unmuted.iter().filter(|alert| !fires_again(alert)).chain(resolved_since).cloned().collect()
    }

    /// Removes the alerts in `span` that are resolved or no longer routed to the group, once no receiver believes them to
    /// be firing.
    pub(super) fn forget_unnotified(&mut self, id: &GroupId, span: &Span, as_of: AsOf) {
        let Some(group) = self.groups.get_mut(id) else { return };
        let log = &self.log;
        let alerts = &self.alerts;
        let routed = &self.routed;
        let unsaved = &mut self.unsaved;
        let entries: Vec<_> = group.pipelines.iter().filter_map(|key| log.get(key)).collect();
        // A draft may have read an alert while it fired. The receiver must then learn that it is resolved.
        let is_drafting = group.pipelines.iter().filter_map(|key| self.pipelines.get(key)).any(|it| it.is_drafting);
        let is_forgotten = |labels: &LabelSet| {
            let known = alerts.get(labels, as_of);
            let fires = known.is_some_and(|alert| alert.fires(as_of));
            if fires && routes_to(routed, labels, id) || entries.iter().any(|it| it.notified.contains_key(labels)) {
                return false;
            }
            if known.is_some() && !fires {
                unsaved.alert_resolved(labels);
            }
            !is_drafting
        };
        group.alerts.extract_if(span.clone(), is_forgotten).for_each(drop);
    }

    /// Decides what the integration for `key` must be sent at this moment.
    pub(super) fn decide(&self, key: &LogKey, number: FlushNumber, as_of: AsOf) -> Decision {
        let Some(mut inputs) = self.inputs(key, number, as_of) else { return Decision::Nothing };
        inputs.alerts = self.group_alerts(&self.pipelines[key].group, &WHOLE, as_of);
        inputs.decide()
    }

    /// Returns the inputs of a decision, as yet without alerts.
    pub(super) fn inputs(&self, key: &LogKey, number: FlushNumber, as_of: AsOf) -> Option<Inputs> {
        let pipeline = self.pipelines.get(key)?;
        let group = self.groups.get(&pipeline.group)?;
        let repeat_flushes = group.route_options.repeat_flushes;
        let rules_known_until = self.rules_known_until();
        Some(Inputs {
            alerts: Vec::new(),
            is_time_muted: !self.muted_by_intervals(group, as_of).is_empty(),
            integration: pipeline.integration_ref.integration,
            last: self.log.get(key).cloned(),
            flush: Flush { number, repeat_flushes, rules_known_until, up_since: self.settling.up_since, as_of },
        })
    }

    /// Returns the current state of the group's alerts in `span`.
    pub(super) fn group_alerts(&self, id: &GroupId, span: &Span, as_of: AsOf) -> Vec<GroupAlert> {
        let known = self.groups[id].alerts.range(span.clone()).filter_map(|labels| self.alerts.get(labels, as_of));
        let state = |alert: &Arc<Alert>| GroupAlert {
            alert: alert.clone(),
            is_muted: self.is_muted(id, &alert.labels, as_of),
            is_stale: self.is_stale(&alert.labels, as_of),
            is_superseded: self.is_superseded(alert, as_of),
        };
        known.map(state).collect()
    }

    /// Returns the names of the time intervals that mute a group.
    pub(super) fn muted_by_intervals<'a>(&self, group: &'a AggregationGroup, as_of: AsOf) -> Vec<&'a str> {
        let RouteOptions { mute, active, .. } = &group.route_options;
        interval::muted_by(&self.active_config.config.time_intervals, mute, active, as_of.now)
    }

    fn is_muted(&self, id: &GroupId, labels: &LabelSet, as_of: AsOf) -> bool {
        // An alert that is no longer routed to this group, because its route or the route's receiver changed, counts as
        // muted. This receiver is then only notified of its resolution.
        !routes_to(&self.routed, labels, id) || self.mutes(labels, as_of)
    }

    /// Returns whether an alert is silenced or inhibited.
    pub fn mutes(&self, labels: &LabelSet, as_of: AsOf) -> bool {
        self.silencer.mutes(labels, as_of.now) || self.inhibitor.inhibited_by(labels, as_of).is_some()
    }
}

/// Returns whether an alert is routed to the group `id`.
fn routes_to(routed: &Routed, labels: &LabelSet, id: &GroupId) -> bool {
    routed.get(labels).is_some_and(|ids| ids.contains(id))
}
