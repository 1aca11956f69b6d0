//! Service discovery for Kubernetes.
//!
//! [`plan`] determines which objects a configuration needs. One [`follow::Follower`] per object kind lists and watches
//! them through [`api`]. [`store`] keeps the relevant fields, builds [`groups`] from them, and rebuilds a group when
//! one of its inputs changes. A single task connects these parts and reports bursts of changes as one update.

mod access;
mod api;
mod backoff;
mod cache;
mod exec;
mod follow;
mod groups;
mod kind;
mod labels;
pub mod mirror;
mod object;
mod plan;
pub(super) mod reader;
mod store;
#[cfg(test)]
mod tests;

use std::time::Duration;

use pharos_config::discovery::{AttachMetadata, KubernetesSdConfig};
use pharos_model::metrics;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::info;

use access::Access;
pub use access::ServiceAccount;
use api::Api;
use backoff::BackoffOptions;
use follow::Follower;
use kind::Kind;
use plan::Watch;
use store::{Change, Event, Store};

use super::DiscoveryOptions;
use super::discoverer::{Discoverer, DiscovererError, Reporter};

/// Capacity of the event queue. Watches wait while it is full.
const EVENTS_QUEUED_MAX: usize = 256;
/// Maximum number of groups that are built before yielding to other tasks.
const GROUPS_AT_ONCE_MAX: usize = 32;

pub(super) struct KubernetesDiscovery {
    api: Api,
    kind: Kind,
    attach: AttachMetadata,
    watches: Vec<Watch>,
    pace: BackoffOptions,
}

impl Discoverer for KubernetesDiscovery {
    type Config = KubernetesSdConfig;
    const NAME: &'static str = "kubernetes";

    fn new(config: KubernetesSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let access = Access::new(&config, &options.service_account, &*options.context.fs);
        let access = access.map_err(|error| DiscovererError::Access(error.into()))?;
        if config.api_server.is_none() && config.kubeconfig_file.is_empty() {
            info!("Using pod service account via in-cluster config");
        }
        let role = config.role.expect("a configuration without role is refused");
        let watches = plan::watches(&config, role, access.own_namespace.as_deref());
        let api = Api::new(access, options)?;
        Ok(Self { api, kind: Kind::of(role), attach: config.attach_metadata, watches, pace: BackoffOptions::default() })
    }

    async fn run(self, reporter: Reporter) {
        let (sender, mut events) = mpsc::channel(EVENTS_QUEUED_MAX);
        let mut store = Store::new(self.kind, self.attach, &self.watches);
        let mut followers = JoinSet::new();

        for (number, watch) in self.watches.into_iter().enumerate() {
            let api = self.api.clone();
            let events = sender.clone();
            followers.spawn(Follower { api, watch, number, pace: self.pace, events }.run());
        }

        let mut has_reported = false;
        let mut pause = Duration::ZERO;
        let mut due = Instant::now();
        loop {
            let wants_report = store.is_stale() || (store.is_complete() && !has_reported);
            if wants_report && Instant::now() >= due {
                let mut is_changed = !has_reported;
                while store.is_stale() {
                    is_changed |= store.make(GROUPS_AT_ONCE_MAX);
                    tokio::task::yield_now().await;
                }
                if is_changed && !reporter.report(store.groups()).await {
                    return;
                }

                has_reported = true;
                // Back off if this report had to wait for the previous pause, or came soon after it.
                pause = self.pace.join(pause, Instant::now() < due + pause);
                due = Instant::now() + pause;
                continue;
            }

            let event = match wants_report {
                true => tokio::time::timeout_at(due, events.recv()).await,
                false => Ok(events.recv().await),
            };
            // The pause has elapsed, so the next iteration rebuilds the groups.
            let Ok(event) = event else { continue };
            let (number, event): (usize, Event) = event.expect("a sender is kept");
            store.apply(number, event, |kind, change| self.api.metrics.count(self.kind, kind, change));
        }
    }
}

/// Kubernetes metrics, named as in Prometheus.
#[derive(Clone, Debug)]
pub(super) struct KubernetesMetrics {
    events: IntCounterVec,
    pub(super) failures: IntCounter,
    pub(super) requests: IntCounterVec,
}

impl KubernetesMetrics {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let events = Opts::new("prometheus_sd_kubernetes_events_total", "The number of Kubernetes events handled.");
        let requests = Opts::new(
            "prometheus_sd_kubernetes_http_request_total",
            "Total number of HTTP requests to the Kubernetes API by status code.",
        );
        let metrics = Self {
            events: metrics::register(registry, IntCounterVec::new(events, &["role", "event"])?)?,
            failures: metrics::counter(
                registry,
                "prometheus_sd_kubernetes_failures_total",
                "The number of failed WATCH/LIST requests.",
            )?,
            requests: metrics::register(registry, IntCounterVec::new(requests, &["status_code"])?)?,
        };

        for kind in [Kind::Node, Kind::Pod, Kind::Service, Kind::Endpoints, Kind::EndpointSlice, Kind::Ingress] {
            Change::ALL.iter().for_each(|change| metrics.count_by(kind, *change, 0));
        }
        Ok(metrics)
    }

    /// Counts a change to an object of kind `kind` while discovering objects of kind `target`. Nodes and pods that only
    /// contribute labels are not counted, except for pod updates.
    fn count(&self, target: Kind, kind: Kind, change: Change) {
        let is_counted = match kind {
            Kind::Node => target == Kind::Node,
            Kind::Pod => target == Kind::Pod || change == Change::Update,
            _ => true,
        };
        if is_counted {
            self.count_by(kind, change, 1);
        }
    }

    fn count_by(&self, kind: Kind, change: Change, events: u64) {
        if let Some(role) = kind.role() {
            self.events.with_label_values(&[role.as_str(), change.name()]).inc_by(events);
        }
    }
}
