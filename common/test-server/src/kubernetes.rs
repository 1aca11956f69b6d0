//! A fake Kubernetes API server that supports listing and watching objects. It can inject faults: interrupted streams,
//! expired resource versions and error responses. A real Prometheus can use it for discovery.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream;
use http::Response;
use http::request::Parts;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{Body, TestServer, respond, streamed};

const JSON: &str = "application/json";

/// A fake cluster whose objects are changed with [`Cluster::put`] and [`Cluster::delete`]. The server stops when this
/// value is dropped.
#[derive(Debug)]
pub struct Cluster {
    pub server: TestServer,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    version: u64,
    /// The objects, keyed by resource, namespace and name.
    objects: BTreeMap<(String, String, String), Value>,
    events: Vec<Event>,
    /// The oldest resource version from which a watch can start.
    oldest: u64,
    watchers: Vec<Watcher>,
    /// Error responses that are queued for the next requests.
    refusals: Vec<(u16, String)>,
    /// The resources for which all requests are rejected with 403.
    forbidden: Vec<String>,
    /// The bearer token that requests must present, if any.
    token: Option<String>,
    /// The snapshots of all lists that were requested, each with its resource version.
    lists: Vec<(u64, Vec<Value>)>,
    /// The number of pages to serve before one is rejected as expired.
    pages_until_expiry: Option<usize>,
}

#[derive(Clone, Debug)]
struct Event {
    version: u64,
    kind: &'static str,
    resource: String,
    object: Value,
}

#[derive(Debug)]
struct Watcher {
    wanted: Wanted,
    events: UnboundedSender<Bytes>,
}

/// The objects that a request selects.
#[derive(Clone, Debug)]
struct Wanted {
    resource: String,
    /// The namespace, or empty for all namespaces.
    namespace: String,
    labels: Vec<(String, Option<String>)>,
    fields: Vec<(String, String)>,
}

/// The way in which watch streams are interrupted.
#[derive(Clone, Copy, Debug)]
pub enum Cut {
    Between,
    /// The stream ends in the middle of an event.
    Amid,
    /// The stream ends with an error event that reports an expired resource version.
    Expired,
}

impl Cluster {
    pub async fn start() -> Self {
        let state: Arc<Mutex<State>> = Arc::default();
        let answering = state.clone();
        let server = TestServer::start(move |request| answering.lock().respond(request)).await;
        Self { server, state }
    }

    /// Adds the objects of a list in the format of `kubectl get -o json`.
    pub fn put_all(&self, list: &str) {
        let list: Value = serde_json::from_str(list).unwrap();
        list["items"].as_array().unwrap().iter().for_each(|object| self.put(object.clone()));
    }

    /// Adds or updates an object.
    pub fn put(&self, mut object: Value) {
        let mut state = self.state.lock();
        state.version += 1;
        object["metadata"]["resourceVersion"] = state.version.to_string().into();
        let id = id(&object);
        let is_new = state.objects.insert(id.clone(), object.clone()).is_none();
        state.notify_watches(if is_new { "ADDED" } else { "MODIFIED" }, id.0, object);
    }

    /// Deletes an object if it exists.
    pub fn delete(&self, resource: &str, namespace: &str, name: &str) {
        let mut state = self.state.lock();
        if let Some(mut object) = state.objects.remove(&(resource.into(), namespace.into(), name.into())) {
            state.version += 1;
            object["metadata"]["resourceVersion"] = state.version.to_string().into();
            state.notify_watches("DELETED", resource.to_owned(), object);
        }
    }

    /// Closes all watch streams.
    pub fn cut(&self, how: Cut) {
        for watcher in std::mem::take(&mut self.state.lock().watchers) {
            let last = match how {
                Cut::Between => continue,
                Cut::Amid => r#"{"type":"ADDED","object":{"metadata":{"na"#.to_owned(),
                Cut::Expired => format!(
                    "{}\n",
                    json!({"type": "ERROR", "object": status(410, "Expired", "too old resource version")})
                ),
            };
            let _ = watcher.events.send(last.into());
        }
    }

    /// Sends all watches a bookmark event, which carries only the newest resource version.
    pub fn bookmark(&self) {
        let state = self.state.lock();
        let version = state.version.to_string();
        for watcher in &state.watchers {
            let object = json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"resourceVersion": version}, "spec": {"containers": null}});
            let _ = watcher.events.send(format!("{}\n", json!({"type": "BOOKMARK", "object": object})).into());
        }
    }

    /// Discards the event history, so that no watch can resume from an earlier resource version.
    pub fn forget_events(&self) {
        let mut state = self.state.lock();
        state.version += 1;
        (state.oldest, state.events) = (state.version, Vec::new());
    }

    /// Queues an error response for the next request. Repeated calls queue several.
    pub fn refuse(&self, code: u16, message: &str) {
        self.state.lock().refusals.push((code, message.to_owned()));
    }

    /// Rejects all requests for a resource. `NAMESPACE/RESOURCE` limits this to one namespace.
    pub fn forbid(&self, resource: &str) {
        self.state.lock().forbidden.push(resource.to_owned());
    }

    /// Serves `pages` more list pages, then rejects one as expired.
    pub fn expire_page(&self, pages: usize) {
        self.state.lock().pages_until_expiry = Some(pages);
    }

    /// Requires this bearer token in all further requests.
    pub fn want_token(&self, token: &str) {
        self.state.lock().token = Some(token.to_owned());
    }

    /// Returns the number of open watch streams.
    pub fn watches(&self) -> usize {
        let mut state = self.state.lock();
        state.watchers.retain(|watcher| !watcher.events.is_closed());
        state.watchers.len()
    }

    /// Returns the number of requests whose query string contains `text`, or lacks it if `has` is false.
    pub fn count_requests(&self, text: &str, has: bool) -> usize {
        let requests = self.server.requests();
        requests.iter().filter(|request| request.uri.query().unwrap_or_default().contains(text) == has).count()
    }
}

impl State {
    fn notify_watches(&mut self, kind: &'static str, resource: String, object: Value) {
        let event = Event { version: self.version, kind, resource, object };
        self.watchers
            .retain(|watcher| event.line(&watcher.wanted).is_none_or(|line| watcher.events.send(line).is_ok()));
        self.events.push(event);
    }

    fn respond(&mut self, request: &Parts) -> Response<Body> {
        if !self.refusals.is_empty() {
            let (code, message) = self.refusals.remove(0);
            return refusal(code, "", &message);
        }
        if let Some(token) = &self.token
            && request.headers.get("authorization").is_none_or(|shown| shown != format!("Bearer {token}").as_str())
        {
            return refusal(401, "Unauthorized", "Unauthorized");
        }
        if request.uri.path() == "/version" {
            return respond(200, JSON, json!({"major": "1", "minor": "33", "gitVersion": "v1.33.0"}).to_string());
        }
        let query: BTreeMap<String, String> = {
            let url = reqwest::Url::parse(&format!("http://x{}", request.uri)).unwrap();
            url.query_pairs().into_owned().collect()
        };
        let parameter = |name: &str| query.get(name).map(String::as_str).unwrap_or_default();
        let Some(wanted) = Wanted::of(request.uri.path(), parameter("labelSelector"), parameter("fieldSelector"))
        else {
            return refusal(404, "NotFound", "the server could not find the requested resource");
        };
        let of_namespace = format!("{}/{}", wanted.namespace, wanted.resource);
        if self.forbidden.iter().any(|forbidden| *forbidden == wanted.resource || *forbidden == of_namespace) {
            let message = format!("{0} is forbidden: User \"u\" cannot list resource \"{0}\"", wanted.resource);
            return refusal(403, "Forbidden", &message);
        }
        if parameter("sendInitialEvents") == "true" {
            return refusal(422, "Invalid", "sendInitialEvents is forbidden for watch");
        }
        match parameter("watch") {
            "true" | "1" => self.watch(wanted, parameter("resourceVersion").parse().unwrap_or_default()),
            _ => self.list(&wanted, parameter("limit").parse().unwrap_or(usize::MAX), parameter("continue")),
        }
    }

    fn list(&mut self, wanted: &Wanted, limit: usize, next: &str) -> Response<Body> {
        match self.pages_until_expiry.as_mut() {
            Some(0) => {
                self.pages_until_expiry = None;
                return refusal(410, "Expired", "The provided continue parameter is too old");
            }
            Some(left) => *left -= 1,
            None => {}
        }
        // Later pages are served from the snapshot that was taken for the first page.
        let (id, from) = next.split_once('-').map_or((self.lists.len(), 0_usize), |(id, from)| {
            (id.parse().expect("a token of ours"), from.parse().expect("a token of ours"))
        });
        if id == self.lists.len() {
            let found = self.objects.iter().filter(|((resource, ..), object)| wanted.is(resource, object));
            self.lists.push((self.version, found.map(|(_, object)| object.clone()).collect()));
        }
        let (listed, found) = &self.lists[id];
        let page = &found[from..found.len().min(from.saturating_add(limit))];
        let end = from + page.len();
        let next = if end < found.len() { format!("{id}-{end}") } else { String::new() };
        let (kind, version) = kind_of(&wanted.resource);
        let metadata = json!({"resourceVersion": listed.to_string(), "continue": next});
        let list = json!({"kind": format!("{kind}List"), "apiVersion": version, "metadata": metadata, "items": page});
        respond(200, JSON, list.to_string())
    }

    fn watch(&mut self, wanted: Wanted, from: u64) -> Response<Body> {
        if from < self.oldest {
            return refusal(410, "Expired", "too old resource version");
        }
        let (events, coming) = unbounded_channel();
        let missed = self.events.iter().filter(|event| event.version > from);
        missed.filter_map(|event| event.line(&wanted)).for_each(|line| drop(events.send(line)));
        self.watchers.push(Watcher { wanted, events });
        let pieces = stream::unfold(coming, |mut coming: UnboundedReceiver<Bytes>| async move {
            let piece = coming.recv().await?;
            Some((piece, coming))
        });
        streamed(JSON, pieces)
    }
}

impl Event {
    fn line(&self, wanted: &Wanted) -> Option<Bytes> {
        let line = || format!("{}\n", json!({"type": self.kind, "object": self.object})).into();
        wanted.is(&self.resource, &self.object).then(line)
    }
}

impl Wanted {
    fn of(path: &str, labels: &str, fields: &str) -> Option<Self> {
        let parts: Vec<&str> = path.trim_start_matches('/').split('/').collect();
        let rest = match parts.as_slice() {
            ["api", "v1", rest @ ..] => rest,
            ["apis", _, "v1", rest @ ..] => rest,
            _ => return None,
        };
        let (namespace, resource) = match rest {
            ["namespaces", namespace, resource] => (*namespace, *resource),
            [resource] => ("", *resource),
            _ => return None,
        };
        let terms = |text: &str| text.split(',').filter(|term| !term.is_empty()).map(str::to_owned).collect::<Vec<_>>();
        let pair = |term: String| match term.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.trim_start_matches('=').to_owned())),
            None => (term, None),
        };
        let labels = terms(labels).into_iter().map(pair).collect();
        let fields =
            terms(fields).into_iter().map(pair).map(|(name, value)| (name, value.unwrap_or_default())).collect();
        Some(Self { resource: resource.to_owned(), namespace: namespace.to_owned(), labels, fields })
    }

    fn is(&self, resource: &str, object: &Value) -> bool {
        let meta = &object["metadata"];
        let has_label = |(name, wanted): &(String, Option<String>)| match (meta["labels"].get(name), wanted) {
            (Some(value), Some(wanted)) => value == wanted.as_str(),
            (found, None) => found.is_some(),
            (None, Some(_)) => false,
        };
        let has_field = |(path, wanted): &(String, String)| {
            object.pointer(&format!("/{}", path.replace('.', "/"))).is_some_and(|value| value == wanted.as_str())
        };
        self.resource == resource
            && (self.namespace.is_empty() || meta["namespace"] == self.namespace.as_str())
            && self.labels.iter().all(has_label)
            && self.fields.iter().all(has_field)
    }
}

/// The supported resources, each with its kind and API version.
const KINDS: [(&str, &str, &str); 9] = [
    ("nodes", "Node", "v1"),
    ("namespaces", "Namespace", "v1"),
    ("pods", "Pod", "v1"),
    ("services", "Service", "v1"),
    ("endpoints", "Endpoints", "v1"),
    ("endpointslices", "EndpointSlice", "discovery.k8s.io/v1"),
    ("ingresses", "Ingress", "networking.k8s.io/v1"),
    ("replicasets", "ReplicaSet", "apps/v1"),
    ("jobs", "Job", "batch/v1"),
];

fn kind_of(resource: &str) -> (&'static str, &'static str) {
    KINDS.iter().find(|(known, ..)| *known == resource).map_or(("", "v1"), |(_, kind, version)| (*kind, *version))
}

fn id(object: &Value) -> (String, String, String) {
    let kind = object["kind"].as_str().expect("an object has a kind");
    let (resource, ..) = KINDS.iter().find(|(_, known, _)| *known == kind).unwrap_or_else(|| panic!("kind {kind}"));
    let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default().to_owned();
    ((*resource).to_owned(), text("namespace"), text("name"))
}

fn status(code: u16, reason: &str, message: &str) -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure", "message": message, "reason": reason, "code": code})
}

fn refusal(code: u16, reason: &str, message: &str) -> Response<Body> {
    respond(code, JSON, status(code, reason, message).to_string())
}
