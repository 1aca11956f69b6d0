//! Black-box tests of `auth.yml`: tokens, users and their roles.

mod isolation;
mod login;
mod oidc;

use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, binary, eventually, exchange, now_ms, send, write_request};

const ADMIN_API: &str = "--web.enable-admin-api";

/// A token from `pharos auth token`.
#[derive(Clone)]
pub struct Token {
    text: String,
    hash: String,
}

impl Token {
    pub fn new() -> Self {
        let output = binary().args(["auth", "token"]).output().unwrap();
        let [text, line] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Self { text: text.trim().to_owned(), hash: line.trim().strip_prefix("token_sha256: ").unwrap().to_owned() }
    }

    /// Returns the entry of `auth.yml` that gives this token one role.
    pub fn with_role(&self, role: &str, tenants: &[&str]) -> Value {
        self.with_grants(&json!([{"roles": [role], "tenants": tenants}]))
    }

    pub fn with_grants(&self, grants: &Value) -> Value {
        json!({"name": self.hash[..8], "token_sha256": self.hash, "grants": grants})
    }

    pub fn authorization(&self) -> String {
        format!("Bearer {}", self.text)
    }

    pub fn send(&self, node: &Node, request: &str, headers: &[(&str, &str)], body: &[u8]) -> (u16, String) {
        let authorization = self.authorization();
        let headers = [headers, &[("authorization", &authorization)]].concat();
        send(&format!("{request} HTTP/1.1"), &node.address, &headers, body).unwrap()
    }

    pub fn get(&self, node: &Node, path: &str) -> (u16, String) {
        self.send(node, &format!("GET {path}"), &[], b"")
    }

    /// Writes one sample of a metric, and returns the status.
    pub fn write(&self, node: &Node, metric: &str) -> u16 {
        let body = write_request(&[(&[("__name__", metric)], &[(now_ms(), 1.0)])]);
        self.send(node, "POST /api/v1/write", &WRITE_HEADERS, &body).0
    }

    /// Replaces the version `expected` of `auth.yml`.
    pub fn push(&self, node: &Node, expected: u64, document: &str) -> (u16, String) {
        self.send(node, &format!("PUT /api/v1/config/documents/auth.yml?expected={expected}"), &[], document.as_bytes())
    }

    /// Stores the token in a folder, and returns the flag that makes it the operator's.
    fn operator_flag(&self, folder: &Path) -> String {
        std::fs::write(folder.join("operator.token"), format!("{}\n", self.text)).unwrap();
        format!("--auth.operator-token-file={}", folder.join("operator.token").display())
    }
}

pub fn document(identities: &[Value]) -> String {
    json!({"identities": identities}).to_string()
}

fn basic(user: &str, password: &str) -> String {
    use base64::Engine as _;
    format!("Basic {}", base64::prelude::BASE64_STANDARD.encode(format!("{user}:{password}")))
}

fn get_with(node: &Node, path: &str, authorization: &str) -> (u16, String) {
    send(&format!("GET {path} HTTP/1.1"), &node.address, &[("authorization", authorization)], b"").unwrap()
}

#[test]
fn a_token_selects_its_tenant_and_ends_with_the_next_version() {
    let mut node = Node::start(NO_SCRAPES, &[ADMIN_API]);
    let [operator, writer, reader, of_two] = [(); 4].map(|()| Token::new());
    let mut identities = vec![writer.with_role("write", &["a"]), of_two.with_role("read", &["a", "b"])];
    let (status, body) = operator.push(&node, 0, &document(&identities));
    assert!(status == 400 && body.contains("nobody could change it again"), "{status} {body}");
    identities.extend([operator.with_role("operator", &[]), reader.with_role("read", &["a"])]);
    assert_eq!(operator.push(&node, 0, &document(&identities)).0, 200);
    assert_eq!(writer.write(&node, "of_a"), 204);

    node.kill();
    node.restart();
    let names = "/api/v1/label/__name__/values";
    let (head, _) = exchange(&format!("GET {names} HTTP/1.1"), &node.address, &[], b"").unwrap();
    assert!(head.starts_with("http/1.1 401") && head.contains("\nwww-authenticate: basic"), "{head}");
    assert!(reader.get(&node, names).1.contains("of_a"));
    assert!(get_with(&node, names, &basic("anyone", &reader.text)).1.contains("of_a"));
    assert_eq!(get_with(&node, names, &format!("Bearer {}", reader.hash)).0, 401);
    assert_eq!(of_two.get(&node, names).0, 400);
    let of = |tenant| of_two.send(&node, &format!("GET {names}"), &[("x-scope-orgid", tenant)], b"");
    assert!(of("a").1.contains("of_a"));
    let (status, body) = of("b");
    assert!(status == 200 && body.contains(r#""data":[]"#) && body.contains("does not exist"), "{status} {body}");
    let repeated = [("x-scope-orgid", ""), ("x-scope-orgid", "b")];
    assert_eq!(reader.send(&node, &format!("GET {names}"), &repeated, b"").0, 400);

    identities.pop();
    assert_eq!(operator.push(&node, 1, &document(&identities)).0, 200);
    assert_eq!(reader.get(&node, names).0, 401);
    assert_eq!(operator.push(&node, 2, "").0, 400);
    assert_eq!(operator.send(&node, "PUT /api/v1/config/documents/auth.yml?expected=2&force=true", &[], b"").0, 200);
    assert_eq!(node.get(names).0, 200);
}

#[test]
fn the_mode_report_changes_no_response() {
    let node = Node::start(NO_SCRAPES, &[ADMIN_API]);
    let [writer, reader] = [(); 2].map(|()| Token::new());
    let identities = [writer.with_role("write", &["a"]), reader.with_role("read", &["a"])];
    assert_eq!(writer.push(&node, 0, &json!({"mode": "report", "identities": identities}).to_string()).0, 200);
    assert_eq!((writer.write(&node, "one"), reader.write(&node, "two")), (204, 204));
    assert_eq!(node.number("one + two", None), Some(2.0));
    let metrics = node.get("/metrics").1;
    assert!(metrics.contains("\npharos_auth_refused_total{mode=\"report\",reason=\"role\"} 1\n"), "{metrics}");
    let log = node.wait_for_log("this request needs the role write");
    assert!(log.contains(&reader.hash[..8]) && !log.contains(&reader.text), "{log}");
}

#[test]
fn a_required_document_closes_the_node_until_the_operator_pushes_it() {
    let folder = tempfile::tempdir().unwrap();
    let operator = Token::new();
    let writer = Token::new();
    let flags = [ADMIN_API, "--auth.required", &operator.operator_flag(folder.path())];
    let node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    assert_eq!((writer.write(&node, "a"), node.get("/metrics").0), (503, 503));

    let file = folder.path().join("auth.yml");
    let client = folder.path().join("client.yml");
    let policy = json!({"public_metrics": true, "identities": [writer.with_role("write", &["*"])]});
    std::fs::write(&file, policy.to_string()).unwrap();
    std::fs::write(&client, "authorization: {credentials_file: operator.token}\n").unwrap();
    assert!(binary().args(["check", "auth"]).arg(&file).status().unwrap().success());
    let mut push = binary();
    push.args(["cluster", "config", "push", "auth.yml"]).arg(&file).arg(format!("--url={}", node.url("")));
    assert!(!push.output().unwrap().status.success());
    let pushed = push.arg(format!("--http.config.file={}", client.display())).output().unwrap();
    assert!(pushed.status.success(), "{pushed:?}");
    assert_eq!((writer.write(&node, "a"), node.get("/metrics").0), (204, 200));
}

#[test]
fn users_of_the_web_configuration_get_grants_and_tokens_need_no_password() {
    let folder = tempfile::tempdir().unwrap();
    let web = folder.path().join("web.yml");
    let hash = bcrypt::hash("one", 4).unwrap();
    std::fs::write(&web, json!({"basic_auth_users": {"reader": hash, "stranger": hash}}).to_string()).unwrap();
    let flags = [ADMIN_API, "--web.open-health-checks", &format!("--web.config.file={}", web.display())];
    let node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    let [operator, writer] = [(); 2].map(|()| Token::new());
    let user = json!({"name": "reader", "user": "reader", "grants": [{"roles": ["read"], "tenants": ["a"]}]});
    let identities = [user, operator.with_role("operator", &[]), writer.with_role("write", &["a"])];
    let push = |expected: u64, mode: &str| {
        let line = format!("PUT /api/v1/config/documents/auth.yml?expected={expected} HTTP/1.1");
        let body = json!({"mode": mode, "identities": identities}).to_string();
        send(&line, &node.address, &[("authorization", &basic("stranger", "one"))], body.as_bytes()).unwrap().0
    };
    assert_eq!(push(0, "report"), 200);
    assert_eq!(writer.write(&node, "of_a"), 401, "nothing would confine the token");
    assert_eq!(node.get("/query").0, 401, "the browser asks for the password");
    assert_eq!(push(1, "enforce"), 200);
    let statuses = ["/", "/query", "/assets/main.js", "/version", "/metrics"].map(|path| node.get(path).0);
    assert_eq!(statuses, [302, 200, 200, 401, 401]);
    for login in [basic("reader", "two"), basic("stranger", "one")] {
        let headers = [("x-requested-with", "XMLHttpRequest"), ("authorization", login.as_str())];
        let (head, _) = exchange("GET /api/v1/status/identity HTTP/1.1", &node.address, &headers, b"").unwrap();
        assert!(head.starts_with("http/1.1 401") && !head.contains("www-authenticate"), "{head}");
    }
    let (_, body) = get_with(&node, "/api/v1/status/identity", &basic("reader", "one"));
    let identity = json!({"name": "reader", "grants": [{"role": "read", "tenant": "a"}]});
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["data"]["identity"], identity);
    assert_eq!((writer.write(&node, "of_a"), Token::new().write(&node, "of_a")), (204, 401));
    let query = |user, password| get_with(&node, "/api/v1/query?query=of_a", &basic(user, password));
    assert!(query("reader", "one").1.contains("of_a"));
    assert_eq!(
        (query("reader", "two").0, query("stranger", "one").0, query("reader", &writer.text).0),
        (401, 401, 403)
    );
}

#[test]
fn without_a_policy_the_operator_token_replaces_a_password_and_no_password_replaces_it() {
    let folder = tempfile::tempdir().unwrap();
    let web = folder.path().join("web.yml");
    std::fs::write(&web, json!({"basic_auth_users": {"ann": bcrypt::hash("one", 4).unwrap()}}).to_string()).unwrap();
    let operator = Token::new();
    let files = [format!("--web.config.file={}", web.display()), operator.operator_flag(folder.path())];
    let node =
        Node::start_in(folder.path(), NO_SCRAPES, &[ADMIN_API, "--web.open-health-checks", &files[0], &files[1]]);
    let status = |authorization: &str| {
        let headers = [("x-forwarded-for", "192.0.2.1"), ("authorization", authorization)];
        send("GET /api/v1/status/retention HTTP/1.1", &node.address, &headers, b"").unwrap().0
    };
    assert_eq!(status(&format!("Bearer {}", operator.text)), 200);
    assert_eq!(status(&format!("Bearer {}", Token::new().text)), 401);
    assert_eq!(status(&basic("ann", "one")), 401);
}

#[test]
fn roles_apply_below_a_route_prefix() {
    let node = Node::start_below("/prometheus", &[ADMIN_API, "--web.route-prefix=/prometheus"]);
    let [operator, reader] = [(); 2].map(|()| Token::new());
    let policy = document(&[operator.with_role("operator", &[]), reader.with_role("read", &["a"])]);
    let push = "PUT /prometheus/api/v1/config/documents/auth.yml?expected=0";
    assert_eq!(operator.send(&node, push, &[], policy.as_bytes()).0, 200);
    for (path, without, with) in [
        ("/prometheus/-/ready", 200, 200),
        ("/prometheus/", 302, 302),
        ("/prometheus/api/v1/labels", 401, 200),
        ("/prometheus/prometheus/api/v1/labels", 401, 200),
        ("/prometheus/api/v1/status/flags", 401, 403),
        ("/api/v1/labels", 401, 404),
    ] {
        assert_eq!((node.get(path).0, reader.get(&node, path).0), (without, with), "{path}");
    }
}

#[test]
fn without_the_admin_api_a_tenant_reaches_only_its_own_queries() {
    let node = Node::start(NO_SCRAPES, &[]);
    let send_as = |tenant: &str, request: &str| {
        send(&format!("{request} HTTP/1.1"), &node.address, &[("x-scope-orgid", tenant)], b"").unwrap()
    };
    let listed = |tenant: &str, list: &str| {
        serde_json::from_str::<Value>(&send_as(tenant, &format!("GET /api/v1/status/{list}")).1).unwrap()["data"].take()
    };
    let long = "GET /api/v1/query_range?query=stddev_over_time(vector(time())[6h:1s])&start=0&end=10900&step=1";
    std::thread::scope(|scope| {
        let running = scope.spawn(|| send_as("a", long));
        let is_slow = || listed("a", "active_queries")[0]["duration"].as_str().is_some_and(|it| !it.starts_with("0."));
        eventually("the query has run for a second", is_slow);
        let id = listed("a", "active_queries")[0]["id"].take();
        let cancel = format!("POST /api/v1/status/active_queries/cancel?id={}", id.as_str().unwrap());
        assert_eq!((listed("b", "active_queries"), send_as("b", &cancel).0), (json!([]), 404));
        assert_eq!((send_as("a", &cancel).0, running.join().unwrap().0), (200, 499));
        assert_eq!((&listed("a", "slow_queries")[0]["id"], listed("b", "slow_queries")), (&id, json!([])));
    });
}
