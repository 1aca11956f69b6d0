use std::path::Path;

use pharos_alertmanager::config::{Config, Integration};
use pharos_alertmanager::matcher::Grammar;
use pharos_alertmanager::route::Tree;
use pharos_alertmanager::send::metrics::Metrics;
use pharos_alertmanager::send::{SenderOptions, senders};
use pharos_alertmanager::untrusted::Loaded;
use pharos_http_client::ClientContext;
use pharos_http_client::firewall::Firewall;
use pharos_model::LabelSet;
use pharos_model::clock::ManualClock;

use super::*;

const KIND: Kind = Kind::AlertmanagerConfig;

fn config(text: &str) -> Config {
    Config::parse(text, Path::new(""), Grammar::default()).unwrap()
}

fn fragment(policy: &Policy, spec: &str, sources: &Sources) -> Fragment {
    match translated(policy, KIND, spec, sources).outcome {
        Ok(Output::Alerting(fragment)) => *fragment,
        other => panic!("{other:?}"),
    }
}

/// Merges into a base with the one receiver `name`, and returns the names of the unavailable receivers.
fn merged(fragment: &Fragment, name: &str) -> (Loaded, Result<Vec<String>, Rejection>) {
    let http = ClientContext {
        fs: Arc::new(pharos_fs::InMemory::default()),
        clock: Arc::new(ManualClock::at(0)),
        proxies: Default::default(),
        user_agent: http::HeaderValue::from_static("test"),
        servers: None,
    };
    let metrics = Metrics::register(&prometheus::Registry::new()).unwrap();
    let options = SenderOptions { http, metrics, clouds: Default::default(), firewall: None };
    let config = config(&format!("{{route: {{receiver: {name}, routes: [{{}}]}}, receivers: [{{name: {name}}}]}}"));
    let templates = Arc::default();
    let mut base = Loaded { senders: senders(&config, &templates, &options).unwrap(), config, templates, bytes: 0 };
    let firewall = Firewall { blocks_private_addresses: true, blocked_networks: Default::default() };
    let outcome = fragment.merge_into(&mut base, &options, &firewall);
    (base, outcome.map(|unavailable| unavailable.into_keys().collect()))
}

#[test]
fn a_route_gets_the_alerts_of_its_namespace_and_takes_none_from_others() {
    let receivers = |matcher_strategy, own: &str, namespace: &str| {
        let policy = Policy { matcher_strategy, own_namespace: own.to_owned(), ..Policy::default() };
        let fragment =
            fragment(&policy, "{route: {receiver: r, continue: false}, receivers: [{name: r}]}", &Sources::new());
        let tree = Tree::new(&merged(&fragment, "base").0.config.route);
        let found = tree.find(&LabelSet::from_pairs([("namespace", namespace)]));
        found.iter().map(|route| route.receiver.to_string()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(receivers(MatcherStrategy::OnNamespace, "shop", "shop"), "shop/web/r base");
    assert_eq!(receivers(MatcherStrategy::OnNamespace, "shop", "other"), "base");
    assert_eq!(receivers(MatcherStrategy::default(), "shop", "other"), "shop/web/r base");
    assert_eq!(receivers(MatcherStrategy::default(), "monitoring", "other"), "base");
    assert_eq!(receivers(MatcherStrategy::None, "monitoring", "other"), "shop/web/r base");
}

#[test]
fn another_object_in_the_namespace_leaves_the_identity_of_a_route_alone() {
    let fragment = fragment(&Policy::default(), "{route: {receiver: r}, receivers: [{name: r}]}", &Sources::new());
    let mut root = merged(&fragment, "base").0.config.route;
    root.routes.insert(0, root.routes[0].clone());
    let tree = Tree::new(&root);
    assert!(tree.root().children.iter().map(|node| (node.duplicates_before, node.position)).eq([
        (0, 1),
        (0, 2),
        (0, 3)
    ]));
}

#[test]
fn a_name_of_the_base_rejects_the_object_and_changes_nothing() {
    let fragment = fragment(&Policy::default(), "{route: {receiver: r}, receivers: [{name: r}]}", &Sources::new());
    let (base, outcome) = merged(&fragment, "shop/web/r");
    assert!(outcome.unwrap_err().to_string().contains("already uses the name"));
    assert_eq!((base.config.receivers.len(), base.config.route.routes.len()), (1, 1));
}

#[test]
fn only_trusted_namespaces_use_files_proxies_and_global_credentials() {
    let global = config("{global: {opsgenie_api_key: k}, route: {receiver: r}, receivers: [{name: r}]}").global;
    for (receiver, reason) in [
        ("opsgenieConfigs: [{apiURL: 'http://own'}]", "Only trusted namespaces inherit"),
        ("telegramConfigs: [{chatID: 1, botTokenFile: /f}]", "only trusted namespaces"),
        ("webhookConfigs: [{url: 'http://h', httpConfig: {proxyURL: 'http://p'}}]", "proxy_url is not allowed"),
        ("snsConfigs: [{topicARN: t, sigv4: {region: r}}]", "cloud credentials"),
    ] {
        let spec = format!("receivers: [{{name: r, {receiver}}}]");
        fragment(&Policy { alertmanager: global.clone(), ..trusting() }, &spec, &Sources::new());
        check_rejected(&Policy { alertmanager: global.clone(), ..Policy::default() }, KIND, &spec, reason);
    }
    check_rejected(&Policy::default(), KIND, "route: {receiver: root}", "spec: undefined receiver \"shop/web/root\"");
}

#[test]
fn a_receiver_without_a_usable_secret_keeps_its_integrations() {
    let receiver = |key: &str| format!("{{name: {key}, slackConfigs: [{{apiURL: {{name: login, key: {key}}}}}]}}");
    let sources = login("{good: \"http://h/hook\\n\", bad: 'hidden://h'}");
    let spec = format!("receivers: [{}]", ["good", "bad", "gone"].map(receiver).join(","));
    let fragment = fragment(&Policy::default(), &spec, &sources);
    let Integration::Slack(slack) = &fragment.receivers[0].integrations[0] else { panic!("{fragment:?}") };
    assert_eq!(slack.api_url.as_ref().unwrap().expose(), "http://h/hook");
    let spec = "receivers: [{name: r, webhookConfigs: [{url: 'http://h', httpConfig: {basicAuth: {username: {name: login, key: bad}}}}]}]";
    assert!(!self::fragment(&Policy::default(), spec, &sources).config.to_yaml().contains("hidden"));
    assert!(!format!("{:?}", fragment.unavailable).contains("hidden"));
    let spec = format!("receivers: [{}, {}]", receiver("bad"), receiver("gone"));
    let (base, unavailable) = merged(&self::fragment(&Policy::default(), &spec, &sources), "base");
    assert_eq!(unavailable.unwrap(), ["shop/web/bad", "shop/web/gone"]);
    assert!(format!("{:?}", base.senders["shop/web/gone"]).contains("has no key"));
}
