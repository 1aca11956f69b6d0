//! Tests of reads within a scope. Each response must equal that of a tenant which holds only the series of the scope.

mod cardinality;
mod limits;
mod rules;

use serde_json::{Value, json};

use crate::auth::{Token, document};
use crate::harness::{
    NO_SCRAPES, Node, WRITE_HEADERS, compress, eventually, exchange, field, now_ms, varint, write_request,
};
use crate::late_samples::minute_ago;
const FLAGS: [&str; 3] = ["--web.enable-admin-api", "--web.enable-mimir-api", "--cluster.partitions=4"];
const TARGETS: u32 = 12;
const MINUTE_MS: i64 = 60_000;
const EXPRESSIONS: [&str; 12] = [
    "m",
    "sum(m) / count(m)",
    "sum by (__tenant_id__, original___tenant_id__, team) (max_over_time(m[10m]))",
    r#"m{team="blue"} or m{team=~".*", job="j", instance="i2"}"#,
    r#"{__tenant_id__="b"}"#,
    r#"m{__tenant_id__!="b", original___tenant_id__=""}"#,
    r#"m{__tenant_id__="a", job="j", instance="i4"}"#,
    r#"m{__tenant_id__="other"}"#,
    r#"m * on (__tenant_id__, instance) m{__tenant_id__=~"b|"}"#,
    r#"absent(m{instance="i1"})"#,
    "absent_over_time(missing[5m])",
    "max_over_time((m - scalar(sum(m)))[10m:1m])",
];
const SELECTORS: [&str; 4] = ["m", r#"{team="blue"}"#, r#"{__tenant_id__="a"}"#, r#"{original___tenant_id__!=""}"#];

type Labels = Vec<(&'static str, String)>;

/// The tenants `a` and `b`, the tenants that mirror scopes of them, and the tokens that read them.
pub struct Tenants {
    /// The time of the newest samples.
    now_ms: i64,
    /// Has every role in every tenant.
    root: Token,
    /// Reads the red series of `a`, and all of `b`.
    red: Token,
    /// Reads the blue series of every tenant.
    blue: Token,
}

fn start() -> (Node, Tenants) {
    let node = Node::start(NO_SCRAPES, &FLAGS);
    let tenants = Tenants::set_up(std::slice::from_ref(&node));
    (node, tenants)
}

fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    format!("{path}?{}", form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish())
}

fn get(node: &Node, token: &Token, tenants: &str, path: &str) -> (u16, String) {
    token.send(node, &format!("GET {path}"), &[("x-scope-orgid", tenants)], b"")
}

/// Returns the body of a request that must succeed. The order of an instant vector is not defined, so it is sorted.
fn read(node: &Node, token: &Token, tenants: &str, path: &str) -> Value {
    let (status, body) = get(node, token, tenants, path);
    assert_eq!(status, 200, "{path} in {tenants}: {body}");
    let mut body = serde_json::from_str::<Value>(&body).unwrap_or_else(|_| json!(body));
    if let Some(Value::Array(result)) = body.pointer_mut("/data/result") {
        result.sort_by_key(ToString::to_string);
    }
    body
}

/// A read names the tenants that do not exist, and the mirror of a scope has no such tenant.
fn without_info_about_empty(mut body: Value) -> Value {
    if let Some(Value::Array(infos)) = body.get_mut("infos") {
        infos.retain(|info| !info.as_str().unwrap().starts_with(r#"tenant "empty" does not exist"#));
        if infos.is_empty() {
            body.as_object_mut().unwrap().remove("infos");
        }
    }
    body
}

fn stored_labels(target: u32) -> Labels {
    let team = ["red", "blue"][target as usize % 2];
    let mut labels = vec![("__name__", "m"), ("job", "j"), ("team", team), (team, "yes")];
    labels.extend((target == 0).then_some(("__tenant_id__", "b")));
    labels
        .into_iter()
        .map(|(name, value)| (name, value.to_owned()))
        .chain([("instance", format!("i{target}"))])
        .collect()
}

fn labels_with_tenant(target: u32, tenant: &str) -> Labels {
    let renamed = |name| if name == "__tenant_id__" { "original___tenant_id__" } else { name };
    let stored = stored_labels(target).into_iter().map(|(name, value)| (renamed(name), value));
    stored.chain([("__tenant_id__", tenant.to_owned())]).collect()
}

/// Encodes a series of a remote write request, with a sample in each of the last 30 minutes and one exemplar.
fn encode_series(mut labels: Labels, value: u32, now_ms: i64) -> Vec<u8> {
    let label = |out: &mut Vec<u8>, name: &str, value: &str| {
        let mut label = Vec::new();
        field(&mut label, 0x0a, name.as_bytes());
        field(&mut label, 0x12, value.as_bytes());
        field(out, 0x0a, &label);
    };
    let mut request = Vec::new();
    let mut series = Vec::new();
    let mut exemplar = vec![0x18];
    labels.sort();
    labels.iter().for_each(|(name, value)| label(&mut series, name, value));
    for minutes in (0..30).rev() {
        let mut sample = [&[0x09_u8][..], &f64::from(value + minutes).to_le_bytes()[..], &[0x10][..]].concat();
        varint(&mut sample, (now_ms - i64::from(minutes) * MINUTE_MS) as u64);
        field(&mut series, 0x12, &sample);
    }
    varint(&mut exemplar, now_ms as u64);
    label(&mut exemplar, "trace_id", &value.to_string());
    field(&mut series, 0x1a, &exemplar);
    field(&mut request, 0x0a, &series);
    request
}

impl Tenants {
    pub fn set_up(nodes: &[Node]) -> Self {
        Self::set_up_until(nodes, now_ms() / 1000 * 1000)
    }

    fn set_up_until(nodes: &[Node], now_ms: i64) -> Self {
        let [root, red, blue] = [(); 3].map(|()| Token::new());
        let identities = [
            root.with_grants(
                &json!([{"roles": ["operator"]}, {"roles": ["read", "write", "admin"], "tenants": ["*"]}]),
            ),
            red.with_grants(&json!([
                {"roles": ["read"], "tenants": ["a"], "matchers": r#"{team="red"}"#},
                {"roles": ["read"], "tenants": ["b"]},
                {"roles": ["admin"], "tenants": ["report"]},
            ])),
            blue.with_grants(&json!([{"roles": ["read"], "tenants": ["*"], "matchers": r#"{team!~"r.*d"}"#}])),
        ];
        let (status, body) = root.push(&nodes[0], 0, &document(&identities));
        assert_eq!(status, 200, "{body}");
        for node in nodes {
            eventually("the node enforces the document", || node.get("/api/v1/labels").0 == 401);
        }
        let tenants = Self { now_ms, root, red, blue };
        let plain = |target: u32| (stored_labels(target), target);
        let of_a = |target: u32| (labels_with_tenant(target, "a"), target);
        let of_b = |target: u32| (labels_with_tenant(target, "b"), target + 100);
        let all = || 0..TARGETS;
        tenants.write(&nodes[0], "a", all().map(plain));
        tenants.write(&nodes[0], "b", all().map(|target| (stored_labels(target), target + 100)));
        tenants.write(&nodes[0], "other", all().map(plain));
        tenants.write(&nodes[0], "red-a", all().step_by(2).map(plain));
        tenants.write(&nodes[0], "blue-a", all().skip(1).step_by(2).map(plain));
        tenants.write(&nodes[0], "a-b", all().map(of_a).chain(all().map(of_b)));
        tenants.write(&nodes[0], "red-a-b", all().step_by(2).map(of_a).chain(all().map(of_b)));
        tenants
    }

    fn write(&self, node: &Node, tenant: &str, series: impl Iterator<Item = (Labels, u32)>) {
        let request: Vec<u8> = series.flat_map(|(labels, value)| encode_series(labels, value, self.now_ms)).collect();
        self.send_write(node, tenant, &compress(&request));
    }

    fn send_write(&self, node: &Node, tenant: &str, body: &[u8]) {
        let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
        let (status, body) = self.root.send(node, "POST /api/v1/write", &headers, body);
        assert_eq!(status, 204, "{body}");
    }

    /// Returns the token and header of each scope, and the tenant that mirrors it.
    fn scopes(&self) -> [(&Token, &'static str, &'static str); 4] {
        let Self { root, red, blue, .. } = self;
        [(red, "a", "red-a"), (blue, "a", "blue-a"), (root, "b|empty|a", "a-b"), (red, "a|b", "red-a-b")]
    }

    fn compare(&self, node: &Node, path: &str) {
        for (token, tenants, mirror) in self.scopes() {
            let scoped = without_info_about_empty(read(node, token, tenants, path));
            assert_eq!(scoped, read(node, &self.root, mirror, path), "{path} in {mirror}");
        }
    }

    /// Compares the responses to these expressions and selectors on every route that applies a scope.
    pub fn check_against_mirrors(&self, node: &Node, expressions: &[&str], selectors: &[&str]) {
        let root = &self.root;
        // This fills the results cache with what the scopes must not see.
        for query in expressions {
            read(node, root, "a", &self.range(query));
        }
        self.paths(expressions, selectors).iter().for_each(|path| self.compare(node, path));
        for ((token, tenants, mirror), series) in self.scopes().into_iter().zip([6, 6, 24, 18]) {
            assert!(self.remote_read(node, token, tenants) == self.remote_read(node, root, mirror), "{mirror}");
            let exemplars = read(node, token, tenants, "/api/v1/query_exemplars?query=m");
            assert_eq!(exemplars["data"].as_array().map(Vec::len), Some(series), "{exemplars}");
            let plan = read(node, token, tenants, "/api/v1/explain?query=m&analyze=true");
            assert!(["estimated", "measured"].iter().all(|kind| plan["data"][*kind]["series"] == series), "{plan}");
        }
    }

    pub fn uses_workers(&self, node: &Node) -> bool {
        get(node, &self.root, "a", "/api/v1/explain?query=sum(m)").1.contains(r#""nodes":"#)
    }

    fn instant(&self, query: &str) -> String {
        url("/api/v1/query", &[("query", query), ("time", &(self.now_ms / 1000).to_string())])
    }

    fn range(&self, query: &str) -> String {
        let [start, end] = [self.now_ms - 30 * MINUTE_MS, self.now_ms].map(|ms| (ms / 1000).to_string());
        url("/api/v1/query_range", &[("query", query), ("start", &start), ("end", &end), ("step", "120")])
    }

    fn paths(&self, expressions: &[&str], selectors: &[&str]) -> Vec<String> {
        let mut paths = vec![self.instant("m[5m]"), "/api/v1/query_exemplars?query=1".into(), "/federate".into()];
        paths.extend(expressions.iter().flat_map(|query| [self.instant(query), self.range(query)]));
        let statements =
            ["SHOW TABLES", "DESCRIBE m", "SELECT team, count(*), max(value) FROM m GROUP BY 1 ORDER BY 1"];
        paths.extend(statements.map(|query| url("/api/v1/sql", &[("query", query)])));
        let of_labels =
            ["labels", "label/team/values", "label/__tenant_id__/values", "label/original___tenant_id__/values"];
        paths.extend(of_labels.map(|route| format!("/api/v1/{route}")));
        paths.extend(of_labels.map(|route| format!("/api/v1/{route}?limit=1")));
        let others = [
            "series",
            "query_exemplars",
            "cardinality/label_names",
            "cardinality/label_values",
            "cardinality/active_series",
        ];
        for &selector in selectors {
            let names = ["team", "__tenant_id__", "original___tenant_id__"].map(|name| ("label_names[]", name));
            let parameters = [["match[]", "query", "selector"].map(|name| (name, selector)), names].concat();
            paths.extend(of_labels.iter().chain(&others).map(|route| url(&format!("/api/v1/{route}"), &parameters)));
            paths.push(url("/federate", &parameters));
        }
        paths
    }

    /// Returns the response to a remote read of `m`.
    fn remote_read(&self, node: &Node, token: &Token, tenants: &str) -> Vec<u8> {
        let mut request = Vec::new();
        let mut query = vec![0x10];
        let mut matcher = Vec::new();
        varint(&mut query, self.now_ms as u64);
        field(&mut matcher, 0x12, b"__name__");
        field(&mut matcher, 0x1a, b"m");
        field(&mut query, 0x1a, &matcher);
        field(&mut request, 0x0a, &query);
        let authorization = token.authorization();
        let headers = [("authorization", authorization.as_str()), ("x-scope-orgid", tenants)];
        let (head, body) =
            exchange("POST /api/v1/read HTTP/1.1", &node.address, &headers, &compress(&request)).unwrap();
        assert!(head.starts_with("http/1.1 200") && body.len() > 100, "{head}");
        body
    }
}

#[test]
fn a_scope_reads_like_a_tenant_that_has_only_its_series() {
    let (node, tenants) = start();
    tenants.check_against_mirrors(&node, &EXPRESSIONS, &SELECTORS);
    let cached_steps = || {
        let metrics = tenants.root.get(&node, "/metrics").1;
        let line =
            metrics.lines().find(|line| line.starts_with(r#"pharos_query_results_cache_steps_total{from="cache"}"#));
        line.map(str::to_owned)
    };
    let before = cached_steps();
    let range = tenants.range("m");
    let cached = read(&node, &tenants.red, "a", &range);
    assert_ne!(cached_steps(), before, "a grant with matchers uses the results cache");
    assert_eq!(cached, read(&node, &tenants.root, "red-a", &range));
}

#[test]
fn a_scope_applies_to_data_files() {
    let flags = [FLAGS[0], "--cluster.partitions=1", "--storage.seal-interval=2m"];
    let node = Node::start(NO_SCRAPES, &flags);
    let tenants = Tenants::set_up_until(std::slice::from_ref(&node), minute_ago(120 * MINUTE_MS));
    for tenant in ["a", "b"] {
        // A newer sample closes the blocks.
        tenants.send_write(&node, tenant, &write_request(&[(&[("__name__", "newer")], &[(now_ms(), 1.0)])]));
    }
    eventually("the series have left the heads", || {
        read(&node, &tenants.root, "a|b", "/api/v1/cardinality/label_names?selector=m")["label_names_count"] == 0
    });
    EXPRESSIONS.iter().for_each(|query| tenants.compare(&node, &tenants.range(query)));
    for route in ["series", "labels", "label/instance/values"] {
        tenants.compare(&node, &format!("/api/v1/{route}?match[]=m"));
    }
}

#[test]
fn a_scope_applies_to_the_series_of_remote_stores() {
    let there = Node::start(NO_SCRAPES, &[]);
    let node = Node::start(&format!("remote_read: [url: '{}']", there.url("/api/v1/read")), &FLAGS);
    let tenants = Tenants::set_up(std::slice::from_ref(&node));
    for (store, targets) in [(&there, 0..8), (&node, 4..TARGETS)] {
        tenants.write(store, "anonymous", targets.map(|target| (stored_labels(target), target)));
    }
    for path in [tenants.range("m"), tenants.instant("absent(missing)"), url("/api/v1/series", &[("match[]", "m")])] {
        assert_eq!(read(&node, &tenants.blue, "anonymous", &path), read(&node, &tenants.root, "blue-a", &path));
        let both = read(&node, &tenants.root, "anonymous|b", &path).to_string().replace("anonymous", "a");
        assert_eq!(both, read(&node, &tenants.root, "a-b", &path).to_string());
    }
}
