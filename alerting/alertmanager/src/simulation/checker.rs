//! The checker, which verifies that receivers were sent the right notifications. It knows the true history of the
//! alerts, and inspects the nodes only to compare their final state.

mod logs;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::Cluster;
use super::node::RECEIVERS;
use super::receiver::ReceivedNotification;
use super::rules::EVALUATION_MAX;
use super::{EVALUATION_INTERVAL, GROUP_INTERVAL, GROUP_WAIT, Ms, REPEAT_INTERVAL, SECOND};
use view::{View, holds_throughout, overlaps};

/// How far a notification may lag behind the true state, allowing for evaluation, message delays, clock skew and the
/// longest attempt.
const LAG: Ms = 2 * EVALUATION_INTERVAL + EVALUATION_MAX + 35 * SECOND;
/// How late a flush and its notification may be when there are no faults.
const DELAY: Ms = EVALUATION_INTERVAL + 15 * SECOND;

pub(super) fn violations(cluster: &Cluster) -> Vec<String> {
    let mut violations = Vec::new();
    for receiver in 0..RECEIVERS.len() {
        for group in 0..cluster.plan.groups {
            let view = View::new(cluster, receiver, group);
            violations.extend(wrongly_ended(&view));
            violations.extend(notified_though_muted(&view));
            violations.extend(notified_twice(&view));
            violations.extend(believed_at_the_end(&view));
            violations.extend(not_repeated(&view));
            if cluster.plan.is_healthy && receiver == 0 {
                violations.extend(notified_late(&view));
                violations.extend(not_notified_after_silence(&view));
            }
        }
    }
    violations.extend(logs::differences(cluster));
    violations
}

fn wrongly_ended(view: &View<'_>) -> Vec<String> {
    let mut believed: BTreeMap<usize, Ms> = BTreeMap::new();
    let mut violations = Vec::new();
    for notification in &view.notifications {
        for (alert, started) in &notification.resolved {
            // The alert may have been resolved and restarted. The resolution then refers to the firing period that was
            // sent.
            let is_that_one = |(start, end): &&(Ms, Ms)| {
                believed.get(alert).is_none_or(|notified| start - SECOND <= *notified && notified < end)
            };
            let firing = &view.cluster.firing[*alert];
            let goes_on = firing.iter().find(is_that_one).is_some_and(|(_, end)| *end > notification.at);
            // Each side of a network partition sends what it knows, and the minority may not know that the alert has
            // restarted.
            let has_ended =
                |(start, end): &(Ms, Ms)| start - SECOND <= *started && started < end && *end <= notification.at;
            let is_of_earlier = notification.is_from_minority && firing.iter().any(has_ended);
            if goes_on && !is_of_earlier && holds_throughout(firing, notification.at - LAG, notification.at) {
                violations.push(format!("{alert} fires, but was told to be over: {notification:?}"));
            }
            if !view.may_believe(*alert, notification) && !may_list_unsent(view, *alert, notification) {
                violations
                    .push(format!("{alert} was told to be over, but nobody had said that it fires: {notification:?}"));
            }
        }
        believed.extend(&notification.firing);
    }
    violations
}

/// Returns whether a notification may list an alert as resolved although the receiver was never told that it fires. As
/// in the Alertmanager, that is so only for the first flush after an alert has ended while it was silenced or inhibited,
/// only if it is no longer muted, and only if another alert is the reason for the notification.
fn may_list_unsent(view: &View<'_>, alert: usize, notification: &ReceivedNotification) -> bool {
    let at = notification.begun_at;
    // An attempt begins up to a group interval after its flush, because of retries.
    let flushed_since = at - if view.cluster.plan.is_healthy { DELAY } else { GROUP_INTERVAL + DELAY };
    let previous_flush_since = view.known_since(flushed_since - GROUP_INTERVAL - DELAY, at);
    let muted = view.silenced_or_inhibited(alert);
    let ended_muted = |(start, end): &(Ms, Ms)| {
        // A node that has not learned of the end may see the alert muted later than that.
        let seen_until = if view.cluster.plan.is_healthy { end.saturating_add(DELAY) } else { at };
        (previous_flush_since..=at).contains(end) && overlaps(&muted, previous_flush_since.max(*start), seen_until)
    };
    // With faults, a node may not have received the inhibiting alert.
    let is_still_muted = holds_throughout(&view.cluster.silenced[alert], flushed_since, at)
        || view.cluster.plan.is_healthy && holds_throughout(view.inhibited(alert), flushed_since - DELAY, at);
    let has_other_reason =
        !notification.firing.is_empty() || notification.resolved.keys().any(|it| view.may_believe(*it, notification));
    view.cluster.firing[alert].iter().any(ended_muted) && !is_still_muted && has_other_reason
}

fn notified_though_muted(view: &View<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for notification in &view.notifications {
        for alert in notification.firing.keys() {
            if holds_throughout(&view.cluster.silenced[*alert], notification.begun_at - SECOND, notification.begun_at) {
                violations.push(format!("{alert} is silenced, but was told: {notification:?}"));
            }
            // With faults, a node may not have received the inhibiting alert.
            let is_inhibited =
                holds_throughout(view.inhibited(*alert), notification.begun_at - DELAY, notification.begun_at);
            if is_inhibited && view.cluster.plan.is_healthy {
                violations.push(format!("{alert} is inhibited, but was told: {notification:?}"));
            }
        }
    }
    violations
}

/// Finds duplicates: notifications with nothing new that are neither repeats nor excused by a fault that made an
/// outcome unknown.
fn notified_twice(view: &View<'_>) -> Vec<String> {
    // `known` holds the alerts that the receiver certainly has, each with its start and the time it was sent.
    // `believed` also holds those that it may believe to be firing.
    let mut known = BTreeMap::<usize, (Ms, Ms)>::new();
    let mut believed = BTreeSet::new();
    // When the receiver was last notified of each alert's resolution.
    let mut ended = BTreeMap::<usize, Ms>::new();
    let mut causes = view.cluster.causes.clone();
    let mut violations = Vec::new();
    let mut last_at = Ms::MIN / 2;
    let mut is_known = true;
    for notification in &view.notifications {
        let was_muted = |alert: &usize, since: Ms| overlaps(&view.muted[alert], since, notification.at);
        let is_news = |(alert, start): (&usize, &Ms)| {
            known.get(alert).is_none_or(|(known, notified_at)| known < start || was_muted(alert, *notified_at))
        };
        // If an attempt got no response, the receiver may have the firing alert and must be sent its resolution.
        let may_believe = |alert: &usize| {
            believed.contains(alert)
                || view.has_unknown_outcome(*alert, ended.get(alert).copied().unwrap_or(0)..notification.begun_at)
        };
        let has_news = notification.firing.iter().any(is_news) || notification.resolved.keys().any(may_believe);
        let is_repeat = notification.at - last_at > REPEAT_INTERVAL / 2;
        // A resolution that is due because of an unknown outcome is sent when the alert is resolved, however long after
        // the fault that is.
        let is_in_doubt =
            |alert: &usize| view.is_in_doubt(*alert, ended.get(alert).copied().unwrap_or(0)..notification.at);
        let ends_in_doubt = !notification.resolved.is_empty() && notification.resolved.keys().all(is_in_doubt);
        if is_known && !has_news && !is_repeat && !ends_in_doubt {
            // A momentary fault excuses one duplicate. A lasting one, such as a network partition, excuses all
            // duplicates while it lasts.
            let excuse = causes.iter().position(|(from, until)| {
                *from <= notification.at && notification.at <= until.saturating_add(4 * GROUP_INTERVAL)
            });
            match excuse {
                Some(it) if causes[it].0 == causes[it].1 => _ = causes.remove(it),
                Some(_) => {}
                None => violations.push(format!("told twice: {notification:?}")),
            }
        }
        believed.extend(notification.firing.keys());
        // Without a response it is unknown whether the receiver got the notification, so it is sent again.
        (last_at, is_known) = (notification.at, view.cluster.send_attempts[notification.attempt].is_acknowledged);
        if is_known {
            known.extend(notification.firing.iter().map(|(alert, start)| (*alert, (*start, notification.begun_at))));
            known.retain(|alert, _| !notification.resolved.contains_key(alert));
            ended.extend(notification.resolved.keys().map(|alert| (*alert, notification.begun_at)));
            believed.retain(|alert| !notification.resolved.contains_key(alert));
        }
    }
    violations
}

fn believed_at_the_end(view: &View<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for alert in &view.alerts {
        let says = |notification: &&&ReceivedNotification| {
            notification.firing.contains_key(alert) || notification.resolved.contains_key(alert)
        };
        let last = view.notifications.iter().rev().find(says);
        let believed = last.is_some_and(|notification| notification.firing.contains_key(alert));
        let is_forgotten = last.is_some_and(|it| view.cluster.send_attempts[it.attempt].is_forgotten);
        let end = view.cluster.plan.until;
        let fires = holds_throughout(&view.cluster.firing[*alert], end, end);
        if believed && !fires && !is_forgotten {
            violations.push(format!("the end of {alert} was never told to receiver {}", view.receiver));
        }
        if fires && !believed && !overlaps(&view.muted[alert], end - SECOND, end) {
            violations.push(format!("{alert} fires, and receiver {} does not know", view.receiver));
        }
    }
    violations
}

/// Checks that repeats are sent on schedule once all faults have ended.
fn not_repeated(view: &View<'_>) -> Vec<String> {
    let until = view.cluster.plan.until;
    let from = until - REPEAT_INTERVAL - GROUP_INTERVAL - DELAY;
    let is_missing = |alert: &usize| {
        let is_notified = view
            .notifications
            .iter()
            .any(|notification| notification.at > from && notification.firing.contains_key(alert));
        let has_to_be = holds_throughout(&view.cluster.firing[*alert], from - GROUP_INTERVAL, until);
        has_to_be && !is_notified && !overlaps(&view.muted[alert], from - GROUP_INTERVAL, until)
    };
    let missing = view.alerts.iter().filter(|alert| is_missing(alert));
    missing.map(|alert| format!("{alert} was not told again at the end")).collect()
}

fn notified_late(view: &View<'_>) -> Vec<String> {
    let firing = &view.cluster.firing;
    let mut starts: Vec<_> = view.alerts.iter().flat_map(|alert| &firing[*alert]).map(|(start, _)| *start).collect();
    starts.sort_unstable();
    // If two alerts start almost together, the later one may just miss the first flush and wait for the next.
    let first =
        starts.first().filter(|first| starts.get(1).is_none_or(|next| next - **first > EVALUATION_INTERVAL)).copied();
    let limit = |start: Ms| DELAY + if Some(start) == first { GROUP_WAIT } else { GROUP_INTERVAL };
    let mut violations = Vec::new();
    for alert in &view.alerts {
        for (start, end) in firing[*alert].iter().filter(|(start, end)| end - start > limit(*start)) {
            let until = start + limit(*start);
            // A posted alert that restarts before its source has reported it as resolved keeps its first start time.
            let is_posted = view.cluster.plan.rule_group_of(*alert).is_none();
            let names_start = view.cluster.plan.names_start(*alert);
            let is_this = |notified: &Ms| notified == start || is_posted && (notified < start || !names_start);
            let is_notified = |notification: &&ReceivedNotification| {
                notification.firing.get(alert).is_some_and(is_this) && notification.at <= until
            };
            if !overlaps(&view.muted[alert], *start, until) && !view.notifications.iter().any(is_notified) {
                violations.push(format!("{alert} fired from {start} to {end} and was not told in time"));
            }
        }
    }
    violations
}

/// Checks that an alert which is still firing is sent again after its silence ends.
fn not_notified_after_silence(view: &View<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for alert in &view.alerts {
        // A shorter silence may contain no flush.
        let silences = view.cluster.silenced[*alert].iter().filter(|(from, to)| to - from > GROUP_INTERVAL + DELAY);
        for (_, ended) in silences.filter(|(_, ended)| *ended < view.cluster.plan.until) {
            let until = ended + GROUP_INTERVAL + DELAY;
            let fires = holds_throughout(&view.cluster.firing[*alert], ended - DELAY, until);
            let is_notified = |notification: &&ReceivedNotification| {
                *ended < notification.at && notification.at <= until && notification.firing.contains_key(alert)
            };
            let is_muted_again = overlaps(&view.muted[alert], ended + 1, until);
            if fires && !is_muted_again && !view.notifications.iter().any(is_notified) {
                violations.push(format!("{alert} was silenced until {ended} and not told after that"));
            }
        }
    }
    violations
}
