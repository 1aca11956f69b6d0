//! Divides the due flushes into short steps, between which the dispatcher handles other events.
//!
//! The comparison of a group's alerts with the silences grows with both, so it is done beforehand, in as many steps as it
//! takes. The flush of a small group then reads the remembered results, and is not interrupted. That of a large group
//! visits one of its [`super::pieces`] in each step.

use std::ops::Bound;

use pharos_model::TimestampMs;

use super::group::{AggregationGroup, Progress};
use super::{Command, Context, Dispatcher, GroupId};
use crate::deliver::notification_log::LogKey;

/// The work after which a step ends, which takes a few milliseconds. The unit is one comparison with a silence.
pub(crate) const STEP_WORK: usize = 40_000;
/// The work of visiting one alert.
pub(crate) const ALERT_WORK: usize = 20;
/// The work of a flush, without its alerts.
const FLUSH_WORK: usize = 200;
/// A long pass over a group is repeated for the alerts and silences that arrived meanwhile. They may never stop arriving.
const PASSES_MAX: usize = 3;

impl Dispatcher {
    /// Works on the flushes that have been due longest, so that none starves. If some remain, it then works on the smallest
    /// groups, so that these do not wait for large ones.
    pub(super) fn flush_due(&mut self, ctx: &Context, commands: &mut Vec<Command>) {
        let mut work_left = STEP_WORK;
        while let Some((at, id)) = self.oldest_due(ctx.now).filter(|_| work_left > 0).cloned() {
            self.work_on(at, &id, &mut work_left, ctx, commands);
        }

        let mut work_left = STEP_WORK;
        for (at, id) in self.smallest_due(ctx.now) {
            if work_left > 0 {
                self.work_on(at, &id, &mut work_left, ctx, commands);
            }
        }
    }

    /// Does one step of the comparisons that [`Self::begin`] needs, and returns whether they are complete.
    pub(crate) fn prepare(&self, key: &LogKey, progress: &mut Progress, ctx: &Context) -> bool {
        let group = self.pipelines.get(key).and_then(|pipeline| self.groups.get(&pipeline.group));
        group.is_none_or(|group| self.compare(group, progress, &mut { STEP_WORK }, ctx.now))
    }

    fn oldest_due(&self, now: TimestampMs) -> Option<&(TimestampMs, GroupId)> {
        self.flushes.first().filter(|(at, _)| *at <= now)
    }

    /// Returns the due flushes of the groups that are smaller than the one that has been due longest, smallest first.
    fn smallest_due(&self, now: TimestampMs) -> Vec<(TimestampMs, GroupId)> {
        let Some(oldest) = self.oldest_due(now).and_then(|(_, id)| self.groups.get(id)) else { return Vec::new() };
        let smaller = self.groups.iter().filter(|(_, group)| group.alerts.len() < oldest.alerts.len());
        let due =
            smaller.filter_map(|(id, group)| Some((group.alerts.len(), group.next_at().filter(|at| *at <= now)?, id)));
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(alerts, at, _)| (*alerts, *at));
        due.into_iter().take(STEP_WORK / FLUSH_WORK).map(|(_, at, id)| (at, id.clone())).collect()
    }

    /// Flushes a group, unless its comparisons or a piece of it use up the work that is left.
    fn work_on(
        &mut self,
        at: TimestampMs,
        id: &GroupId,
        work_left: &mut usize,
        ctx: &Context,
        commands: &mut Vec<Command>,
    ) {
        if self.groups.get(id).is_some_and(AggregationGroup::needs_pieces) {
            *work_left = 0;
            self.flush_piece(at, id, ctx, commands);
            return;
        }

        if let Some(mut progress) = self.groups.get_mut(id).map(|group| std::mem::take(&mut group.progress)) {
            let group = &self.groups[id];
            if !self.compare(group, &mut progress, work_left, ctx.now) {
                self.groups.get_mut(id).expect("it was just there").progress = progress;
                return;
            }
            *work_left = work_left.saturating_sub(FLUSH_WORK + ALERT_WORK * group.alerts.len());
        }
        self.flushes.remove(&(at, id.clone()));
        self.flush(id, ctx, commands);
    }

    /// Compares the group's alerts with the silences. Returns false if no work is left before that is complete.
    fn compare(
        &self,
        group: &AggregationGroup,
        progress: &mut Progress,
        work_left: &mut usize,
        now: TimestampMs,
    ) -> bool {
        while progress.passes < PASSES_MAX && self.silencer.has_active(now) {
            let after = progress.after.take().map_or(Bound::Unbounded, Bound::Excluded);
            for labels in group.alerts.range((after, Bound::Unbounded)) {
                let before = self.silencer.comparisons();
                self.silencer.mutes(labels, now);
                let comparisons = self.silencer.comparisons() - before;
                progress.comparisons += comparisons;
                *work_left = work_left.saturating_sub(ALERT_WORK + comparisons);
                if *work_left == 0 {
                    progress.after = Some(labels.clone());
                    return false;
                }
            }

            progress.passes += 1;
            if std::mem::take(&mut progress.comparisons) < STEP_WORK {
                break;
            }
        }
        true
    }
}
