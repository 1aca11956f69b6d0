//! Scenarios with one group and one receiver, which give the alerts at each flush and the expected notification.

use std::collections::BTreeMap;

use super::*;

/// Runs one flush for each step, carrying the log entry over to the next step.
///
/// A step lists alerts: `a` is firing, `a@5` has been firing since time 5, `a-` is resolved, `a~` is firing and
/// silenced, and `a-~` is resolved and silenced. `quiet` means that a mute interval is active, and `alone` that the
/// node has no quorum. With `lost` the outcome of the attempt is unknown, and with `rejected` the receiver did not
/// accept it.
///
/// The expected result is the first word of the reason, the firing alerts and the resolved alerts. `.` means that
/// nothing happens, and `log` that only the log entry changes.
#[track_caller]
fn check(integration: Integration, story: &[(&str, &str)]) {
    let mut last: Option<Entry> = None;
    for (number, (truth, expected)) in (1..).zip(story) {
        let decision = step(integration, last.as_ref(), number, truth);
        assert_eq!(shown(&decision), *expected, "flush {number} of {story:?}");
        match decision {
            Decision::Nothing => {}
            Decision::Record(entry) => last = Some(entry),
            Decision::Send(it) if truth.contains("lost") => last = Some(it.begun),
            Decision::Send(it) if truth.contains("refused") => last = Some(it.withdrawn(last.as_ref())),
            Decision::Send(it) => last = Some(it.notified),
        }
    }
}

fn step(integration: Integration, last: Option<&Entry>, number: FlushNumber, truth: &str) -> Decision {
    let has = |word: &str| truth.split_whitespace().any(|it| it == word);
    let alerts = truth.split_whitespace().filter(|it| !["quiet", "alone", "lost", "refused"].contains(it));
    let alerts: Vec<_> = alerts.map(alert).collect();
    let as_of = AsOf { now: 100, has_quorum: !has("alone") };
    let group = Group { alerts: &alerts, is_time_muted: has("quiet") };
    decide(
        group,
        integration,
        last,
        Flush { number, repeat_flushes: 10, up_since: i64::MIN, rules_known_until: Some(i64::MAX), as_of },
    )
}

fn alert(text: &str) -> GroupAlert {
    let is_muted = text.ends_with('~');
    let text = text.trim_end_matches('~');
    let end = if text.ends_with('-') { End::Resolved(50) } else { End::Open };
    let text = text.trim_end_matches('-');
    let (name, starts_at) = text.split_once('@').map_or((text, 0), |(name, start)| (name, start.parse().unwrap()));
    let (annotations, generator_url) = Default::default();
    let labels = LabelSet::from_pairs([("alertname", name)]);
    GroupAlert {
        alert: Arc::new(Alert {
            labels,
            annotations,
            starts_at,
            end,
            generator_url,
            updated_at: 0,
            offsets: Default::default(),
            rule_labels: None,
        }),
        is_muted,
        is_stale: false,
        is_superseded: false,
    }
}

fn shown(decision: &Decision) -> String {
    let names = |alerts: &[Arc<Alert>], mark: &str| {
        alerts.iter().map(|it| format!(" {}{mark}", it.labels.get_or_empty("alertname"))).collect::<String>()
    };
    match decision {
        Decision::Nothing => ".".to_owned(),
        Decision::Record(_) => "log".to_owned(),
        Decision::Send(it) => {
            let reason = match it.reason {
                Reason::First => "first",
                Reason::NewAlerts => "new",
                Reason::SomeResolved => "some",
                Reason::AllResolved => "all",
                Reason::Repeat => "repeat",
            };
            format!("{reason}{}{}", names(&it.firing, ""), names(&it.resolved, "-"))
        }
    }
}

const WEBHOOK: Integration = Integration { send_resolved: true, keeps_incidents: false };
const MAIL: Integration = Integration { send_resolved: false, keeps_incidents: false };
const PAGER: Integration = Integration { send_resolved: true, keeps_incidents: true };

#[test]
fn alerts_are_sent_when_they_fire_and_when_they_end() {
    check(
        WEBHOOK,
        &[("a", "first a"), ("a", "."), ("a b", "new a b"), ("a- b", "some b a-"), ("b-", "all b-"), ("b-", ".")],
    );
}

#[test]
fn an_alert_that_fires_and_resolves_between_two_flushes_is_not_sent() {
    check(WEBHOOK, &[("a-", "."), ("b a-", "first b"), ("b c-", ".")]);
}

#[test]
fn one_that_ended_and_fires_again_is_sent_as_new() {
    check(WEBHOOK, &[("a", "first a"), ("a@7", "new a"), ("a@7", "."), ("a@7-", "all a-"), ("a@9", "first a")]);
}

#[test]
fn a_start_that_turns_out_to_be_earlier_is_no_news() {
    check(WEBHOOK, &[("a@7", "first a"), ("a@3", ".")]);
}

#[test]
fn a_posted_alert_to_which_another_node_gave_a_slightly_later_start_is_no_news() {
    let decide_on = |starts_at, last: Option<&Entry>| {
        let mut posted = alert("a");
        posted.alert = Arc::new(Alert { starts_at, end: End::ExpiresAt(60_000), ..Alert::clone(&posted.alert) });
        let as_of = AsOf { now: 5_000, has_quorum: true };
        let flush = Flush { number: 1, repeat_flushes: 10, up_since: i64::MIN, rules_known_until: None, as_of };
        decide(Group { alerts: &[posted], is_time_muted: false }, WEBHOOK, last, flush)
    };
    let Decision::Send(first) = decide_on(0, None) else { panic!("the alert is not sent") };

    assert_eq!(shown(&decide_on(1_000, Some(&first.notified))), ".");
    assert_eq!(shown(&decide_on(1_001, Some(&first.notified))), "new a");
}

#[test]
fn other_texts_alone_cause_no_notification_but_come_with_the_next() {
    let first = step(WEBHOOK, None, 1, "a");
    let Decision::Send(first) = first else { panic!("{first:?}") };
    let entry = first.notified;
    let mut changed = alert("a");
    Arc::make_mut(&mut changed.alert).annotations = (&BTreeMap::from([("value", "8")])).into();
    let flush = Flush {
        number: 2,
        repeat_flushes: 10,
        up_since: i64::MIN,
        rules_known_until: Some(i64::MAX),
        as_of: AsOf { now: 100, has_quorum: true },
    };
    let decide_on =
        |alerts: &[GroupAlert]| decide(Group { alerts, is_time_muted: false }, WEBHOOK, Some(&entry), flush);
    assert_eq!(decide_on(std::slice::from_ref(&changed)), Decision::Nothing);
    let Decision::Send(next) = decide_on(&[changed, alert("b")]) else { panic!("b is new") };
    assert_eq!(next.firing[0].annotations.get("value"), Some("8"));
}

#[test]
fn after_a_full_outage_the_expiry_of_an_alert_restarts() {
    let mut alert = alert("a");
    *Arc::make_mut(&mut alert.alert) = Alert { updated_at: 0, end: End::ExpiresAt(200), ..Alert::clone(&alert.alert) };
    let decide_on = |alerts: &[GroupAlert], last: Option<&Entry>, now| {
        let as_of = AsOf { now, has_quorum: true };
        let flush = Flush { number: 2, repeat_flushes: 10, rules_known_until: None, up_since: 1000, as_of };
        decide(Group { alerts, is_time_muted: false }, WEBHOOK, last, flush)
    };
    let Decision::Send(first) = decide_on(&[alert], None, 100) else { panic!("it is new") };
    assert_eq!(decide_on(&[], Some(&first.notified), 1199), Decision::Nothing);
    let Decision::Send(end) = decide_on(&[], Some(&first.notified), 1200) else { panic!("its source is silent") };
    assert_eq!(end.reason, Reason::AllResolved);
}

#[test]
fn who_knows_older_evaluations_alone_does_not_take_an_alert_for_over() {
    // The alert has been firing since 40, and was reported by the evaluation at 60.
    let mut alert = alert("a@40");
    Arc::make_mut(&mut alert.alert).updated_at = 60;
    let decide_on = |alerts: &[GroupAlert], last: Option<&Entry>, known_until| {
        let as_of = AsOf { now: 100, has_quorum: true };
        let flush =
            Flush { number: 2, repeat_flushes: 10, up_since: i64::MIN, rules_known_until: Some(known_until), as_of };
        decide(Group { alerts, is_time_muted: false }, WEBHOOK, last, flush)
    };
    let Decision::Send(first) = decide_on(&[alert], None, 60) else { panic!("it is new") };
    assert_eq!(decide_on(&[], Some(&first.notified), 59), Decision::Nothing);
    let Decision::Send(end) = decide_on(&[], Some(&first.notified), 60) else { panic!("its group has it no more") };
    assert_eq!((end.reason, end.resolved.len()), (Reason::AllResolved, 1));
}

#[test]
fn a_repeat_comes_after_its_number_of_flushes_since_the_last_notification() {
    let mut story = vec![("a", "first a")];
    story.extend([("a", "."); 9]);
    story.extend([("a", "repeat a"), ("a b", "new a b")]);
    story.extend([("a b", "."); 9]);
    story.push(("a b", "repeat a b"));
    check(WEBHOOK, &story);
}

#[test]
fn without_send_resolved_the_end_is_noted_or_the_next_firing_would_be_silent() {
    check(MAIL, &[("a", "first a"), ("a-", "log"), ("a-", "."), ("a", "first a"), ("a- b", "new b")]);
}

#[test]
fn silenced_alerts_are_not_sent_while_they_fire() {
    check(WEBHOOK, &[("a~", "."), ("a~ b", "first b"), ("a b", "new a b")]);
}

#[test]
fn the_end_of_a_notified_alert_is_sent_though_it_is_silenced() {
    check(WEBHOOK, &[("a", "first a"), ("a~", "log"), ("a~", "."), ("a-~", "all a-")]);
}

#[test]
fn an_alert_that_outlasts_its_silence_is_sent_at_the_next_flush() {
    check(WEBHOOK, &[("a", "first a"), ("a~", "log"), ("a", "new a"), ("a", ".")]);
}

#[test]
fn a_mute_interval_holds_everything_back_until_it_ends() {
    let story =
        [("a b", "first a b"), ("a b c quiet", "log"), ("a- b c quiet", "."), ("a- b c", "new b c a-"), ("b c", ".")];
    check(WEBHOOK, &story);
    check(WEBHOOK, &[("a quiet", "."), ("a quiet", "."), ("a", "first a")]);
    check(WEBHOOK, &[("a", "first a"), ("a- quiet", "."), ("a-", "all a-")]);
}

#[test]
fn an_incident_stays_open_for_an_alert_that_is_silenced() {
    let story = [("a b", "first a b"), ("a~ b", "log"), ("a~ b-", "."), ("a-~ b-", "all a- b-")];
    check(PAGER, &story);
    check(WEBHOOK, &[("a b", "first a b"), ("a~ b", "log"), ("a~ b-", "some b-"), ("a-~", "all a-")]);
}

#[test]
fn an_alert_that_nobody_has_is_resolved_with_a_quorum() {
    check(WEBHOOK, &[("a", "first a"), ("alone", "."), ("", "all a-")]);
    let Decision::Send(first) = step(WEBHOOK, None, 1, "a") else { panic!("a is new") };
    let Decision::Send(last) = step(WEBHOOK, Some(&first.notified), 2, "") else { panic!("a is over") };
    assert_eq!(last.resolved[0].end, End::Resolved(100));
}

#[test]
fn the_end_of_an_earlier_firing_is_not_that_of_the_notified_one() {
    check(WEBHOOK, &[("a@60", "first a"), ("a- alone", "."), ("a@60 alone", ".")]);
}

#[test]
fn a_receiver_whose_route_is_gone_is_notified_of_the_end() {
    // The alert still fires, but no longer in this group.
    check(WEBHOOK, &[("a b", "first a b"), ("", "all a- b-"), ("", ".")]);
}

#[test]
fn a_notification_with_an_unknown_outcome_is_resent_or_resolved() {
    check(WEBHOOK, &[("a lost", "first a"), ("a", "new a"), ("a", ".")]);
    check(WEBHOOK, &[("a lost", "first a"), ("a-", "all a-"), ("a-", ".")]);
    check(WEBHOOK, &[("a", "first a"), ("a- b lost", "new b a-"), ("a- b-", "all a- b-")]);
    check(MAIL, &[("a lost", "first a"), ("a-", "log"), ("a", "first a")]);
}

#[test]
fn a_rejected_notification_counts_as_not_delivered() {
    check(WEBHOOK, &[("a refused", "first a"), ("a", "first a")]);
    check(WEBHOOK, &[("a refused", "first a"), ("a-", ".")]);
    check(WEBHOOK, &[("a", "first a"), ("a- refused", "all a-"), ("a-", "all a-"), ("a-", ".")]);
}
