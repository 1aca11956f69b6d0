//! Tests of the API views with a few alerts. Times are in seconds.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use pharos_model::matcher::{MatchOp, Matcher, all_match};
use pharos_model::{LabelSet, TimestampMs};
use serde_json::{Value, json};

use super::*;
use crate::alerts::store::Store;
use crate::alerts::{Alert, AsOf, End};
use crate::config::Config;
use crate::dispatch::ActiveConfig;
use crate::matcher::{Grammar, matcher};
use crate::mute::inhibit::Inhibitor;
use crate::mute::silence::{Silence, Silencer, Silences};
use crate::template::fingerprint;

const CONFIG: &str = "
route:
  receiver: all
  group_by: [alertname]
  labels: {owner: ops, about: '{{ .GroupLabels.alertname }}', wrong: '{{ template `none` }}'}
  routes:
  - {matchers: [job=db], receiver: db, continue: true}
  - {matchers: [job=db], receiver: night, group_by: [job], active_time_intervals: [never]}
receivers:
- name: all
- name: db
  labels: {team: data}
- name: night
inhibit_rules:
- {source_matchers: [severity=page], target_matchers: [severity=warn], equal: [job]}
time_intervals:
- name: never
  time_intervals: [{years: ['1980']}]
";
const NOW: i64 = 1000;

fn labels(text: &str) -> LabelSet {
    LabelSet::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')))
}

fn alert(text: &str, end: End) -> Alert {
    let annotations = (&BTreeMap::from([("summary", "s")])).into();
    let generator_url = "http://p/graph".into();
    Alert {
        labels: labels(text),
        annotations,
        starts_at: 900_000,
        end,
        generator_url,
        updated_at: 950_000,
        offsets: Default::default(),
        rule_labels: None,
    }
}

fn silenced(id: &str, matchers: Vec<Matcher>, start: i64, end: i64) -> Silence {
    Silence {
        id: id.to_owned(),
        matchers,
        starts_at: start * 1000,
        ends_at: end * 1000,
        updated_at: 0,
        created_by: "ann".to_owned(),
        comment: "c".to_owned(),
        annotations: Default::default(),
    }
}

/// Builds a snapshot with a database page that inhibits a database warning, a silenced web alert, and a resolved alert.
fn snapshot(matchers: &[Matcher]) -> Snapshot {
    let active_config = ActiveConfig::new(Config::parse(CONFIG, Path::new(""), Grammar::Either).unwrap(), 1);
    let as_of = AsOf { now: NOW * 1000, has_quorum: true };
    let mut alerts = Store::default();
    let mut silences = Silencer::default();
    let mut inhibitor = Inhibitor::new(active_config.config.inhibit_rules.clone());
    for (text, end) in [
        ("alertname=Down job=db severity=page", End::ExpiresAt(1_200_000)),
        ("alertname=Slow job=db severity=warn", End::Open),
        ("alertname=Slow job=web", End::TimesOutAt(1_300_000)),
        ("alertname=Slow job=old", End::Resolved(990_000)),
    ] {
        inhibitor.put(&alerts.post(alert(text, end), as_of).unwrap().alert);
    }
    silences.put(silenced("s2", vec![Matcher::equal("job", "web")], 0, 2000));
    silences.put(silenced("s1", vec![matcher(MatchOp::Regex, "job", "w.*").unwrap()], 0, 2000));
    silences.put(silenced("s0", vec![Matcher::equal("job", "web")], 1500, 2000));
    let sources =
        Sources { active_config: &active_config, templates: &Arc::default(), external_url: &"http://x".into(), as_of };
    let visible = alerts.iter(as_of).filter(|alert| alert.fires(as_of) && all_match(matchers, &alert.labels));
    Snapshot::new(sources, visible.map(|alert| Firing::new(alert.clone(), &silences, &inhibitor, as_of)).collect())
}

fn json(gettable: impl serde::Serialize) -> Value {
    serde_json::to_value(gettable).unwrap()
}

/// Returns the sorted names and jobs of the matching alerts.
fn names(filter: &AlertFilter) -> String {
    let alerts = json(snapshot(&filter.matchers).alerts(filter));
    let name = |it: &Value| format!("{}/{}", it["labels"]["alertname"], it["labels"]["job"]).replace('"', "");
    let mut names: Vec<String> = alerts.as_array().unwrap().iter().map(name).collect();
    names.sort();
    names.join(" ")
}

#[test]
fn an_alert_lists_its_receivers_silences_and_inhibitors() {
    let alerts = json(snapshot(&[]).alerts(&AlertFilter::default()));
    let of = |text: &str| {
        let fingerprint = fingerprint(&labels(text));
        alerts.as_array().unwrap().iter().find(|alert| alert["fingerprint"] == fingerprint.as_str()).unwrap()
    };
    let page = fingerprint(&labels("alertname=Down job=db severity=page"));
    assert_eq!(
        of("alertname=Down job=db severity=page"),
        &json!({
            "annotations": {"summary": "s"}, "startsAt": "1970-01-01T00:15:00.000Z", "endsAt": "1970-01-01T00:20:00.000Z",
            "updatedAt": "1970-01-01T00:15:50.000Z", "fingerprint": page, "generatorURL": "http://p/graph",
            "labels": {"alertname": "Down", "job": "db", "severity": "page"}, "receivers": [{"name": "db"}, {"name": "night"}],
            "status": {"state": "active", "inhibitedBy": [], "mutedBy": [], "silencedBy": []}
        })
    );
    let warning = of("alertname=Slow job=db severity=warn");
    assert_eq!(
        warning["status"],
        json!({"state": "suppressed", "inhibitedBy": [page], "mutedBy": [], "silencedBy": []})
    );
    assert_eq!(warning["endsAt"], "1970-01-01T00:21:40.000Z", "without an end it goes on for the resolve timeout");
    assert_eq!(of("alertname=Slow job=web")["status"]["silencedBy"], json!(["s1", "s2"]));
    let fingerprints: Vec<&str> =
        alerts.as_array().unwrap().iter().filter_map(|it| it["fingerprint"].as_str()).collect();
    assert!(fingerprints.is_sorted() && fingerprints.len() == 3, "{fingerprints:?}");
}

#[test]
fn alerts_are_chosen_by_labels_state_and_receiver() {
    let all = AlertFilter::default;
    assert_eq!(names(&all()), "Down/db Slow/db Slow/web");
    assert_eq!(
        names(&AlertFilter { matchers: vec![Matcher::equal("alertname", "Slow")], ..all() }),
        "Slow/db Slow/web"
    );
    assert_eq!(names(&AlertFilter { active: false, ..all() }), "Slow/db Slow/web");
    assert_eq!(names(&AlertFilter { silenced: false, ..all() }), "Down/db Slow/db");
    assert_eq!(names(&AlertFilter { silenced: false, inhibited: false, ..all() }), "Down/db");
    let receiver = |pattern: &str| Some(matcher(MatchOp::Regex, "receiver", pattern).unwrap());
    assert_eq!(names(&AlertFilter { receiver: receiver("n.*|x"), ..all() }), "Down/db Slow/db");
    assert_eq!(names(&AlertFilter { receiver: receiver("nigh"), ..all() }), "", "the whole name");
    let labelled = |name: &str, value: &str| vec![Matcher::equal(name, value)];
    assert_eq!(names(&AlertFilter { receiver_matchers: labelled("team", "data"), ..all() }), "Down/db Slow/db");
    assert_eq!(names(&AlertFilter { receiver_matchers: labelled("name", "all"), ..all() }), "Slow/web");
    let one_and_another =
        AlertFilter { receiver: receiver("night"), receiver_matchers: labelled("team", "data"), ..all() };
    assert_eq!(names(&one_and_another), "Down/db Slow/db", "one receiver by name, another by labels");
}

/// Formats each matching group as `receiver labels: alerts`.
fn groups(filter: &AlertFilter) -> Vec<String> {
    let groups = json(snapshot(&filter.matchers).groups(filter));
    let group = |it: &Value| {
        let alert = |it: &Value| {
            let receivers: Vec<&str> =
                it["receivers"].as_array().unwrap().iter().filter_map(|it| it["name"].as_str()).collect();
            format!("{}/{}>{}", it["labels"]["alertname"], it["labels"]["job"], receivers.join("+"))
        };
        let alerts: Vec<String> = it["alerts"].as_array().unwrap().iter().map(alert).collect();
        format!("{} {}: {}", it["receiver"]["name"], it["labels"], alerts.join(" ")).replace('"', "")
    };
    groups.as_array().unwrap().iter().map(group).collect()
}

#[test]
fn groups_are_those_that_are_sent_together() {
    assert_eq!(
        groups(&AlertFilter::default()),
        [
            "night {job:db}: Down/db>db+night Slow/db>db+night",
            "db {alertname:Down}: Down/db>db+night",
            "all {alertname:Slow}: Slow/web>all",
            "db {alertname:Slow}: Slow/db>db+night",
        ]
    );
    assert_eq!(
        groups(&AlertFilter { muted: false, inhibited: false, silenced: false, ..AlertFilter::default() }).len(),
        1
    );
    let receiver = Some(matcher(MatchOp::Regex, "receiver", "night").unwrap());
    assert_eq!(
        groups(&AlertFilter { receiver, ..AlertFilter::default() }),
        ["night {job:db}: Down/db>night Slow/db>night"]
    );
}

#[test]
fn a_group_says_which_intervals_keep_it_quiet() {
    let groups = json(snapshot(&[]).groups(&AlertFilter::default()));
    let quiet = &groups[0]["alerts"][0]["status"];
    assert_eq!(quiet, &json!({"state": "suppressed", "inhibitedBy": [], "mutedBy": ["never"], "silencedBy": []}));
    assert_eq!(groups[1]["alerts"][0]["status"]["state"], "active", "the same alert, told by another route");
    assert_eq!(groups[1]["routeLabels"], json!({"owner": "ops", "about": "Down"}));
}

#[test]
fn receivers_have_their_labels() {
    let config = Config::parse(CONFIG, Path::new(""), Grammar::Either).unwrap();
    let expected = json!([{"name": "db", "labels": {"name": "db", "team": "data"}}]);
    assert_eq!(json(receivers(&config, &[Matcher::equal("team", "data")])), expected);
    assert_eq!(receivers(&config, &[]).len(), 3);
}

#[test]
fn silences_come_in_the_order_in_which_they_matter() {
    let mut all = Silences::default();
    let job = || vec![Matcher::equal("job", "a")];
    for (id, (start, end)) in
        [("a", (0, 3000)), ("b", (0, 2000)), ("c", (1500, 1600)), ("d", (1200, 1600)), ("e", (0, 10)), ("f", (0, 20))]
    {
        all.put(silenced(id, job(), start, end));
    }
    all.put(silenced("g", vec![matcher(MatchOp::NotRegex, "job", "a").unwrap()], 0, 4000));
    let ids = |filter: &SilenceFilter, now: TimestampMs| {
        silences(&all, filter, now).into_iter().map(|silence| silence.id).collect::<String>()
    };
    let every = SilenceFilter::default;
    assert_eq!(ids(&every(), NOW * 1000), "bagdcfe");
    assert_eq!(ids(&SilenceFilter { active: false, expired: false, ..every() }, NOW * 1000), "dc");
    assert_eq!(ids(&SilenceFilter { matchers: job(), ..every() }, NOW * 1000), "badcfe", "just this matcher");
    let shown = json(silence(all.get("g").unwrap(), NOW * 1000));
    assert_eq!(
        shown,
        json!({
            "id": "g", "status": {"state": "active"}, "createdBy": "ann", "comment": "c",
            "matchers": [{"name": "job", "value": "a", "isRegex": true, "isEqual": false}],
            "startsAt": "1970-01-01T00:00:00.000Z", "endsAt": "1970-01-01T01:06:40.000Z", "updatedAt": "1970-01-01T00:00:00.000Z"
        })
    );
}
