//! Tests against a mock agent on loopback that has mutable state and supports blocking queries.

use std::sync::Arc;

use pharos_test_server::{Body, TestServer, respond, streamed};
use pharos_watch::Latest;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::super::Discovery;
use super::super::tests::promtool::assert_labels;
use super::super::tests::{await_targets, job, options, sample};

const INSTANCES: &str = include_str!("../../testdata/consul/health.json");

/// The mock agent's state: one index for all data, and the responses by path.
#[derive(Clone)]
struct State {
    index: u64,
    status: u16,
    responses: Value,
}

struct Agent {
    state: Arc<watch::Sender<State>>,
    server: TestServer,
}

impl Agent {
    async fn start(responses: Value) -> Self {
        let state = Arc::new(watch::Sender::new(State { index: 7, status: 200, responses }));
        let known = state.clone();
        let server = TestServer::start(move |request| handle_request(&known, request)).await;
        Self { state, server }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(|state| {
            change(state);
            state.index += 1;
        });
    }

    fn config(&self, more: &str) -> String {
        format!("consul_sd_configs: [{{server: '{}', refresh_interval: 1ms, {more}}}]", self.server.address)
    }
}

fn handle_request(state: &Arc<watch::Sender<State>>, request: &http::request::Parts) -> http::Response<Body> {
    let now = state.latest();
    let path = request.uri.path().to_owned();
    let requested = |name: &str| {
        let pairs = request.uri.query().unwrap_or_default().split('&');
        pairs.filter_map(|pair| pair.split_once('=')).find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
    };
    if now.status != 200 {
        return respond(now.status, "text/plain", "rpc error: No cluster leader");
    }
    let find = move |responses: &Value| responses.get(&path).cloned().unwrap_or_else(|| json!([])).to_string();
    let mut response;
    if requested("index") == Some(now.index.to_string()) {
        let mut changes = state.subscribe();
        let later = async move { changes.wait_for(|state| state.index > now.index).await.unwrap().responses.clone() };
        response = streamed("application/json", futures::stream::once(async move { find(&later.await).into() }));
        response.headers_mut().insert("x-consul-index", (now.index + 1).into());
    } else {
        response = respond(200, "application/json", find(&now.responses));
        response.headers_mut().insert("x-consul-index", now.index.into());
    }
    response
}

fn instance(port: u16) -> Value {
    json!([{"Node": {"Node": "n", "Address": "10.0.0.1"}, "Service": {"ID": "i", "Port": port, "Tags": null}, "Checks": []}])
}

fn shown(service: &str, port: u16) -> String {
    format!(
        "{{__address__=\"10.0.0.1:{port}\", __meta_consul_address=\"10.0.0.1\", __meta_consul_dc=\"dc1\", \
         __meta_consul_health=\"passing\", __meta_consul_node=\"n\", __meta_consul_service=\"{service}\", \
         __meta_consul_service_id=\"i\", __meta_consul_service_port=\"{port}\", __meta_consul_tags=\",,\"}}"
    )
}

#[tokio::test]
async fn labels_are_those_of_prometheus() {
    let agent = Agent::start(json!({
        "/v1/agent/self": {"Config": {"Datacenter": "dc1"}},
        "/v1/catalog/services": {"web": ["a", "b"], "db": ["a"], "consul": []},
        "/v1/health/service/web": serde_json::from_str::<Value>(INSTANCES).unwrap(),
        "/v1/health/service/db": instance(5432),
    }))
    .await;
    assert_labels("consul/all", &agent.config("")).await;
    assert_labels("consul/tagged", &agent.config("tags: [b, a], tag_separator: ';'")).await;
    assert_labels("consul/named", &agent.config("services: [db], datacenter: dc2")).await;
}

#[tokio::test]
async fn changes_are_followed_and_failures_change_nothing() {
    let agent = Agent::start(json!({
        "/v1/agent/self": {"Config": {"Datacenter": "dc1"}},
        "/v1/catalog/services": {"a": [], "b": null},
        "/v1/health/service/a": instance(1),
        "/v1/health/service/b": instance(2),
    }))
    .await;
    let (options, registry) = options();
    let discovery = Discovery::start(options);
    let config = agent.config("token: t, namespace: team, node_meta: {rack: r1}, health_filter: 'x == 1'");
    discovery.apply(&[job(&format!("{{job_name: c, {config}}}"))]).await;
    let mut targets = discovery.targets();
    await_targets(&mut targets, "c", &format!("{}\n{}", shown("a", 1), shown("b", 2))).await;
    let requests = agent.server.requests();
    assert!(requests.iter().all(|request| request.headers["x-consul-token"] == "t"));
    let first = requests.iter().find(|request| request.uri.path().ends_with("/a")).unwrap();
    assert_eq!(first.uri.query(), Some("ns=team&stale=&node-meta=rack%3Ar1&filter=x+%3D%3D+1"));

    agent.change(|state| state.responses["/v1/health/service/a"] = instance(3));
    await_targets(&mut targets, "c", &format!("{}\n{}", shown("a", 3), shown("b", 2))).await;

    assert!(sample(&registry, "prometheus_sd_consul_rpc_failures_total 0"));
    agent.change(|state| state.status = 500);
    while sample(&registry, "prometheus_sd_consul_rpc_failures_total 0") {
        tokio::task::yield_now().await;
    }
    await_targets(&mut targets, "c", &format!("{}\n{}", shown("a", 3), shown("b", 2))).await;

    // The agent comes back with an older index, as after a snapshot restore.
    agent.state.send_modify(|state| {
        *state = State { index: 2, status: 200, responses: state.responses.clone() };
        state.responses["/v1/catalog/services"] = json!({"b": []});
    });
    await_targets(&mut targets, "c", &shown("b", 2)).await;
    agent.change(|state| state.responses["/v1/health/service/b"] = json!([]));
    await_targets(&mut targets, "c", "").await;
}
