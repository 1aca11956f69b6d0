//! Keeps a copy of the objects of any resource up to date, for purposes other than the discovery of targets.
//!
//! Invariant: an object leaves a mirror only after a delete event or a complete list, and never after an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::StatusCode;
use pharos_watch::Latest;
use serde_json::Value;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tracing::warn;

use super::EVENTS_QUEUED_MAX;
use super::backoff::BackoffOptions;
use super::follow::Follower;
use super::kind::Kind;
use super::plan::Watch;
use super::reader::KubernetesClient;
use super::store::Event;

/// The objects that a mirror holds.
#[derive(Clone, Copy, Debug)]
pub struct Resources<'a> {
    /// For example, `v1` or `monitoring.coreos.com/v1`.
    pub api_version: &'static str,
    pub resource: &'static str,
    /// `None` means all namespaces.
    pub namespace: Option<&'a str>,
    pub name: Option<&'a str>,
}

/// Lists and watches objects until it is dropped.
#[derive(Debug)]
pub struct Mirror {
    state: watch::Receiver<Arc<Mirrored>>,
    _tasks: JoinSet<()>,
}

#[derive(Clone, Debug, Default)]
pub struct Mirrored {
    /// The objects by namespace and name, without their status and annotations.
    pub objects: BTreeMap<(String, String), Arc<Value>>,
    /// Whether `objects` comes from a complete list.
    pub is_listed: bool,
    /// Why `objects` may be out of date.
    pub error: Option<String>,
    /// The HTTP status of that error. It is 404 if the cluster does not define the resource.
    pub status: Option<StatusCode>,
}

impl KubernetesClient {
    pub fn mirror(&self, resources: Resources<'_>) -> Mirror {
        let Resources { api_version, resource, namespace, name } = resources;
        let watch = Watch {
            kind: Kind::Mirrored { api_version, resource },
            namespace: namespace.map(str::to_owned),
            label_selector: String::new(),
            field_selector: name.map(|name| format!("metadata.name={name}")).unwrap_or_default(),
            is_optional: false,
        };
        let path = format!("{}/{}", watch.kind.path(namespace), name.unwrap_or_default());

        let (events, mut received) = mpsc::channel(EVENTS_QUEUED_MAX);
        let (publish, state) = watch::channel(Arc::<Mirrored>::default());
        let mut tasks = JoinSet::new();
        let follower: Follower<Value> =
            Follower { api: self.0.clone(), watch, number: 0, pace: BackoffOptions::default(), events };
        tasks.spawn(follower.run());
        tasks.spawn(async move {
            while let Some((_, event)) = received.recv().await {
                publish.send_modify(|state| apply(state, event, &path));
            }
        });

        Mirror { state, _tasks: tasks }
    }

    pub async fn create_event(&self, event: &Value) -> Result<(), String> {
        let path = format!("/api/v1/namespaces/{}/events", event["metadata"]["namespace"].as_str().unwrap_or_default());
        self.0.create(&path, event).await.map_err(|error| error.to_string())
    }
}

impl Mirror {
    /// Returns the current state, which stays the same `Arc` until something changes.
    pub fn state(&self) -> Arc<Mirrored> {
        self.state.latest()
    }
}

impl Mirrored {
    /// Returns whether the first request has had a response or has failed.
    pub fn is_settled(&self) -> bool {
        self.is_listed || self.error.is_some()
    }
}

fn apply(state: &mut Arc<Mirrored>, event: Event<Value>, path: &str) {
    let key = |object: &Value| {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        (text("namespace"), text("name"))
    };

    match event {
        Event::Listed(objects) => {
            let objects = objects.into_iter().map(|object| (key(&object), Arc::new(object))).collect();
            *state = Arc::new(Mirrored { objects, is_listed: true, ..Mirrored::default() });
        }
        Event::Changed(object) if state.objects.get(&key(&object)).is_none_or(|known| **known != object) => {
            Arc::make_mut(state).objects.insert(key(&object), Arc::new(object));
        }
        Event::Gone(object) => drop(Arc::make_mut(state).objects.remove(&key(&object))),
        Event::Watching if state.error.is_some() => {
            let state = Arc::make_mut(state);
            (state.error, state.status) = (None, None);
        }
        // The text differs between attempts, because it has the URL.
        Event::Failed { error, status } if state.error.is_none() || state.status != status => {
            if state.error.is_none() {
                warn!(path, error, "cannot read Kubernetes objects, keeping the known ones and retrying");
            }
            let state = Arc::make_mut(state);
            (state.error, state.status) = (Some(error), status);
        }
        _ => {}
    }
}
