//! Tests of the work that one tick does while large groups are due.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::{SingleNode, at_slot, context};
use crate::dispatch::steps::{ALERT_WORK, STEP_WORK};
use crate::dispatch::{Command, Progress};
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
