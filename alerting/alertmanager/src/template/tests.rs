use std::collections::BTreeMap;

use pharos_model::LabelSet;

use super::*;
use crate::alerts::{Alert, End, UtcOffsets};
use crate::message::Reason;

fn alert(labels: &[(&str, &str)], end: End) -> Arc<Alert> {
    Arc::new(Alert {
        labels: LabelSet::from_pairs(labels.iter().copied()),
        annotations: Default::default(),
        starts_at: 1_767_225_600_000,
        end,
        generator_url: "http://p/graph?g0.expr=up".into(),
        updated_at: 0,
        offsets: Default::default(),
        rule_labels: None,
    })
}

fn message() -> Message {
    Message {
        receiver: "web.hook".into(),
        reason: Reason::First,
        firing: vec![alert(&[("alertname", "Down"), ("job", "a"), ("severity", "page")], End::Open)],
        resolved: vec![alert(
            &[("alertname", "Down"), ("job", "b"), ("severity", "page")],
            End::Resolved(1_767_225_660_500),
        )],
        group_key: "{}:{alertname=\"Down\"}".into(),
        group_labels: LabelSet::from_pairs([("alertname", "Down")]),
        route_labels: Arc::default(),
        external_url: "http://am".into(),
        now: 1_767_225_700_000,
        idempotency_key: String::new(),
        receiver_data: BTreeMap::new(),
    }
}

#[test]
fn times_keep_the_offsets_that_the_client_wrote() {
    let offsets = UtcOffsets { start_minutes: 540, end_minutes: -90 };
    let alert = Alert { offsets, ..Alert::clone(&message().resolved[0]) };
    let stored: Alert = serde_json::from_slice(&serde_json::to_vec(&alert).unwrap()).unwrap();
    assert_eq!(data::starts_at(&stored).rfc3339(), "2026-01-01T09:00:00+09:00");
    assert_eq!(data::ends_at(&stored, stored.end.at()).rfc3339(), "2025-12-31T22:31:00.5-01:30");
    assert_eq!(data::ends_at(&stored, None).rfc3339(), "0001-01-01T00:00:00Z");
}

#[test]
fn times_that_the_client_left_out_are_local() {
    let offsets = UtcOffsets { start_minutes: UtcOffsets::LOCAL, end_minutes: UtcOffsets::LOCAL };
    let alert = Alert { offsets, ..Alert::clone(&message().resolved[0]) };
    assert_eq!(data::starts_at(&alert).zone, pharos_template::time::Zone::Local);
    assert_eq!(data::starts_at(&alert).rfc3339(), "2026-01-01T00:00:00Z");
}

#[test]
fn a_field_prints_its_value() {
    let message = message();
    let templates = Arc::new(Templates::new(&[]).unwrap());
    let texts = templates.texts(&message);
    let text = |template: &str| texts.text(template).unwrap();
    assert_eq!(text(r#"{{ template "slack.default.title" . }}"#), "[FIRING:1] Down (page)");
    assert_eq!(
        text(r#"{{ range .Alerts }}{{ .EndsAt.Format "2006 15:04:05.0" }} {{ end }}"#),
        "0001 00:00:00.0 2026 00:01:00.5 "
    );
    assert_eq!(serde_json::to_value(texts.data(1)).unwrap()["truncatedAlerts"], 1);
}

#[test]
fn a_json_string_in_a_payload_is_decoded_once_and_other_text_stays() {
    let message = message();
    let templates = Arc::new(Templates::default());
    let texts = templates.texts(&message);
    for (template, expected) in [
        ("{{ `15129` | toJson }}", "15129"),
        ("{{ `` | toJson }}\n", ""),
        ("{{ `<a>: \"b\"\nc` | toJson }}", "<a>: \"b\"\nc"),
        ("{{ `a` | toJson | toJson }}", "\"a\""),
        ("\"a\" # b", "\"a\" # b"),
        ("'a'", "'a'"),
    ] {
        let payload = Value::Text(template.into());
        assert_eq!(texts.value(&payload), Ok(expected.into()), "{template}");
    }
}

fn check_error(template: &str, error: &str) {
    let message = message();
    let failed = Arc::new(Templates::default()).texts(&message).text(template).expect_err(template);
    assert!(failed.ends_with(error), "{template}: {failed}");
}

fn check_text(template: &str, expected: &str) {
    let message = message();
    assert_eq!(Arc::new(Templates::default()).texts(&message).text(template).as_deref(), Ok(expected), "{template}");
}

#[test]
fn any_list_can_be_joined() {
    check_text("{{ list `a` 1 2.5 true nil (list 1 2) | join `,` }}", "a,1,2.5,true,<nil>,[1 2]");
    check_text("{{ .CommonLabels.SortedPairs | join `,` }}", "{alertname Down},{severity page}");
    check_text("{{ join `,` list }}|{{ join `,` nil }}", "|");
    check_error("{{ join `,` 1 }}", "join expects a slice or array, got int");
}

#[test]
fn adding_a_duration_gives_unix_milliseconds() {
    check_text("{{ addDuration `-30m` (index .Alerts 0).StartsAt }}", "1767223800000");
    check_text("{{ now | tz `Asia/Tokyo` | addDuration `1h0.5s` }}", "1767229300500");
    check_error("{{ addDuration `1d` now }}", "time: unknown unit \"d\" in duration \"1d\"");
}

#[test]
fn no_template_runs_or_grows_without_end() {
    let grow =
        |with: &str| format!("{{{{ $x := `0123456789` }}}}{{{{ range 100000 }}}}{{{{ $x = {with} }}}}{{{{ end }}}}");
    let too_long = "exceeded the limit of 16777216 bytes in a value";
    for (template, error) in [
        ("{{ range 1000000 }}{{ printf \"%1000s\" \"x\" }}{{ end }}", "exceeded the limit of 67108864 bytes"),
        (&grow("print $x $x"), too_long),
        (&grow("printf \"%[1]s%[1]s%[1]s\" $x"), too_long),
        (&grow("list $x $x"), too_long),
        (&grow("dict \"a\" $x"), "exceeded the limit of 50 nested collections"),
        (&grow("reReplaceAll \"\" $x $x"), too_long),
        (&grow("join $x (stringSlice \"\" \"\" \"\" $x)"), too_long),
        (
            "{{ $x := `0123456789` }}{{ range 18 }}{{ $x = print $x $x }}{{ end }}{{ range 100000 }}{{ $y := print $x }}{{ end }}",
            "exceeded the limit of 5000000 steps",
        ),
    ] {
        check_error(template, error);
    }
    let deep = format!(
        "{{{{ define `x` }}}}{}{{{{ template `x` }}}}{}{{{{ end }}}}{{{{ template `x` }}}}",
        "{{ if true }}".repeat(95),
        "{{ end }}".repeat(95)
    );
    check_error(&deep, "exceeded the limit of 200 nesting levels");
    let controls = |inner: &str| "{{ if true }}".repeat(60) + inner + &"{{ end }}".repeat(60);
    let parentheses = format!("{{{{ define `x` }}}}{{{{ {}1{} }}}}{{{{ end }}}}", "(".repeat(99), ")".repeat(99));
    let between = format!("{{{{ define `y` }}}}{}{{{{ end }}}}", controls("{{ template `x` }}"));
    check_error(
        &(parentheses + &between + &controls("{{ template `y` }}")),
        "exceeded the limit of 200 nesting levels",
    );
}

#[test]
fn labels_of_a_route_are_templates_that_may_call_each_other() {
    let labels = [
        ("team", "{{ .GroupLabels.alertname }}{{ .NotificationReason }}"),
        ("channel", "#{{ routeLabels \"team\" }}-{{ .RouteLabels.plain }}{{ routeLabels \"none\" }}"),
        ("plain", "x"),
        ("a", "{{ routeLabels \"b\" }}"),
        ("b", "{{ routeLabels \"a\" }}"),
    ];
    let route_labels = labels.map(|(name, template)| (name.to_owned(), template.to_owned())).into();
    let message = Message { route_labels: Arc::new(route_labels), ..message() };
    let templates = Arc::new(Templates::default());
    let printed = templates.route_labels(&message);
    assert_eq!(printed["channel"], Ok("#Downunknown-x".to_owned()));
    assert!(printed["a"].as_ref().unwrap_err().ends_with("route label cycle detected: a -> b -> a"), "{printed:?}");
    let texts = templates.texts(&message);
    assert_eq!(
        texts.text("{{ routeLabels \"channel\" }} {{ .RouteLabels }}").unwrap(),
        "#Downunknown-x channel=#Downunknown-x, plain=x, team=Downunknown"
    );
}

#[test]
fn data_is_read_as_it_is_written() {
    let message = message();
    let templates = Arc::new(Templates::default());
    let texts = templates.texts(&message);
    let data = serde_json::to_value(texts.data(0)).unwrap();
    let template = "{{ template `email.default.html` . }}{{ toJson . }}{{ (index .Alerts 1).EndsAt }}";
    assert_eq!(templates.render(template, &data, message.now, true), texts.html(template));
    let error = templates.render("", &serde_json::json!({"alerts": [{"labels": {"a": 1}}]}), 0, false);
    assert_eq!(error, Err("a: expected a string, got 1".to_owned()));
}

#[test]
fn a_webhook_may_get_the_first_alerts_alone() {
    let message = message();
    let texts = Arc::new(Templates::default()).texts(&message).with_first(1);
    assert_eq!(texts.text("{{ len .Alerts }} {{ .CommonLabels.job }}").unwrap(), "1 a");
}

#[test]
fn times_stay_within_the_calendar() {
    let message = message();
    let texts = Arc::new(Templates::default()).texts(&message);
    let template = r#"{{ with (index .Alerts 0).StartsAt }}{{ .AddDate 260000 0 0 | tz "Asia/Tokyo" }} {{ .AddDate 0 0 -9000000 }}{{ end }}"#;
    assert_eq!(texts.text(template).unwrap(), "2026-01-01 09:00:00 +0900 JST 2026-01-01 00:00:00 +0000 UTC");
}
