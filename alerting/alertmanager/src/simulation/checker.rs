//! Whether receivers were sent what is true. Knows the true course of the alerts, and nothing of the nodes but their logs at the end.

mod logs;
mod view;

use std::collections::{BTreeMap, BTreeSet};

use super::cluster::Cluster;
use super::node::RECEIVERS;
use super::receiver::ReceivedNotification;
use super::rules::EVALUATION_MAX;
use super::{EVALUATION_INTERVAL, GROUP_INTERVAL, GROUP_WAIT, Ms, REPEAT_INTERVAL, SECOND};
use view::{View, holds_throughout, overlaps};

/// How far what is sent may be behind: evaluation, delays of messages and clocks, and the longest attempt.
const LAG: Ms = 2 * EVALUATION_INTERVAL + EVALUATION_MAX + 35 * SECOND;
/// How late a flush may be, and what it sends, where nothing is wrong.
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
            // It may have ended and begun again: then it is the end of the one that was sent.
            let is_that_one = |(start, end): &&(Ms, Ms)| {
                believed.get(alert).is_none_or(|notified| start - SECOND <= *notified && notified < end)
            };
            let firing = &view.cluster.firing[*alert];
            let goes_on = firing.iter().find(is_that_one).is_some_and(|(_, end)| *end > notification.at);
            // Each side of a split says what it knows, and the smaller one may not know that the alert has begun anew.
            let has_ended =
                |(start, end): &(Ms, Ms)| start - SECOND <= *started && started < end && *end <= notification.at;
            let is_of_earlier = notification.is_from_minority && firing.iter().any(has_ended);
            if goes_on && !is_of_earlier && holds_throughout(firing, notification.at - LAG, notification.at) {
                violations.push(format!("{alert} fires, but was told to be over: {notification:?}"));
            }
            if !view.may_know_of(*alert, notification.begun_at) && !view.is_in_doubt(*alert, 0..notification.at) {
                violations
                    .push(format!("{alert} was told to be over, but nobody had said that it fires: {notification:?}"));
            }
        }
        believed.extend(&notification.firing);
    }
    violations
}

fn notified_though_muted(view: &View<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for notification in &view.notifications {
        for alert in notification.firing.keys() {
            if holds_throughout(&view.cluster.silenced[*alert], notification.begun_at - SECOND, notification.begun_at) {
                violations.push(format!("{alert} is silenced, but was told: {notification:?}"));
            }
            // A node may not have received the source where something is wrong.
            let is_inhibited =
                holds_throughout(view.inhibited(*alert), notification.begun_at - DELAY, notification.begun_at);
            if is_inhibited && view.cluster.plan.is_healthy {
                violations.push(format!("{alert} is inhibited, but was told: {notification:?}"));
            }
        }
    }
    violations
}

/// A notification without news, unless it is a repeat or something happened after which nobody could know.
fn notified_twice(view: &View<'_>) -> Vec<String> {
    // What the receiver certainly has: each alert with its start, and when it was sent. It may believe that others fire.
    let (mut known, mut believed) = (BTreeMap::<usize, (Ms, Ms)>::new(), BTreeSet::new());
    // When it was last notified that each alert is over.
    let mut ended = BTreeMap::<usize, Ms>::new();
    let (mut causes, mut violations) = (view.cluster.causes.clone(), Vec::new());
    let (mut last_at, mut is_known) = (Ms::MIN / 2, true);
    for notification in &view.notifications {
        let was_muted = |alert: &usize, since: Ms| overlaps(&view.muted[alert], since, notification.at);
        let is_news = |(alert, start): (&usize, &Ms)| {
            known.get(alert).is_none_or(|(known, notified_at)| known < start || was_muted(alert, *notified_at))
        };
        // It may have got a firing without an answer, and is owed the end then.
        let may_believe = |alert: &usize| {
            believed.contains(alert)
                || view.is_unanswered(*alert, ended.get(alert).copied().unwrap_or(0)..notification.begun_at)
        };
        let has_news = notification.firing.iter().any(is_news) || notification.resolved.keys().any(may_believe);
        let is_repeat = notification.at - last_at > REPEAT_INTERVAL / 2;
        // An end that is owed in doubt is sent whenever the alert is over, however long after the cause that is.
        let is_in_doubt =
            |alert: &usize| view.is_in_doubt(*alert, ended.get(alert).copied().unwrap_or(0)..notification.at);
        let ends_in_doubt = !notification.resolved.is_empty() && notification.resolved.keys().all(is_in_doubt);
        if is_known && !has_news && !is_repeat && !ends_in_doubt {
            // Each cause excuses one, a split each that it lasts for.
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
        // Without an answer nobody knows whether the receiver has it, and it is sent again.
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

/// Once nothing is wrong any more, repeats come in their rhythm.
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
    // Two that come at once may just miss each other: the later one waits for the next flush.
    let first =
        starts.first().filter(|first| starts.get(1).is_none_or(|next| next - **first > EVALUATION_INTERVAL)).copied();
    let limit = |start: Ms| DELAY + if Some(start) == first { GROUP_WAIT } else { GROUP_INTERVAL };
    let mut violations = Vec::new();
    for alert in &view.alerts {
        for (start, end) in firing[*alert].iter().filter(|(start, end)| end - start > limit(*start)) {
            let until = start + limit(*start);
            // Of one that is posted again before its source has said that it was over, the first start counts.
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

/// Whoever was notified before a silence is notified again after it.
fn not_notified_after_silence(view: &View<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for alert in &view.alerts {
        // In a shorter one there may have been no flush.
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
