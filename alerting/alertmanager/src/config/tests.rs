use super::*;

fn parse(text: &str) -> Result<Config, String> {
    Config::parse(text, Path::new("/etc/am"), Grammar::Either).map_err(|error| error.to_string())
}

/// Builds a configuration that ends with one receiver that has the given integration.
fn with_receiver(global: &str, key: &str, config: &str) -> String {
    format!("global: {{{global}}}\nroute: {{receiver: a}}\nreceivers:\n- name: a\n  {key}:\n  - {{{config}}}")
}

#[track_caller]
fn rejected(text: &str, message: &str) {
    assert_eq!(parse(text).map(|_| "it loads"), Err(message.to_owned()), "{text}");
}

#[test]
fn omitted_keys_have_their_defaults() {
    let config = parse("route: {receiver: a}\nreceivers: [{name: a}]\ntemplates: [t/*.tmpl, /x]").unwrap();
    assert_eq!(config.global, Global::default());
    assert_eq!(config.global.resolve_timeout.as_secs(), 300);
    assert!(config.global.http_config.unwrap().follow_redirects);
    assert_eq!(config.templates, ["/etc/am/t/*.tmpl", "/x"]);
    assert_eq!(config.receivers[0].labels["name"], "a");
    assert!(config.receivers[0].integrations.is_empty());
}

#[test]
fn every_kind_loads_and_is_complete() {
    let global = "opsgenie_api_key: k, victorops_api_key: k, telegram_bot_token: t, smtp_smarthost: 'h:25', smtp_from: f@x, \
                  wechat_api_secret: s, wechat_api_corp_id: c, jira_api_url: 'https://j', rocketchat_token: t, \
                  rocketchat_token_id: i, mattermost_webhook_url: 'https://m', slack_api_url: 'https://s'";
    for (kind, config) in [
        ("webhook", "url: 'http://a/{{ .GroupLabels.x }}', payload: {a: [1, '{{ .Status }}']}"),
        ("email", "to: a@x, headers: {reply-to: b}"),
        ("pagerduty", "routing_key: k, details: {a: {b: 1}}"),
        ("opsgenie", "responders: [{name: a, type: Team}]"),
        ("wechat", ""),
        ("slack", "fields: [{title: a, value: b}], actions: [{type: button, text: t, url: u}]"),
        ("victorops", "routing_key: k"),
        ("pushover", "user_key: u, token: t, retry: 1.5m"),
        ("sns", "topic_arn: t, sigv4: {region: r}"),
        ("telegram", "chat_id: -5"),
        ("discord", "webhook_url: 'https://d'"),
        ("webex", "room_id: r, http_config: {authorization: {credentials: c}}"),
        ("msteams", "webhook_url: 'https://t'"),
        ("msteamsv2", "webhook_url_file: t"),
        ("jira", "project: p, issue_type: t, summary: s, description: {template: d, enable_update: false}"),
        ("rocketchat", ""),
        ("mattermost", "props: {card: c}"),
        ("incidentio", "url: 'https://i', alert_source_token: t, max_alerts: 3, timeout: 10s"),
    ] {
        let text = with_receiver(global, &format!("{kind}_configs"), config);
        let config = parse(&text).unwrap_or_else(|error| panic!("{kind}: {error}"));
        let integration = &config.receivers[0].integrations[0];
        assert_eq!(integration.kind(), kind);
        assert_eq!(integration.http().is_some(), kind != "email", "{kind}");
        let printed = config.to_yaml();
        let again = parse(&printed).unwrap_or_else(|error| panic!("{kind}: {error}\n{printed}"));
        assert_eq!(again.to_yaml(), printed, "{kind}");
    }
    assert_eq!(KINDS.len(), 18);
}

#[test]
fn a_missing_receiver_field_is_reported_with_its_line() {
    for (key, config, message) in [
        ("webhook_configs", "", "one of url or url_file must be configured"),
        ("webhook_configs", "url: 'http://a', url_file: b", "at most one of url & url_file must be configured"),
        ("webhook_configs", "url: a.b/c", r#"invalid URL: unsupported scheme "" for URL"#),
        ("webhook_configs", "url: '{{ .a'", "invalid template syntax: template: :1: unclosed action"),
        ("email_configs", "", "missing to address in email config"),
        ("email_configs", "to: a, headers: {to: a, To: b}", r#"duplicate header "To" in email config"#),
        ("email_configs", "to: a", "no global SMTP smarthost set"),
        ("email_configs", "to: a, smarthost: b", "address b: missing port in address"),
        ("pagerduty_configs", "", "missing service or routing key in PagerDuty config"),
        ("opsgenie_configs", "", "no global OpsGenie API Key set either inline or in a file"),
        (
            "wechat_configs",
            "message_type: x",
            r#"weChat message type "x" does not match valid options ^(text|markdown)$"#,
        ),
        ("slack_configs", "", "no Slack API URL nor App token set either inline or in a file"),
        ("victorops_configs", "", "missing Routing key in VictorOps config"),
        ("pushover_configs", "user_key: a", "one of token or token_file must be configured"),
        ("sns_configs", "", "must provide either a Target ARN, Topic ARN, or Phone Number for SNS config"),
        ("telegram_configs", "bot_token: a", "missing chat_id or chat_id_file on telegram_config"),
        ("discord_configs", "", "one of webhook_url or webhook_url_file must be configured"),
        ("webex_configs", "room_id: a", "missing webex_configs.http_config.authorization"),
        ("msteams_configs", "webhook_url: ftp://a", r#"unsupported scheme "ftp" for URL"#),
        ("msteamsv2_configs", "", "one of webhook_url or webhook_url_file must be configured"),
        ("jira_configs", "project: a", "missing issue_type in jira_config"),
        ("rocketchat_configs", "", "no global Rocketchat TokenID set either inline or in a file"),
        ("mattermost_configs", "", "missing webhook_url or webhook_url_file on mattermost_config"),
        ("incidentio_configs", "", "one of url or url_file must be configured"),
        (
            "webhook_configs",
            "url: 'http://a', http_config: {basic_auth: {username: a}, bearer_token: b}",
            "at most one of basic_auth, oauth2, bearer_token & bearer_token_file must be configured",
        ),
    ] {
        rejected(&with_receiver("", key, config), &format!("line 6: {message}"));
    }
    rejected("receivers:\n- name: a\n  email_configs:\n  -\n", "line 4: missing email config");
}

#[test]
fn all_unknown_keys_are_reported() {
    rejected(
        "route: {receiver: a, recever: b}\nreceivers: [{name: a, labls: {}}]\nglobal:\n  smtp: x\nx: 1",
        "yaml: unmarshal errors:\n  line 1: field recever not found in type config.plain\n  \
         line 2: field labls not found in type config.plain\n  line 4: field smtp not found in type config.plain\n  \
         line 5: field x not found in type config.plain",
    );
    rejected("global:\n  http_config:\n    proxy: x", "line 3: field proxy not found in this section");
}

#[test]
fn a_value_and_its_file_are_not_given_together() {
    for key in [
        "slack_app_token",
        "opsgenie_api_key",
        "victorops_api_key",
        "telegram_bot_token",
        "smtp_auth_password",
        "smtp_auth_secret",
        "rocketchat_token",
        "rocketchat_token_id",
        "wechat_api_secret",
    ] {
        let message = format!("line 1: at most one of {key} & {key}_file must be configured");
        rejected(&format!("global: {{{key}: a, {key}_file: b}}"), &message);
    }
}

#[test]
fn invalid_routes_and_receivers_are_rejected() {
    for (route, message) in [
        ("", "line 4: root route must specify a default receiver"),
        ("receiver: b", r#"line 4: undefined receiver "b" used in route"#),
        ("receiver: a, matchers: [a=b]", "line 4: root route must not have any matchers"),
        ("receiver: a, mute_time_intervals: [n]", "line 4: root route must not have any mute time intervals"),
        ("receiver: a, continue: true", "line 4: cannot have continue in root route"),
        ("receiver: a, repeat_interval: 0s", "line 4: repeat_interval cannot be zero"),
        ("receiver: a, group_by: [b, b]", r#"line 4: duplicated label "b" in group_by"#),
        (
            "receiver: a, group_by: [b, ...]",
            "line 4: cannot have wildcard group_by (`...`) and other labels at the same time",
        ),
        ("receiver: a, routes: [\n{receiver: c}]", r#"line 5: undefined receiver "c" used in route"#),
        (
            "receiver: a, routes: [{\nactive_time_intervals: [x]}]",
            r#"line 5: undefined time interval "x" used in route"#,
        ),
        ("receiver: a, routes: [{matchers: [\n'a=~(']}]", "line 5: error parsing regexp: missing closing ): `(`"),
        ("receiver: a, routes: [\n{match: {a-b: c}}]", r#"line 5: invalid label name "a-b""#),
        ("receiver: a, routes: [\n{match_re: {a: }}]", r#"line 5: invalid regexp value for "a""#),
    ] {
        rejected(&format!("receivers: [{{name: a}}]\ntime_intervals: [{{name: n}}]\n\nroute: {{{route}}}"), message);
    }
    rejected("", "no route provided in config");
    rejected("receivers: [{name: a},\n{name: a}]", r#"line 2: notification config name "a" is not unique"#);
    rejected(
        "receivers: [{name: a, labels: {name: b}}]",
        r#"line 1: receiver label "name" must match receiver name "a", got "b""#,
    );
    rejected("receivers:\n- labels: {}", "line 2: missing name in receiver");
}

#[test]
fn time_intervals_become_ranges_of_numbers() {
    let text = "route: {receiver: a}\nreceivers: [{name: a}]\ntime_intervals:\n- name: n\n  time_intervals:\n  - ";
    let interval = |fields: &str| {
        parse(&format!("{text}{{{fields}}}")).map(|mut config| config.time_intervals.remove("n").unwrap().remove(0))
    };
    let all = "times: [{start_time: '00:00', end_time: '06:00'}, {start_time: '22:00', end_time: '24:00'}], weekdays: ['monday:Friday', sunday], \
               days_of_month: ['1:5', '-3:-1'], months: ['january:3', december], years: ['2026:2030', 2032], location: Europe/Berlin";
    let expected = TimeInterval {
        times: Some(vec![0..360, 1320..1440]),
        weekdays: Some(vec![1..=5, 0..=0]),
        days_of_month: Some(vec![1..=5, -3..=-1]),
        months: Some(vec![1..=3, 12..=12]),
        years: Some(vec![2026..=2030, 2032..=2032]),
        location: Some(chrono_tz::Europe::Berlin),
    };
    assert_eq!(interval(all), Ok(expected));
    assert_eq!(
        interval("weekdays: ['saturday:sunday']").unwrap().weekdays,
        Some(vec![std::ops::RangeInclusive::new(6, 0)])
    );
    assert_eq!(interval("months: []"), Ok(TimeInterval { months: Some(Vec::new()), ..TimeInterval::default() }));
    for (fields, message) in [
        ("times: [{start_time: '22:00', end_time: '06:00'}]", "start time cannot be equal or greater than end time"),
        ("times: [{start_time: '9:00', end_time: '10:00'}]", "couldn't parse timestamp 9:00, invalid format"),
        ("times: [{start_time: '24:01', end_time: '24:02'}]", "couldn't parse timestamp 24:01, invalid format"),
        ("times: [{start_time: '22:00'}]", "both start and end times must be provided"),
        ("weekdays: [mon]", "mon is not a valid weekday"),
        ("days_of_month: ['0']", "0 is not a valid day of the month: out of range"),
        ("days_of_month: ['-1:5']", "end day must be negative if start day is negative"),
        ("days_of_month: ['31:-1']", "end day -1 is always before start day 31"),
        ("months: ['may:april']", "end month april is before start month may"),
        ("months: [13]", "13 is not a valid month"),
        ("years: ['2030:2026']", "end year 2026 is before start year 2030"),
        ("years: ['1:2:3']", "couldn't parse range 1:2:3, invalid format"),
        ("location: Mars/Phobos", "unknown time zone Mars/Phobos"),
    ] {
        assert_eq!(interval(fields), Err(format!("line 6: {message}")));
    }
}

#[test]
fn no_secret_is_printed() {
    let text = with_receiver(
        "smtp_auth_password: hidden, slack_api_url: 'https://hidden', http_config: {proxy_url: 'http://u:hidden@p', \
         basic_auth: {username: u, password: hidden}}",
        "webhook_configs",
        "url: 'https://hidden', http_config: {http_headers: {X-Key: {secrets: [hidden]}}}",
    );
    let config = parse(&text).unwrap();
    let printed = config.to_yaml();
    assert!(printed.contains("<secret>") && printed.contains("http://u:xxxxx@p"), "{printed}");
    assert!(!printed.contains("hidden") && !format!("{config:?}").contains("hidden"), "{printed}");
}

#[test]
fn a_receivers_own_client_replaces_the_common_one_whole() {
    let global = "http_config: {proxy_url: 'http://p', bearer_token_file: token}";
    let http = |key, config| {
        let config = parse(&with_receiver(global, key, config)).unwrap();
        config.receivers[0].integrations[0].http().unwrap().clone()
    };
    let common = http("webhook_configs", "url: 'http://a'");
    assert_eq!(common.authorization.unwrap().credentials_file, "/etc/am/token");
    let own = http("webhook_configs", "url: 'http://a', http_config: {tls_config: {ca_file: ca}}");
    assert_eq!((own.proxy.proxy_url, own.authorization), (None, None));
    assert_eq!(own.tls_config.ca_file, "/etc/am/ca");
    let proxied = http("msteamsv2_configs", "webhook_url: 'http://a', http_config: {follow_redirects: false}");
    assert_eq!(proxied.proxy.url().unwrap().to_string(), "http://p");
}

#[test]
fn matchers_that_are_invalid_in_utf8_mode_cause_a_warning() {
    let text = "route:\n  receiver: a\n  routes:\n  - matchers: ['a=~\\d+']\nreceivers: [{name: a}]\n---\nmore: 1";
    let warnings = parse(text).unwrap().warnings;
    assert!(warnings[0].starts_with(r#"line 4: the matcher "a=~\\d+" is invalid in utf8-strict-mode"#), "{warnings:?}");
    assert_eq!(warnings.len(), 2);
    let strict = Config::parse(text, Path::new(""), Grammar::Utf8).unwrap_err();
    assert!(strict.to_string().starts_with("line 4: "), "{strict}");
}
