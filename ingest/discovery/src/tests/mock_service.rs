//! Mock services that replay response fixtures from `testdata`.
//!
//! Responses are keyed by path and then by what distinguishes the requests: fragments of the query, body or action,
//! separated by ` & `. The longest matching key wins. Non-JSON responses for a service without targets have the key
//! prefix `empty `. Requests that must never fail are marked with `always`.

use std::collections::BTreeSet;

use ::http::Response;
use ::http::request::Parts;
use bytes::Bytes;
use pharos_http_client::cloud::Clouds;
use pharos_test_server::{Body, TestServer, respond};
use pharos_watch::{Latest, TakeLatest};
use prometheus::Registry;
use serde_json::Value;
use tokio::sync::watch;

use super::super::{Discovery, DiscoveryOptions, TargetSets};
use super::{await_failures, await_refreshes, job, options};

/// Returns a handler that serves the fixture for a path, and 404 for unknown paths.
pub(crate) fn recorded_responses(responses: &str) -> impl Fn(&Parts) -> Response<Body> + Send + Sync + 'static {
    let responses: Value = serde_json::from_str(responses).unwrap();
    move |request| handle_request(&responses, State::Whole, request, &Bytes::new())
}

/// How the mock service behaves.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum State {
    Whole,
    Fails,
    /// Cuts off its responses midway.
    Half,
    /// Never responds.
    Silent,
    /// Reports no targets.
    Empty,
}

/// A mock service on loopback.
pub(crate) struct Service {
    pub(crate) server: TestServer,
    /// The behaviour, and the only request that it applies to. `None` means all requests.
    state: watch::Sender<(State, Option<String>)>,
    /// All distinct requests received so far.
    requests: watch::Sender<BTreeSet<String>>,
}

impl Service {
    /// Starts a service with the fixtures from the directory `name` in `testdata`.
    pub(crate) async fn start(name: &str) -> Self {
        let path = format!("{}/testdata/{name}/answers.json", env!("CARGO_MANIFEST_DIR"));
        Self::responding(serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()).await
    }

    pub(crate) async fn responding(responses: Value) -> Self {
        let (state, now) = watch::channel((State::Whole, None));
        let requests = watch::Sender::new(BTreeSet::new());
        let seen = requests.clone();
        let server = TestServer::start_reading(move |request, body| {
            let requested = format!("{} {:?} {body:?}", request.uri, request.headers.get("x-amz-target"));
            let (state, only) = now.latest();
            let state = if only.is_none_or(|only: String| only == requested) { state } else { State::Whole };
            seen.send_modify(|seen| _ = seen.insert(requested));
            handle_request(&responses, state, request, body)
        });
        Self { server: server.await, state, requests }
    }

    /// Returns options that redirect a mechanism's cloud requests to this service.
    pub(crate) fn options(&self) -> (DiscoveryOptions, Registry) {
        let (mut options, registry) = options();
        options.clouds = Clouds::at(self.server.url("/"), |_| None);
        (options, registry)
    }

    /// Asserts that a mechanism keeps its targets when all requests or any single request fails, and that only an empty
    /// list removes them.
    pub(crate) async fn assert_lasting(&self, config: &str) {
        let (mechanism, _) = config.split_once("_sd_configs").unwrap();
        self.requests.send_modify(BTreeSet::clear);
        let (options, registry) = self.options();
        let discovery = Discovery::start(options);
        let config = config.replacen("[{", "[{refresh_interval: 5ms, ", 1);
        discovery.apply(&[job(&format!("{{job_name: k, {config}}}"))]).await;
        let mut targets = discovery.targets();
        let count = |sets: &TargetSets| sets["k"].iter().map(|group| group.targets.len()).sum::<usize>();
        let all = count(&targets.wait_for(|sets| count(sets) > 0).await.unwrap());
        let requests = self.requests.latest();
        for state in [State::Fails, State::Half, State::Silent] {
            self.state.send_replace((state, None));
            await_failures(&registry, mechanism, "k").await;
            assert_eq!(count(&targets.take_latest()), all, "{mechanism}: {state:?}");
            for request in &requests {
                self.state.send_replace((state, Some(request.clone())));
                // The refresh may still succeed, because some responses are cached and some only add labels.
                await_refreshes(&registry, mechanism, "k").await;
                assert_eq!(count(&targets.take_latest()), all, "{mechanism}: {state:?} of {request}");
            }
        }
        self.state.send_replace((State::Empty, None));
        targets.wait_for(|sets| count(sets) == 0).await.unwrap();
        self.state.send_replace((State::Whole, None));
    }
}

fn handle_request(responses: &Value, state: State, request: &Parts, body: &Bytes) -> Response<Body> {
    let header = |name: &str| request.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let Some(pages) = responses.get(request.uri.path()) else { return respond(404, "application/json", "{}") };
    let body = String::from_utf8_lossy(body);
    let requested = [request.uri.query().unwrap_or_default(), header("x-amz-target"), &body].join(" ");
    let state = if pages.get("always").is_some() { State::Whole } else { state };
    let whole = || page(pages, "", &requested).unwrap_or_else(|| panic!("no answer to {requested:?}"));
    let page = match state {
        State::Empty => page(pages, "empty ", &requested).cloned().unwrap_or_else(|| emptied(whole())),
        _ => whole().clone(),
    };
    let text = page.as_str().map_or_else(|| page.to_string(), str::to_owned);
    let text = text.replace("http://SERVER", &format!("http://{}", header("host")));
    // OpenStack responds with 201 when it creates a token.
    let status = if request.uri.path().ends_with("/auth/tokens") { 201 } else { 200 };
    let mut response = match state {
        State::Whole | State::Empty => respond(status, "application/json", text),
        State::Fails => respond(500, "text/plain", "no"),
        State::Half => respond(200, "application/json", text[..text.len() / 2].to_owned()),
        State::Silent => respond(200, "application/json", ""),
    };
    response.headers_mut().insert("x-subject-token", "token".parse().unwrap());
    response
}

/// Returns the response with the longest key that matches the request.
fn page<'a>(pages: &'a Value, kind: &str, requested: &str) -> Option<&'a Value> {
    let pages = pages.as_object()?.iter().filter_map(|(key, page)| Some((key.strip_prefix(kind)?, page)));
    let pages = pages.filter(|(key, _)| key.split(" & ").all(|part| requested.contains(part)));
    pages.max_by_key(|(key, _)| key.len()).map(|(_, page)| page)
}

/// Returns `value` with all lists emptied.
fn emptied(value: &Value) -> Value {
    match value {
        Value::Array(_) => Value::Array(Vec::new()),
        Value::Object(fields) => fields.iter().map(|(key, value)| (key.clone(), emptied(value))).collect(),
        value => value.clone(),
    }
}
