//! Tests of the work that one tick does while large groups are due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{SingleNode, accepted, at_slot, context};
use crate::deliver::decide::Decision;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::pieces::PIECE_ALERTS;
use crate::dispatch::steps::{ALERT_WORK, STEP_WORK};
use crate::dispatch::{Command, Draft, Progress};
use crate::matcher::{Grammar, parse_matchers};
use crate::mute::silence::Silence;

const SILENCES: usize = 500;
/// A tick has two halves, each of which ends with the alert that uses up its work.
const TICK_COMPARISONS_MAX: usize = 2 * (STEP_WORK + SILENCES);

/// Returns a node with silences that match no alert. `#` in the matchers stands for the number of the silence.
fn with_silences(count: usize, matchers: &str) -> SingleNode {
    let mut node = SingleNode::new();
    for id in 0..count {
        node.dispatcher.silencer_mut().put(Silence {
            id: id.to_string(),
            matchers: parse_matchers(&matchers.replace('#', &id.to_string()), Grammar::Utf8).unwrap().value,
            starts_at: 0,
            ends_at: 1_000_000,
            updated_at: 0,
            created_by: String::new(),
            comment: String::new(),
            annotations: BTreeMap::new(),
        });
    }
    node
}

fn post(node: &mut SingleNode, name: &str, jobs: std::ops::Range<usize>) {
    jobs.for_each(|job| node.post(&format!("alertname={name} team=db job=host-{job}"), 1000));
}

/// Ticks at `second` until nothing is due. Returns the commands of each tick.
fn ticks(node: &mut SingleNode, second: i64) -> Vec<Vec<Command>> {
    let ctx = context(second);
    let mut ticks = Vec::new();
    while node.dispatcher.wake_after(&ctx) == Duration::ZERO {
        let before = node.dispatcher.silencer.comparisons();
        ticks.push(node.dispatcher.tick(&ctx));
        assert!(node.dispatcher.silencer.comparisons() - before <= TICK_COMPARISONS_MAX);
    }
    ticks
}

fn attempts(commands: &[Command], name: &str) -> usize {
    commands.iter().filter(|command| matches!(command, Command::Attempt(key) if key.0.contains(name))).count()
}

#[test]
fn silences_that_share_their_equality_matcher_are_not_compared_with_a_storm() {
    let mut node = with_silences(50, r#"alertname="Storm", job=~"old-#-.*""#);
    post(&mut node, "Storm", 0..500);
    assert_eq!(node.notified_until(200).len(), 1);
    let comparisons = node.dispatcher.silencer.comparisons();
    assert!(comparisons <= 500, "{comparisons}");
}

#[test]
fn a_small_group_does_not_wait_for_the_comparisons_of_a_large_one() {
    let mut node = with_silences(SILENCES, r#"team!="db", job!="old-#""#);
    post(&mut node, "Storm", 0..1000);
    node.now = 1;
    post(&mut node, "Unrelated", 0..10);

    let ticks = ticks(&mut node, 11);
    assert_eq!((attempts(&ticks[0], "Unrelated"), attempts(&ticks[0], "Storm")), (1, 0));
    assert_eq!(attempts(&ticks.concat(), "Storm"), 1);
    assert_eq!(node.dispatcher.silencer.comparisons(), 1010 * SILENCES);
}

#[test]
fn a_tick_flushes_few_of_many_due_groups_and_the_oldest_and_smallest_first() {
    let mut node = SingleNode::new();
    let size = STEP_WORK / ALERT_WORK / 2;
    for number in 0..8 {
        node.now = number;
        post(&mut node, &format!("Storm{number}"), 0..size);
    }
    post(&mut node, "Unrelated", 0..1);

    node.dispatcher.tick(&context(9));
    let ticks = ticks(&mut node, 17);
    assert_eq!((attempts(&ticks[0], "Storm0"), attempts(&ticks[0], "Unrelated")), (1, 1));
    assert_eq!(ticks.iter().map(|commands| attempts(commands, "Storm")).collect::<Vec<_>>(), [2; 4]);
}

#[test]
fn alerts_that_arrive_after_the_flush_are_compared_in_steps_before_the_attempt() {
    let mut node = with_silences(SILENCES, r#"team!="db", job!="old-#""#);
    post(&mut node, "Storm", 0..1);
    node.dispatcher.tick(&context(9));
    let [Command::Attempt(key)] = &ticks(&mut node, 10).concat()[..] else { panic!("one attempt is due") };
    node.now = 10;
    post(&mut node, "Storm", 1..400);

    let mut progress = Progress::default();
    let steps = (1..).find(|_| node.dispatcher.prepare(key, &mut progress, &context(10))).unwrap();
    assert!(steps >= 400 * SILENCES / STEP_WORK, "{steps}");
    let before = node.dispatcher.silencer.comparisons();
    assert_eq!(node.dispatcher.begin(key, &context(10)).1.unwrap().message.firing.len(), 400);
    assert_eq!(node.dispatcher.silencer.comparisons(), before);
}

#[test]
fn the_oldest_evaluation_is_known_without_visiting_the_rule_groups() {
    let configure = |node: &mut SingleNode, names: &[&str]| {
        let groups = names.iter().map(|name| (Arc::<str>::from(*name), Duration::from_secs(15))).collect();
        node.dispatcher.set_rule_groups(&groups, &context(0));
        node.dispatcher.rules_known_until()
    };
    let mut node = SingleNode::new();
    assert_eq!(configure(&mut node, &["a", "b"]), None);

    let known = [("a", 1), ("b", 2), ("a", 3), ("other", 0), ("b", 4)].map(|(name, slot)| {
        node.dispatcher.evaluated(&Arc::from(name), at_slot(slot), Arc::default(), &context(0));
        node.dispatcher.rules_known_until()
    });
    assert_eq!(known, [None, Some(1), Some(2), Some(2), Some(3)]);
    assert_eq!(configure(&mut node, &["b", "c"]), Some(i64::MIN));
    assert_eq!(configure(&mut node, &["b"]), Some(4));

    node.dispatcher.rule_groups.clear();
    assert_eq!(node.dispatcher.rules_known_until(), Some(4), "a decision reads no rule group");
}

/// The size of a group of three pieces.
const LARGE: usize = 2 * PIECE_ALERTS + 1;

/// Returns a node whose large group has been flushed at second 10, and the key of the attempt that is due.
fn with_large_flush(mut node: SingleNode) -> (SingleNode, LogKey) {
    post(&mut node, "Storm", 0..LARGE);
    node.dispatcher.tick(&context(9));
    let commands = ticks(&mut node, 10).concat();
    let [Command::Attempt(key)] = &commands[..] else { panic!("one attempt is due") };
    node.now = 10;
    (node, key.clone())
}

/// Reads the group at second 10, and checks the size of each piece.
fn gathered(node: &mut SingleNode, key: &LogKey) -> Draft {
    let mut draft = node.dispatcher.draft(key, &context(10)).unwrap();
    let mut is_complete = false;
    while !is_complete {
        let before = draft.alerts();
        is_complete = node.dispatcher.gather(key, &mut draft, &context(10));
        assert!(draft.alerts() - before <= PIECE_ALERTS);
    }
    draft
}

#[test]
fn a_large_group_is_flushed_one_piece_in_each_tick() {
    let mut node = SingleNode::new();
    post(&mut node, "Storm", 0..LARGE);
    node.now = 1;
    post(&mut node, "Unrelated", 0..1);

    let ticks = ticks(&mut node, 11);
    let attempts: Vec<_> = ticks.iter().map(|it| (attempts(it, "Unrelated"), attempts(it, "Storm"))).collect();
    assert_eq!(attempts, [(1, 0), (0, 0), (0, 1)]);
}

#[test]
fn a_drafted_notification_is_complete_and_only_a_change_in_some_piece_causes_the_next() {
    let (mut node, key) = with_large_flush(SingleNode::new());
    let mut draft = gathered(&mut node, &key);
    let decision = draft.decide();
    assert_eq!(decision, node.dispatcher.decide(&key, 1, context(10).as_of()));
    let (_, attempt) = node.dispatcher.begin_drafted(&key, &draft, decision, &context(10));
    assert_eq!(attempt.unwrap().message.firing.len(), LARGE);
    node.dispatcher.attempted(&key, accepted(), 0.5, &context(10));
    node.dispatcher.saved(&key, &context(10));

    assert_eq!(attempts(&ticks(&mut node, 70).concat(), "Storm"), 0);
    // These alerts are in the first, the second and the last piece.
    for (job, second) in [("a", 130), ("host-3a", 190), ("z", 250)] {
        node.now = second - 1;
        node.post(&format!("alertname=Storm team=db job={job}"), 1000);
        assert_eq!(node.notified_until(second + 5).len(), 1, "{job}");
    }
}

#[test]
fn a_draft_is_not_sent_if_another_node_has_notified_meanwhile() {
    let (mut node, key) = with_large_flush(SingleNode::new());
    let mut draft = gathered(&mut node, &key);
    let decision = draft.decide();
    let Decision::Send(notification) = &decision else { panic!("a notification is due") };
    node.dispatcher.log.put(&key, &notification.notified);

    assert!(node.dispatcher.begin_drafted(&key, &draft, decision, &context(10)).1.is_none());
}

#[test]
fn an_alert_that_ends_after_a_draft_has_read_it_stays_in_its_group() {
    let mut node = SingleNode::new();
    node.post("alertname=Storm team=db job=brief", 15);
    let (mut node, key) = with_large_flush(node);
    let mut draft = gathered(&mut node, &key);
    let decision = draft.decide();
    for second in 11..=70 {
        ticks(&mut node, second);
    }

    let (_, attempt) = node.dispatcher.begin_drafted(&key, &draft, decision, &context(70));
    assert_eq!(attempt.unwrap().message.firing.len(), LARGE + 1);
    assert_eq!(node.dispatcher.group_sizes()[0].1, LARGE + 1);
}
