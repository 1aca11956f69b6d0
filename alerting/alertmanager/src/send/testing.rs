//! Helpers for the tests of each integration: a receiver configuration, a message, and a fake service on loopback.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use http::HeaderValue;
use http::request::Parts;
use parking_lot::Mutex;
use pharos_fs::InMemory;
use pharos_model::LabelSet;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, respond};
use prometheus::Registry;
use serde_json::Value as Json;
use url::Url;

use super::context::SenderContext;
use super::http::{HttpSender, client};
use super::kinds::{sender, service};
use super::metrics::Metrics;
use super::renderer::Renderer;
use super::request::{Request, Response};
use super::service::Service;
use super::{Message, SendResult, Sender, SenderOptions};
use crate::alerts::{Alert, End};
use crate::config::{Config, Integration};
use crate::matcher::Grammar;
use crate::message::Reason;
use crate::template::Templates;

/// The dependencies of senders in tests.
#[derive(Debug)]
pub(crate) struct TestContext {
    pub(crate) files: Arc<InMemory>,
    pub(super) registry: Registry,
    pub(crate) options: SenderOptions,
}

pub(crate) fn test_context() -> TestContext {
    let files = Arc::new(InMemory::default());
    let http = pharos_http_client::ClientContext {
        fs: files.clone(),
        clock: Arc::new(ManualClock::at(1_000_000)),
        proxies: Default::default(),
        user_agent: HeaderValue::from_static("Pharos/test"),
        servers: None,
    };
    let registry = Registry::new();
    let metrics = Metrics::register(&registry).unwrap();
    TestContext {
        files,
        registry,
        options: SenderOptions { http, metrics, clouds: Default::default(), firewall: None },
    }
}

/// Parses a receiver's only integration, written as in `alertmanager.yml`: `slack_configs: [{...}]`.
pub(super) fn integration(receiver: &str) -> Integration {
    let text = format!("route: {{receiver: r}}\nreceivers:\n- name: r\n  {receiver}");
    let mut config = Config::parse(&text, Path::new("/"), Grammar::default()).unwrap_or_else(|e| panic!("{text}: {e}"));
    config.receivers.remove(0).integrations.remove(0)
}

/// Builds a message with two alerts, `Down{job=a}` and `Down{job=b}`. The first `firing` of them are firing.
pub(crate) fn message(firing: usize) -> Message {
    let alert = |job: &str, end| {
        let labels = LabelSet::from_pairs([("alertname", "Down"), ("job", job)]);
        let annotations = (&BTreeMap::from([("summary", format!("{job} is down"))])).into();
        let generator_url = format!("http://prometheus/{job}").into();
        Arc::new(Alert {
            labels,
            annotations,
            starts_at: 1_000,
            end,
            generator_url,
            updated_at: 1_000,
            offsets: Default::default(),
            rule_labels: None,
        })
    };
    let all = ["a", "b"].into_iter().enumerate();
    let (firing, resolved): (Vec<_>, Vec<_>) = all.partition(|(rank, _)| *rank < firing);
    Message {
        receiver: "r".into(),
        reason: Reason::First,
        firing: firing.into_iter().map(|(_, job)| alert(job, End::Open)).collect(),
        resolved: resolved.into_iter().map(|(_, job)| alert(job, End::Resolved(2_000))).collect(),
        group_key: "{}:{alertname=\"Down\"}".into(),
        group_labels: LabelSet::from_pairs([("alertname", "Down")]),
        route_labels: Arc::default(),
        external_url: "http://am".into(),
        now: 3_000,
        idempotency_key: "key".to_owned(),
        receiver_data: BTreeMap::new(),
    }
}

/// The SHA-256 of the group key of [`message`].
pub(super) const INCIDENT: &str = "af94c9e8f6a3043625e36c6f472fe6be85ac23a9117184ee4cb7b4ad7401a47e";

/// Wraps a service and redirects its requests to a loopback server, because many services have hard-coded URLs.
#[derive(Debug)]
struct LoopbackService {
    service: Box<dyn Service>,
    to: Url,
    requested: Arc<Mutex<Vec<String>>>,
}

#[async_trait::async_trait]
impl Service for LoopbackService {
    async fn authenticate(&self) -> Result<(), SendResult> {
        self.service.authenticate().await
    }

    fn requests(&self, renderer: &Renderer<'_>) -> Result<Vec<Request>, SendResult> {
        self.service.requests(renderer)
    }

    fn alerts_max(&self) -> u64 {
        self.service.alerts_max()
    }

    fn send_result(&self, response: &Response) -> SendResult {
        self.service.send_result(response)
    }

    fn next(&self, renderer: &Renderer<'_>, responses: &[Response]) -> Result<Vec<Request>, SendResult> {
        let mut requests = self.service.next(renderer, responses)?;
        for request in &mut requests {
            let url = Url::parse(request.url.expose()).unwrap();
            self.requested.lock().push(format!("{} {url}", request.method));
            let mut to = self.to.clone();
            to.set_path(url.path());
            to.set_query(url.query());
            request.url = pharos_config::Secret::new(to);
        }
        Ok(requests)
    }
}

/// The requests that a service received, and the result of the attempt.
#[derive(Debug)]
pub(super) struct SentRequests {
    /// The method and URL of each request, before it was redirected to loopback.
    pub(super) requested: Vec<String>,
    pub(super) requests: Vec<Parts>,
    pub(super) bodies: Vec<Json>,
    /// The request bodies as raw strings.
    pub(super) texts: Vec<String>,
    pub(super) send_result: SendResult,
}

impl SentRequests {
    pub(super) fn header(&self, request: usize, name: &str) -> &str {
        self.requests[request].headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

impl TestContext {
    /// Creates a sender in the same way as a node.
    pub(super) fn sender(&self, receiver: &str) -> Result<Arc<dyn Sender>, String> {
        sender(&integration(receiver), &Arc::new(Templates::default()), &self.options)
    }

    /// Sends a message to a fake service that returns `responses`, each a status and a body. The last response is
    /// repeated. Bodies that look like JSON get a JSON content type.
    pub(super) async fn send_to(&self, receiver: &str, message: &Message, responses: &[(u16, &str)]) -> SentRequests {
        let texts = Arc::new(Mutex::new(Vec::new()));
        let responses: Vec<_> = responses.iter().map(|(status, text)| (*status, (*text).to_owned())).collect();
        let seen = texts.clone();
        let server = TestServer::start_reading(move |_, body| {
            let mut seen = seen.lock();
            let (status, text) = responses.get(seen.len()).or(responses.last()).unwrap().clone();
            seen.push(String::from_utf8_lossy(body).into_owned());
            let is_json = text.starts_with(['{', '[']);
            respond(status, if is_json { "application/json; charset=utf-8" } else { "text/html" }, text)
        })
        .await;
        let integration = integration(receiver);
        let (service, timeout) = service(&integration, &self.options).unwrap();
        let requested = Arc::new(Mutex::new(Vec::new()));
        let rerouted = LoopbackService { service, to: server.url("/"), requested: requested.clone() };
        let context = SenderContext::new(integration.kind(), &Arc::new(Templates::default()), &self.options);
        let client = client(integration.http(), &self.options).unwrap();
        let send_result = HttpSender::new(Box::new(rerouted), client, timeout, context).send(message).await;
        let (requested, texts) = (requested.lock().clone(), texts.lock().clone());
        let bodies = texts.iter().map(|text| serde_json::from_str(text).unwrap_or_default()).collect();
        SentRequests { requested, requests: server.requests(), bodies, texts, send_result }
    }
}
