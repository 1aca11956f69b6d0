//! The schedule that decides which alerts are due to be sent to one Alertmanager. It uses evaluation times and reads no
//! clock.

use std::collections::HashMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use super::labelled::LabeledAlerts;
use super::postable::PostableAlert;
use crate::notifier::{Alert, AlertBatch};

/// The number of missed resends after which a firing alert expires.
const MESSAGES_MISSED_MAX: i64 = 4;
/// The lower bound on the interval from which an alert's expiry is computed.
const INTERVAL_MIN_MS: i64 = 60_000;

/// Records which alerts an Alertmanager was sent, and when. Records older than the resend delay have no effect and are
/// dropped.
#[derive(Debug)]
pub(super) struct ResendSchedule {
    resend_delay_ms: i64,
    groups: HashMap<Arc<str>, Group>,
}

#[derive(Debug)]
struct Group {
    slot: TimestampMs,
    sent: HashMap<LabelSet, SentAlert>,
}

#[derive(Debug)]
struct SentAlert {
    at: TimestampMs,
    starts_at: TimestampMs,
    ends_at: Option<TimestampMs>,
}

impl SentAlert {
    fn is_news(&self, alert: &Alert) -> bool {
        (self.starts_at, self.ends_at) != (alert.starts_at, alert.ends_at)
    }
}

impl ResendSchedule {
    pub(super) fn new(resend_delay_ms: i64) -> Self {
        Self { resend_delay_ms, groups: HashMap::new() }
    }

    /// Returns the alerts of a batch that are due, and records them as sent. An alert is due if it has started or been
    /// resolved since it was last sent, or if the resend delay has passed. `alerts` are the batch's alerts with the
    /// labels for this Alertmanager.
    pub(super) fn due(&mut self, batch: &AlertBatch, alerts: &LabeledAlerts<'_>) -> Vec<PostableAlert> {
        let slot = batch.slot;
        let delay = self.resend_delay_ms;
        // Also drop groups whose slot is far in the future, which date from before the clock was set back.
        self.groups.retain(|_, group| (-delay.max(INTERVAL_MIN_MS)..=delay).contains(&(slot - group.slot)));

        let group = self.groups.entry(batch.group.clone()).or_insert_with(|| Group { slot, sent: HashMap::new() });
        if slot < group.slot {
            return Vec::new();
        }

        group.slot = slot;
        group.sent.retain(|labels, _| alerts.contains_key(labels));

        let ends_at = slot + MESSAGES_MISSED_MAX * batch.interval_ms.max(delay).max(INTERVAL_MIN_MS);
        let mut due = Vec::new();
        for (labels, alert) in alerts {
            let sent = group.sent.get(labels);
            if sent.is_none_or(|sent| sent.is_news(alert) || slot - sent.at > delay) {
                let Alert { starts_at, ends_at: over_at, .. } = **alert;
                group.sent.insert(labels.clone(), SentAlert { at: slot, starts_at, ends_at: over_at });
                due.push(PostableAlert::new(labels.clone(), alert, slot, ends_at));
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::super::labelled::for_all;
    use super::super::testing::{batch, firing, over};
    use super::*;

    const SECOND: i64 = 1000;

    fn due(resend_schedule: &mut ResendSchedule, batch: &AlertBatch) -> Vec<PostableAlert> {
        resend_schedule.due(batch, &for_all(batch, &LabelSet::empty(), |_| true))
    }

    /// Returns the seconds at which an alert is sent, if it is evaluated every `interval` seconds and fires before
    /// second `until`.
    fn sent_at(interval: i64, delay: i64, until: i64, end: i64) -> Vec<i64> {
        let mut resend_schedule = ResendSchedule::new(delay * SECOND);
        let slots = (0..end).step_by(interval as usize);
        let is_due = |second: &i64| {
            let alert = if *second < until { firing("A", &[]) } else { over("A", &[], until * SECOND) };
            !due(&mut resend_schedule, &batch(second * SECOND, [alert])).is_empty()
        };
        slots.filter(is_due).collect()
    }

    #[test]
    fn an_alert_is_sent_again_after_more_than_the_delay() {
        assert_eq!(sent_at(30, 30, 1000, 200), [0, 60, 120, 180]);
        assert_eq!(sent_at(20, 60, 1000, 200), [0, 80, 160]);
        assert_eq!(sent_at(60, 0, 1000, 200), [0, 60, 120, 180]);
    }

    #[test]
    fn an_end_is_sent_at_once_and_then_again() {
        assert_eq!(sent_at(10, 60, 30, 120), [0, 30, 100]);
    }

    #[test]
    fn an_alert_that_fires_again_is_sent_immediately() {
        let mut resend_schedule = ResendSchedule::new(60 * SECOND);
        let again = Alert { starts_at: 20 * SECOND, ..firing("A", &[]) };
        for (slot, alert) in [(0, firing("A", &[])), (10, over("A", &[], 10 * SECOND)), (20, again)] {
            assert_eq!(due(&mut resend_schedule, &batch(slot * SECOND, [alert])).len(), 1, "at {slot}");
        }
    }

    #[test]
    fn an_alert_ends_by_itself_after_three_missed_messages() {
        for (interval_ms, delay_ms, ends_at) in [(15, 60, 240), (300, 60, 1200), (15, 10, 240), (15, 120, 480)] {
            let mut resend_schedule = ResendSchedule::new(delay_ms * SECOND);
            let batch = AlertBatch { interval_ms: interval_ms * SECOND, ..batch(7 * SECOND, [firing("A", &[])]) };
            assert_eq!(due(&mut resend_schedule, &batch)[0].ends_at, (7 + ends_at) * SECOND);
        }
        let over = due(&mut ResendSchedule::new(0), &batch(9 * SECOND, [over("A", &[], 5 * SECOND)]));
        assert_eq!((over[0].ends_at, over[0].is_resolved), (5 * SECOND, true));
    }

    #[test]
    fn an_older_evaluation_says_nothing() {
        let mut resend_schedule = ResendSchedule::new(0);
        assert_eq!(due(&mut resend_schedule, &batch(20, [over("A", &[], 20)])).len(), 1);
        assert!(due(&mut resend_schedule, &batch(10, [firing("A", &[])])).is_empty());
        assert_eq!(
            due(&mut resend_schedule, &batch(20 - 3600 * SECOND, [firing("A", &[])])).len(),
            1,
            "the clock was ahead"
        );
    }

    #[test]
    fn groups_that_are_evaluated_no_more_are_forgotten() {
        let mut resend_schedule = ResendSchedule::new(60 * SECOND);
        let other = AlertBatch { group: "other".into(), ..batch(0, [firing("A", &[])]) };
        due(&mut resend_schedule, &other);
        due(&mut resend_schedule, &batch(61 * SECOND, []));
        assert_eq!(resend_schedule.groups.len(), 1);
    }
}
