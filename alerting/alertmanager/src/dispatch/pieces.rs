//! Flushes a large group in pieces, between which the dispatcher handles other events.
//!
//! A flush only finds out whether a notification is due, and the attempt decides on its content. An alert that changes
//! after its piece has been visited is therefore like one that changes just after the flush.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::{ALERT_WORK, Command, Context, Dispatcher, GroupId, STEP_WORK};
use crate::alerts::AsOf;
use crate::deliver::FlushNumber;
use crate::deliver::decide::Decision;
use crate::deliver::notification_log::{Entry, LogKey};

/// Maximum number of alerts in a piece. A group or a log entry with more alerts is large.
pub(crate) const PIECE_ALERTS: usize = STEP_WORK / ALERT_WORK;

/// A range of a group's alerts, in the order of their labels.
pub(super) type Span = (Bound<LabelSet>, Bound<LabelSet>);
pub(super) const WHOLE: Span = (Bound::Unbounded, Bound::Unbounded);

/// The result of the pieces that a flush has visited so far.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    after: Option<LabelSet>,
    /// The pipelines for which some piece had a change.
    due: BTreeSet<LogKey>,
}

impl Sweep {
    pub(super) fn has_begun(&self) -> bool {
        self.after.is_some()
    }
}

impl Dispatcher {
    /// Visits the next piece for the flush that has been due since `at`, and completes the flush after the last piece.
    pub(super) fn flush_piece(&mut self, at: TimestampMs, id: &GroupId, ctx: &Context, commands: &mut Vec<Command>) {
        let as_of = ctx.as_of();
        let group = self.groups.get_mut(id).expect("the caller has seen the group");
        let Sweep { after, mut due } = std::mem::take(&mut group.sweep);
        let keys = group.pipelines.clone();
        let timing = group.route_options.timing;
        let number = group.schedule.and_then(|mut schedule| schedule.due(timing, ctx.now));

        let span = self.piece(id, after, ctx.now);
        self.track_muted(id, &span, as_of);
        self.forget_unnotified(id, &span, as_of);
        for key in keys {
            let is_due = due.contains(&key) || number.is_some_and(|number| self.has_change(&key, number, &span, as_of));
            due.extend(is_due.then_some(key));
        }

        if let Bound::Included(last) = span.1 {
            self.groups.get_mut(id).expect("it was just there").sweep = Sweep { after: Some(last), due };
        } else {
            self.flushes.remove(&(at, id.clone()));
            self.finish_flush(id, |_, key, _| due.contains(key), ctx, commands);
        }
    }

    /// Returns the piece that follows `after`, whose alerts it has compared with the silences. The last piece of a group
    /// has no upper bound, and all others include theirs.
    pub(super) fn piece(&self, id: &GroupId, after: Option<LabelSet>, now: TimestampMs) -> Span {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest: Span = (start.clone(), Bound::Unbounded);
        let before = self.silencer.comparisons();
        for (index, labels) in self.groups[id].alerts.range(rest.clone()).enumerate() {
            self.silencer.mutes(labels, now);
            if ALERT_WORK * (index + 1) + self.silencer.comparisons() - before >= STEP_WORK {
                return (start, Bound::Included(labels.clone()));
            }
        }
        rest
    }

    /// Returns whether the alerts in `span` may cause a notification or a change of the log.
    fn has_change(&self, key: &LogKey, number: FlushNumber, span: &Span, as_of: AsOf) -> bool {
        let Some(mut inputs) = self.inputs(key, number, as_of) else { return false };
        inputs.alerts = self.group_alerts(&self.pipelines[key].group, span, as_of);
        inputs.last = inputs.last.as_ref().map(|last| {
            let notified = last.notified.range(span.clone()).map(|(labels, it)| (labels.clone(), it.clone())).collect();
            Arc::new(Entry { notified, sent_flush: last.sent_flush, ..Entry::default() })
        });
        // Whether an incident stays open depends on the other pieces, so that is left to the attempt.
        inputs.integration.keeps_incidents = false;
        inputs.decide() != Decision::Nothing
    }
}
