use serde_json::json;

use super::*;

const NOTICE_MS: i64 = 24 * 3_600_000;

/// A record and its members. Every change would delete `impact`.
struct Scene {
    record: Record,
    facts: Facts,
    impact: Impact,
}

impl Scene {
    /// Returns a cluster that started empty, with a member for each retention time, and that has old data now.
    fn of(times_ms: &[i64]) -> Self {
        let facts = Facts {
            members: BTreeSet::new(),
            rules: RulesDigest::of(""),
            omits_rule: false,
            is_suspended: false,
            now_ms: 1,
            settled_ms: 1,
            is_clock_disputed: false,
            notice_ms: NOTICE_MS,
        };
        let mut scene = Self { record: Record::new("old"), facts, impact: Impact::default() };
        (0..).zip(times_ms).for_each(|(node, time_ms)| scene.start(node, *time_ms));
        scene.impact.bytes = 1;
        scene
    }

    fn start(&mut self, node: u64, time_ms: i64) {
        self.facts.members.insert(NodeId(node));
        let limits = Limits { time_ms: Some(time_ms), ..Limits::default() };
        self.record.declare(NodeId(node), Declaration { limits, held_back: None });
        self.pass(0);
    }

    fn pass(&mut self, ms: i64) {
        self.facts.now_ms += ms;
        self.facts.settled_ms += ms;
        if let Some(question) = self.record.reconcile(&self.facts) {
            self.record.decide(question, self.impact.clone(), &self.facts);
        }
    }

    fn restore(&mut self) {
        let versions = [json!({"version": 1, "at_ms": 0, "content": self.record.encode()})];
        let documents = serde_json::from_value(json!({RETENTION_RECORD_DOCUMENT: {"versions": versions}})).unwrap();
        self.record = Record::read(&documents, "new").unwrap();
        self.facts.members.clear();
    }

    /// Returns the retention time that deletes data, and whether a change is announced.
    fn state(&self) -> (Option<i64>, bool) {
        let in_force = self.record.in_force.as_ref().filter(|_| !self.record.is_restored);
        (in_force.and_then(|policy| policy.limits.time_ms), self.record.announced.is_some())
    }
}

#[test]
fn the_longest_retention_applies_until_its_node_is_removed_and_the_notice_is_over() {
    let mut scene = Scene::of(&[10, 90, 10]);
    scene.start(3, 5);
    scene.pass(2 * NOTICE_MS);
    assert_eq!(scene.state(), (Some(90), false));
    scene.facts.members.remove(&NodeId(1));
    scene.pass(0);
    scene.pass(NOTICE_MS - 1);
    assert_eq!(scene.state(), (Some(90), true));
    scene.pass(1);
    assert_eq!(scene.state(), (Some(10), false));
}

#[test]
fn a_change_that_deletes_nothing_needs_no_notice() {
    let mut scene = Scene::of(&[90, 90]);
    scene.impact = Impact::default();
    (0..2).for_each(|node| scene.start(node, 10));
    assert_eq!(scene.state(), (Some(10), false));
}

#[test]
fn another_change_starts_the_notice_again_and_a_clock_jump_does_not_end_it() {
    let mut scene = Scene::of(&[90, 10]);
    scene.start(0, 50);
    scene.pass(NOTICE_MS - 1);
    scene.start(0, 10);
    scene.facts.now_ms += 30 * NOTICE_MS;
    scene.pass(NOTICE_MS - 1);
    assert_eq!(scene.state(), (Some(90), true));
    scene.start(0, 90);
    assert_eq!(scene.state(), (Some(90), false), "the change was taken back");
}

#[test]
fn a_notice_or_an_approval_from_a_clock_that_was_ahead_ends_when_it_is_set_back() {
    let ahead_ms = 30 * NOTICE_MS + APPROVAL_MS;
    let mut scene = Scene::of(&[90, 10]);
    scene.pass(ahead_ms);
    scene.start(0, 50);
    scene.pass(-ahead_ms);
    scene.pass(NOTICE_MS - 1);
    assert_eq!(scene.state(), (Some(90), true));
    scene.pass(1);
    assert_eq!(scene.state(), (Some(50), false));

    scene.start(0, 10);
    scene.record.confirm(scene.facts.now_ms + ahead_ms);
    scene.pass(0);
    assert_eq!(scene.record.approved_until_ms, 0);
}

#[test]
fn a_clock_that_is_behind_for_a_while_does_not_shorten_a_notice() {
    for is_announced_before in [false, true] {
        let mut scene = Scene::of(&[90, 10]);
        scene.start(0, if is_announced_before { 10 } else { 90 });
        scene.facts.is_clock_disputed = true;
        scene.pass(-2 * NOTICE_MS);
        scene.start(0, 10);
        scene.facts.is_clock_disputed = false;
        scene.pass(2 * NOTICE_MS);
        scene.pass(NOTICE_MS - 1);
        assert_eq!(scene.state(), (Some(90), true));
    }
}

#[test]
fn a_cancelled_change_waits_for_a_confirmation_even_after_a_restore() {
    let mut scene = Scene::of(&[90, 10]);
    scene.start(0, 10);
    scene.record.announced.as_mut().unwrap().is_cancelled = true;
    scene.pass(2 * NOTICE_MS);
    assert_eq!(scene.state(), (Some(90), true));
    scene.restore();
    scene.start(7, 10);
    scene.pass(2 * NOTICE_MS);
    assert_eq!(scene.state(), (None, true));
    scene.record.confirm(0);
    assert_eq!(scene.state(), (Some(10), false));
}

#[test]
fn the_first_decision_waits_until_all_members_have_declared_their_settings() {
    let mut scene = Scene::of(&[90, 90]);
    scene.record = Record::new("old");
    scene.start(2, 10);
    scene.pass(2 * NOTICE_MS);
    assert_eq!(scene.state(), (None, false));
    scene.impact = Impact::default();
    (0..2).for_each(|node| scene.start(node, 90));
    assert_eq!(scene.state(), (Some(90), false));
}

#[test]
fn a_notice_does_not_end_while_a_new_member_may_keep_more() {
    let mut scene = Scene::of(&[90]);
    scene.start(0, 10);
    scene.facts.members.insert(NodeId(1));
    scene.pass(2 * NOTICE_MS);
    assert_eq!(scene.state(), (Some(90), true));
    scene.start(1, 90);
    assert_eq!(scene.state(), (Some(90), false));
}

#[test]
fn a_single_node_announces_a_deletion() {
    let mut scene = Scene::of(&[90]);
    scene.start(0, 10);
    scene.pass(NOTICE_MS - 1);
    assert_eq!(scene.state(), (Some(90), true));
    scene.pass(1);
    assert_eq!(scene.state(), (Some(10), false));
}

#[test]
fn the_deletion_by_a_rule_that_is_left_out_waits_for_a_confirmation() {
    let mut scene = Scene::of(&[90]);
    (scene.facts.rules, scene.facts.omits_rule) = (RulesDigest::of("fewer rules"), true);
    scene.pass(0);
    scene.pass(2 * NOTICE_MS);
    assert_ne!(scene.record.in_force, scene.record.wanted(&scene.facts.rules));
    scene.record.confirm(scene.facts.now_ms);
    assert_eq!(scene.record.in_force, scene.record.wanted(&scene.facts.rules));
}

#[test]
fn a_restore_deletes_nothing_at_once() {
    for (time_ms, bytes, expected) in [(10, 0, (None, true)), (90, 1, (None, true)), (90, 0, (Some(90), false))] {
        let mut scene = Scene::of(&[90]);
        scene.restore();
        scene.impact.bytes = bytes;
        scene.start(7, time_ms);
        assert_eq!(scene.state(), expected, "{time_ms} {bytes}");
    }
}

#[test]
fn a_notice_starts_again_after_a_restore() {
    let mut scene = Scene::of(&[90, 10]);
    scene.start(0, 10);
    scene.restore();
    scene.pass(2 * NOTICE_MS);
    scene.start(7, 10);
    scene.pass(NOTICE_MS - 1);
    assert_eq!(scene.state(), (None, true));
    scene.pass(1);
    assert_eq!(scene.state(), (Some(10), false));
}

#[test]
fn a_large_excess_over_the_size_is_announced_while_it_lasts() {
    let mut scene = Scene::of(&[90]);
    let hold_back = |scene: &mut Scene, size_bytes: Option<u64>, then_ms| {
        let impact = size_bytes.map(|size_bytes| Impact { size_bytes, ..Impact::default() });
        scene.record.nodes.get_mut(&NodeId(0)).unwrap().held_back = impact;
        scene.pass(0);
        scene.pass(then_ms);
        let is_approved = scene.facts.now_ms < scene.record.approved_until_ms;
        (scene.record.impact(scene.facts.now_ms).map(|impact| impact.size_bytes), is_approved)
    };
    assert_eq!(hold_back(&mut scene, Some(5), NOTICE_MS - 1), (Some(5), false));
    assert_eq!(hold_back(&mut scene, None, 0), (None, false));
    assert_eq!(hold_back(&mut scene, Some(6), NOTICE_MS - 1), (Some(6), false));
    assert_eq!(hold_back(&mut scene, Some(7), 1), (None, true));
}

#[test]
fn a_record_of_format_1_is_read() {
    let text = include_str!("../../../testdata/retention-record-v1.json");
    let record = Record::decode(text).unwrap();
    assert_eq!(record.encode(), text.trim_end());
    let in_force = record.in_force.unwrap();
    assert_eq!(
        (&*in_force.limits.describe(), in_force.rules),
        ("1y (1h resolution: 2y)", [RulesDigest::of("")].into())
    );
    assert!(Record::decode(&text.replace(r#""format":1"#, r#""format":2"#)).is_err());
}

#[test]
fn a_new_cluster_needs_no_notice_for_its_first_policy_unless_the_settings_have_changed_meanwhile() {
    for (first_ms, expected) in [(10, (Some(10), false)), (90, (None, true))] {
        let mut scene = Scene::of(&[10, 10]);
        scene.record = Record::new("old");
        scene.record.mark_new();
        scene.start(0, first_ms);
        scene.start(0, 10);
        assert_eq!(scene.state(), (None, false), "a member may still ask for more");
        scene.start(1, 10);
        assert_eq!(scene.state(), expected);
    }
}
