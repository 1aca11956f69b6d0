//! Sends every route with every role. The routes come from the manual, which `tests/docs` compares with the router.

use std::collections::BTreeSet;

use regex::Regex;
use serde_json::json;

use super::{ADMIN_API, Token, document};
use crate::harness::{Node, WRITE_HEADERS, eventually, now_ms, send, write_request};
use crate::mimir::{MIMIR_API, Tenant, set_limits};

const MANUAL: &str = include_str!("../../../docs/manual/http-api.md");
/// The names of the metrics, rule groups, receivers and other objects of each tenant.
const OF_A: &str = "marker_of_team_a";
const OF_B: &str = "marker_of_team_b";
const OF_ANONYMOUS: &str = "marker_of_anonymous";

/// The routes of each role, as patterns of `METHOD PATH`. All others are the operator's.
const PUBLIC: &str = "GET (/pushgateway)?/-/(healthy|ready)|GET /assets/.*|GET /favicon[.].*|POST /api/v1/cluster/join|GET /tenant/.*|\
    GET /(|graph|alertmanager-discovery|query|sql|explore|tsdb-status|usage|tenants|alerts|alert-history|rules|backtest|\
    notifications|silences|runbooks|docs|targets|service-discovery|kubernetes|cluster|active-queries|store|status|config|flags)";
const ANY_IDENTITY: &str = "GET /version|\
    GET /mimir(/alertmanager)?/api/v1/status/buildinfo|\
    .* /api/v1/(format_query|parse_query|parse_matchers|features|notifications/live|status/(buildinfo|identity|walreplay))";
const READ: &str = "POST /arrow[.]flight.*|POST /api/v1/(rules/backtest|import/stored)|GET /api/v1/rules/backfills.*|\
    GET /distributor/ha_tracker|GET /mimir/(prometheus/|alertmanager/api/v2/|api/(v1|prom)/rules).*|\
    GET /federate|.* /api/v1/(query|query_range|query_exemplars|explain|sql|read|labels|label/.*|series|\
    alert_history|cardinality/.*|targets|targets/metadata|scrape_pools|sources|\
    metadata|user_limits|user_stats|notifications|status/(tsdb|tsdb/blocks|metric_usage|metric_rules|usage|active_queries|slow_queries|refusals|kubernetes))";
/// The routes that apply the matchers of a grant, and the others that read several tenants at once.
const SCOPED: &str = "GET /federate|POST /arrow[.]flight.*|\
    .* /api/v1/(query|query_range|query_exemplars|explain|sql|read|labels|label/.*|series|alert_history|cardinality/.*)";
const SEVERAL_TENANTS: &str = "GET /api/v1/metadata|GET /mimir/prometheus/api/v1/(rules|alerts)";
const WRITE: &str = "POST /mimir/alertmanager/api/v2/alerts|POST /mimir/api/v1/push|\
    POST /otlp/v1/metrics|.* /api/v1/(write|push|otlp/v1/metrics|import)";
const ADMIN: &str = "(POST|DELETE) /api/v1/rules/backfills.*|\
    (POST|DELETE) /mimir/(prometheus/config/.*|api/(v1|prom)/rules.*|.*/silence.*|.*/delete_tenant_config)|\
    .* /mimir/api/v1/alerts|.* /compactor/.*|\
    .* /api/v1/(admin/tsdb/(delete_series|clean_tombstones)|sources/forget|status/active_queries/cancel)";
const READ_ANONYMOUS: &str = "GET /api/v2/.*|GET /pushgateway(/api/v1)?/metrics|\
    GET /api/v1/(rules|alerts|alertmanagers|status/notifications)";
const WRITE_ANONYMOUS: &str = "POST /api/v2/alerts|.* /pushgateway/metrics/.*";
const ADMIN_ANONYMOUS: &str = "(POST|DELETE) /api/v2/silence.*|PUT /pushgateway/api/v1/admin/wipe";
const ALSO_OPERATOR: &str = ".* /api/v1/status/(active_queries.*|slow_queries|refusals|kubernetes)";
/// The routes of `/api/v1` that are about the request's tenant only below `/mimir`.
const PER_TENANT: [&str; 3] = ["GET /api/v1/rules", "GET /api/v1/alerts", "GET /api/v1/status/notifications"];

type Routes = BTreeSet<String>;

fn all_routes() -> Routes {
    let row = Regex::new(r"(?m)^\| `([A-Z ]+)` \| `(/[^`]*)` \|").unwrap();
    let rows = row.captures_iter(MANUAL).map(|row| row.extract().1);
    let listed: Routes =
        rows.flat_map(|[methods, path]| methods.split(' ').map(move |method| format!("{method} {path}"))).collect();
    let alertmanager = listed.iter().map(|route| route.replace(" /api/v2/", " /mimir/alertmanager/api/v2/"));
    &listed | &alertmanager.chain(PER_TENANT.map(below_mimir)).collect::<Routes>()
}

fn below_mimir(route: &str) -> String {
    route.replace(" /api/v1/", " /mimir/prometheus/api/v1/")
}

fn matching(patterns: &[&str]) -> Routes {
    let pattern = Regex::new(&format!("^(?:{})$", patterns.join("|"))).unwrap();
    all_routes().into_iter().filter(|route| pattern.is_match(route)).collect()
}

/// Sends all routes, and returns those that were not refused, and the text of all responses.
fn served(send_route: impl Fn(&str) -> (u16, String)) -> (Routes, String) {
    let mut served = Routes::new();
    let mut text = String::new();
    let now = now_ms() / 1000 + 1;
    let all = "%7B__name__%3D~%22marker.*%22%7D";
    // A deletion of series without `match[]`, and of a tenant with it, fails only after it has been authorized.
    let parameters = format!("query={all}&start={}&end={now}&step=60&analyze=true", now - 3600);
    let parameters = format!("{parameters}&selector={all}&label_names[]=__name__&seconds=1");
    // Deletions come last, so that the other routes have something to show.
    let (reads, changes): (Vec<_>, Vec<_>) = all_routes().into_iter().partition(|route| route.starts_with("GET"));
    for route in reads.into_iter().chain(changes) {
        let selector = if route.contains("delete_series") { String::new() } else { format!("&match[]={all}") };
        let path = route.replace("{name}", "__name__").replace("{id}", "1").replace("{*group}", "job/j");
        let path = path.replace("{namespace}", "n").replace("{group}", "g").replace("{call}", "DoGet");
        let path = path.replace("{tenant}", "t").replace("{page}", "query");
        let parameters = if route.ends_with("/sql") { "query=SHOW+TABLES" } else { parameters.as_str() };
        let mimir = if PER_TENANT.contains(&&*route) { path.clone() } else { below_mimir(&path) };
        let mut refusals = BTreeSet::new();
        for path in BTreeSet::from([path.replace(" /api/v1/", " /prometheus/api/v1/"), mimir, path]) {
            let (status, body) = send_route(&format!("{path}?{parameters}{selector}"));
            let needs_one_tenant = status == 400 && body.contains("one tenant at a time");
            refusals.insert(status == 401 || needs_one_tenant || body.contains(r#""errorType":"forbidden""#));
            text += &body;
        }
        assert_eq!(refusals.len(), 1, "{route} is treated differently below a prefix");
        served.extend(refusals.contains(&false).then_some(route));
    }
    (served, text)
}

fn start(folder: &std::path::Path) -> Node {
    let alertmanager = folder.join("alertmanager.yml");
    std::fs::write(
        &alertmanager,
        format!("{{route: {{receiver: {OF_ANONYMOUS}}}, receivers: [name: {OF_ANONYMOUS}]}}"),
    )
    .unwrap();
    let rules = format!("groups: [{{name: {OF_ANONYMOUS}, rules: [{{alert: {OF_ANONYMOUS}, expr: vector(1)}}]}}]");
    std::fs::write(folder.join("rules.yml"), rules).unwrap();
    let flags =
        [ADMIN_API, "--web.enable-pushgateway", &format!("--alertmanager.config.file={}", alertmanager.display())];
    let node = Node::start_in(
        folder,
        "rule_files: [rules.yml]\n",
        &[&flags[..], &["--web.enable-lifecycle", MIMIR_API]].concat(),
    );
    let pushed = format!("# HELP {OF_ANONYMOUS} {OF_ANONYMOUS}\n{OF_ANONYMOUS} 1\n");
    assert_eq!(node.post("/pushgateway/metrics/job/pushed", &[], pushed.as_bytes()).0, 200);
    node.reconfigure(&format!(
        "rule_files: [rules.yml]\nscrape_configs: [{{job_name: {OF_ANONYMOUS}, scrape_interval: 1s, \
         metrics_path: /pushgateway/metrics, static_configs: [targets: ['{}']]}}]\n",
        node.address
    ));
    eventually("the metadata has been scraped", || node.get("/api/v1/metadata").1.contains(OF_ANONYMOUS));
    set_limits(std::slice::from_ref(&node), "");
    for (tenant, marker) in [(Tenant(&node, "a"), OF_A), (Tenant(&node, "b"), OF_B)] {
        let config = format!("{{route: {{receiver: {marker}}}, receivers: [name: {marker}]}}");
        let group = format!("{{name: g, interval: 1s, rules: [{{alert: {marker}, expr: vector(1)}}]}}");
        assert_eq!(
            [tenant.set_alertmanager(&config).0, tenant.set_group("n", &group).0, tenant.silence(marker).0],
            [201, 202, 200]
        );
        eventually("the alert fires", || tenant.get("/alertmanager/api/v2/alerts").contains(marker));
    }
    node
}

#[test]
fn each_role_reaches_only_its_routes_and_its_tenant() {
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let operator = Token::new();
    let roles = ["read", "write", "admin"];
    let [of_a, of_b, of_anonymous] = [(); 3].map(|()| roles.map(|_| Token::new()));
    let mut identities = vec![operator.with_role("operator", &[])];
    for (tokens, tenant) in [(&of_a, "a"), (&of_b, "b"), (&of_anonymous, "anonymous")] {
        identities.extend(tokens.iter().zip(roles).map(|(token, role)| token.with_role(role, &[tenant])));
    }
    assert_eq!(operator.push(&node, 0, &document(&identities)).0, 200);
    assert_eq!((of_a[1].write(&node, OF_A), of_b[1].write(&node, OF_B)), (204, 204));
    let served_to =
        |token: &Token, tenant: &str| served(|line| token.send(&node, line, &[("x-scope-orgid", tenant)], b""));
    // This also warms the caches.
    assert!(served_to(&of_b[0], "").1.contains(OF_B));

    let (routes, text) = served(|line| send(&format!("{line} HTTP/1.1"), &node.address, &[], b"").unwrap());
    assert_eq!(routes, matching(&[PUBLIC]));
    assert!(!text.contains("marker_of"), "{text}");
    let own = [(READ, READ_ANONYMOUS), (WRITE, WRITE_ANONYMOUS), (ADMIN, ADMIN_ANONYMOUS)];
    for (at, (of_tenant, only_anonymous)) in own.into_iter().enumerate() {
        for tenant in ["", "a", "b", "anonymous"] {
            let (routes, text) = served_to(&of_a[at], tenant);
            let is_own = matches!(tenant, "" | "a");
            let expected = matching(&[PUBLIC, ANY_IDENTITY, if is_own { of_tenant } else { PUBLIC }]);
            assert_eq!(routes, expected, "{} with the header {tenant:?}", roles[at]);
            assert!(!text.contains(OF_B) && !text.contains(OF_ANONYMOUS), "{text}");
            // The role `admin` reads the Alertmanager configuration, which its first round then deletes.
            assert_eq!(text.contains(OF_A), (is_own && at == 0) || (tenant.is_empty() && at == 2), "{text}");
        }
        let (routes, text) = served_to(&of_anonymous[at], "");
        assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY, of_tenant, only_anonymous]), "{}", roles[at]);
        assert!(!text.contains(OF_A) && !text.contains(OF_B), "{text}");
    }

    let of_tenants = matching(&own.map(|(of_tenant, only_anonymous)| [of_tenant, only_anonymous]).concat());
    let expected = &(&all_routes() - &of_tenants) | &matching(&[ALSO_OPERATOR]);
    let spare_the_node = |line: &str| operator.send(&node, &line.replace("/-/quit", "/-/reload"), &[], b"");
    assert_eq!(served(spare_the_node).0, expected);
}

#[test]
fn a_grant_with_matchers_or_several_tenants_reaches_only_the_routes_that_apply_them() {
    const PERMITTED: &str = "marker_permitted";
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let [operator, writer_a, writer_b, of_both, restricted] = [(); 5].map(|()| Token::new());
    let identities = [
        operator.with_role("operator", &[]),
        writer_a.with_role("write", &["a"]),
        writer_b.with_role("write", &["b"]),
        of_both.with_grants(&json!([{"roles": ["read", "write", "admin"], "tenants": ["a", "b"]}])),
        restricted.with_grants(&json!([{"roles": ["read"], "tenants": ["*"], "matchers": PERMITTED}])),
    ];
    assert_eq!(operator.push(&node, 0, &document(&identities)).0, 200);
    for (writer, metric) in [(&writer_a, OF_A), (&writer_a, PERMITTED), (&writer_b, OF_B)] {
        assert_eq!(writer.write(&node, metric), 204);
    }
    let served_to =
        |token: &Token, tenants: &str| served(|line| token.send(&node, line, &[("x-scope-orgid", tenants)], b""));

    let (routes, text) = served_to(&of_both, "a|b");
    assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY, SCOPED, SEVERAL_TENANTS]));
    assert!(text.contains(OF_A) && text.contains(OF_B) && !text.contains(OF_ANONYMOUS), "{text}");
    let (routes, text) = served_to(&of_both, "a|anonymous|b");
    assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY]));
    assert!(!text.contains("marker_of"), "{text}");
    for tenants in ["", "a", "a|anonymous|b"] {
        let (routes, text) = served_to(&restricted, tenants);
        assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY, SCOPED]), "{tenants}");
        assert!(!text.contains("marker_of") && text.contains(PERMITTED) != tenants.is_empty(), "{text}");
    }
}

#[test]
fn a_pattern_and_a_label_reach_only_the_tenants_of_their_grants() {
    const BY_LABEL: &str = "marker_by_label";
    let folder = tempfile::tempdir().unwrap();
    let node = start(folder.path());
    let [operator, writer_b, reader_b, sender, by_pattern, restricted] = [(); 6].map(|()| Token::new());
    // The pattern `a*` looks as if it covered `anonymous`.
    let mut splitting = sender.with_grants(&json!([{"roles": ["write"], "tenant_patterns": ["a*"]}]));
    splitting["tenant_label"] = "team".into();
    splitting["fallback_tenant"] = "a-rest".into();
    let identities = [
        operator.with_role("operator", &[]),
        writer_b.with_role("write", &["b"]),
        reader_b.with_role("read", &["b", "anonymous"]),
        splitting,
        by_pattern.with_grants(&json!([{"roles": ["read"], "tenant_patterns": ["a*"]}])),
        restricted.with_grants(&json!([{"roles": ["read"], "tenant_patterns": ["a*"], "matchers": BY_LABEL}])),
    ];
    assert_eq!(operator.push(&node, 0, &document(&identities)).0, 200);
    assert_eq!(writer_b.write(&node, OF_B), 204);
    for team in ["a", "b", "anonymous"] {
        let body = write_request(&[(&[("__name__", BY_LABEL), ("team", team)], &[(now_ms(), 1.0)])]);
        assert_eq!(sender.send(&node, "POST /api/v1/write", &WRITE_HEADERS, &body).0, 204);
    }
    let served_to =
        |token: &Token, tenants: &str| served(|line| token.send(&node, line, &[("x-scope-orgid", tenants)], b""));

    let (routes, text) = served_to(&by_pattern, "a");
    assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY, READ]));
    assert!(text.contains(OF_A) && text.contains(BY_LABEL), "{text}");
    assert!(!text.contains(OF_B) && !text.contains(OF_ANONYMOUS), "{text}");
    let (routes, text) = served_to(&restricted, "a");
    assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY, SCOPED]));
    assert!(!text.contains("marker_of") && text.contains(BY_LABEL), "{text}");
    assert_eq!(served_to(&sender, "").0, matching(&[PUBLIC, ANY_IDENTITY, WRITE]));

    for (token, tenants) in [(&by_pattern, "a|b"), (&by_pattern, "anonymous"), (&restricted, "b"), (&sender, "b")] {
        let (routes, text) = served_to(token, tenants);
        assert_eq!(routes, matching(&[PUBLIC, ANY_IDENTITY]), "{tenants}");
        assert!(!text.contains("marker_of") && !text.contains(BY_LABEL), "{text}");
    }
    let (_, text) = served_to(&reader_b, "anonymous|b");
    assert!(text.contains(OF_B) && !text.contains(BY_LABEL), "{text}");
}
