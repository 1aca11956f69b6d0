//! Service discovery for Consul. Each service is a target group, and its instances are the targets.
//!
//! The agent is watched with blocking queries ([`agent`]), which return when something changes: one for the catalog and
//! one for each service. A single task merges the results. Nothing is reported until every service has been queried
//! once, so that targets do not briefly disappear at startup.

mod agent;
mod groups;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use pharos_config::TargetGroup;
use pharos_config::discovery::ConsulSdConfig;
use pharos_model::metrics;
use prometheus::{IntCounter, Registry};
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tracing::error;

use agent::{Agent, Watch};
use groups::Instance;

use super::DiscoveryOptions;
use super::discoverer::{Discoverer, DiscovererError, Reporter};

/// Capacity of the queue of query results. Queries wait while it is full.
const RESULTS_QUEUED_MAX: usize = 256;
/// Maximum delay before a failed query is retried.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(15);

pub(super) struct ConsulDiscovery {
    config: Arc<ConsulSdConfig>,
    agent: Agent,
}

/// The result of a query.
enum QueryResult {
    /// The names of all services that match the configuration.
    Services(BTreeSet<String>),
    /// The target group of one service, or `None` if the query failed.
    Service(String, Option<TargetGroup>),
}

/// A service whose instances are being watched.
struct Service {
    task: AbortHandle,
    was_queried: bool,
    group: Option<Arc<TargetGroup>>,
}

impl Discoverer for ConsulDiscovery {
    type Config = ConsulSdConfig;
    const NAME: &'static str = "consul";

    fn new(config: ConsulSdConfig, options: &DiscoveryOptions) -> Result<Self, DiscovererError> {
        let agent = Agent::new(&config, options)?;
        Ok(Self { config: Arc::new(config), agent })
    }

    async fn run(self, reporter: Reporter) {
        let (sender, mut findings) = mpsc::channel(RESULTS_QUEUED_MAX);
        let source = Source { datacenter: self.datacenter().await.into(), config: self.config, agent: self.agent };
        let mut tasks = JoinSet::new();
        let mut services = BTreeMap::new();
        if source.has_fixed_services() {
            let names = source.config.services.iter().cloned().collect();
            source.follow(names, &mut services, &mut tasks, &sender);
        } else {
            tasks.spawn(source.clone().watch_catalogue(sender.clone()));
        }

        while let Some(finding) = findings.recv().await {
            let mut next = Some(finding);
            while let Some(finding) = next {
                match finding {
                    QueryResult::Services(names) => source.follow(names, &mut services, &mut tasks, &sender),
                    // A result may still arrive after its service has been removed.
                    QueryResult::Service(name, found) => {
                        if let Some(service) = services.get_mut(&name) {
                            service.was_queried = true;
                            service.group = found.map(Arc::new).or(service.group.take());
                        }
                    }
                }
                next = findings.try_recv().ok();
            }
            while tasks.try_join_next().is_some() {}

            let groups = || services.values().filter_map(|service| service.group.clone()).collect();
            let is_complete = services.values().all(|service| service.group.is_some());
            if services.values().all(|service| service.was_queried)
                && !reporter.report_known(groups(), is_complete).await
            {
                return;
            }
        }
    }
}

impl ConsulDiscovery {
    /// Returns the configured datacenter, or else the agent's. Retries until the agent responds.
    async fn datacenter(&self) -> String {
        if !self.config.datacenter.is_empty() {
            return self.config.datacenter.clone();
        }
        loop {
            match self.agent.datacenter().await {
                Ok(name) => return name,
                Err(error) => error!(%error, "error retrieving Consul's datacenter name"),
            }
            tokio::time::sleep(retry_pause(&self.config)).await;
        }
    }
}

/// Returns the delay after a failed query: the refresh interval, capped so that targets are not delayed for long.
fn retry_pause(config: &ConsulSdConfig) -> Duration {
    config.refresh_interval.as_std().min(RETRY_PAUSE_MAX)
}

/// The state that all queries share.
#[derive(Clone)]
struct Source {
    config: Arc<ConsulSdConfig>,
    agent: Agent,
    datacenter: Arc<str>,
}

impl Source {
    /// Returns whether the configuration names all services, so that the catalog need not be queried.
    fn has_fixed_services(&self) -> bool {
        let ConsulSdConfig { services, tags, filter, .. } = &*self.config;
        !services.is_empty() && tags.is_empty() && filter.is_empty()
    }

    /// Starts watching the services in `names` and stops watching all others.
    fn follow(
        &self,
        names: BTreeSet<String>,
        services: &mut BTreeMap<String, Service>,
        tasks: &mut JoinSet<()>,
        findings: &mpsc::Sender<QueryResult>,
    ) {
        services.retain(|name, service| {
            let is_there = names.contains(name);
            if !is_there {
                service.task.abort();
            }
            is_there
        });

        self.agent.watches.store(names.len(), Ordering::Relaxed);
        for name in names {
            let findings = findings.clone();
            services.entry(name).or_insert_with_key(|name| {
                let task = tasks.spawn(self.clone().watch_service(name.clone(), findings));
                Service { task, was_queried: false, group: None }
            });
        }
    }

    async fn watch_catalogue(self, findings: mpsc::Sender<QueryResult>) {
        let ConsulSdConfig { services, tags, filter, .. } = &*self.config;
        let mut watch = Watch::new(&self.agent, "services", &["v1", "catalog", "services"]);
        watch.add("filter", filter);
        loop {
            let Ok(found) = watch.next::<BTreeMap<String, Option<Vec<String>>>>().await else {
                tokio::time::sleep(retry_pause(&self.config)).await;
                continue;
            };
            let is_wanted = |name: &String, of: &[String]| {
                (services.is_empty() || services.contains(name)) && tags.iter().all(|tag| of.contains(tag))
            };
            let names = found.into_iter().filter(|(name, of)| is_wanted(name, of.as_deref().unwrap_or_default()));
            if findings.send(QueryResult::Services(names.map(|(name, _)| name).collect())).await.is_err() {
                return;
            }
        }
    }

    async fn watch_service(self, name: String, findings: mpsc::Sender<QueryResult>) {
        let mut watch = Watch::new(&self.agent, "service", &["v1", "health", "service", &name]);
        self.config.tags.iter().for_each(|tag| watch.add("tag", tag));
        watch.add("filter", &self.config.health_filter);
        loop {
            let found = watch.next::<Vec<Instance>>().await.ok();
            let has_failed = found.is_none();
            let group = found.map(|found| groups::group(&name, &self.datacenter, &self.config.tag_separator, &found));
            if findings.send(QueryResult::Service(name.clone(), group)).await.is_err() {
                return;
            }
            if has_failed {
                tokio::time::sleep(retry_pause(&self.config)).await;
            }
        }
    }
}

/// Consul metrics, named as in Prometheus.
#[derive(Clone, Debug)]
pub(super) struct ConsulMetrics {
    failures: IntCounter,
    duration: pharos_model::summary::SummaryVec<2>,
}

impl ConsulMetrics {
    pub(super) fn register(registry: &Registry, quantiles: &'static [f64]) -> Result<Self, prometheus::Error> {
        Ok(Self {
            failures: metrics::counter(
                registry,
                "prometheus_sd_consul_rpc_failures_total",
                "The number of Consul RPC call failures.",
            )?,
            duration: metrics::register(
                registry,
                pharos_model::summary::SummaryVec::new(
                    "prometheus_sd_consul_rpc_duration_seconds",
                    "The duration of a Consul RPC call in seconds.",
                    ["endpoint", "call"],
                    quantiles,
                )?,
            )?,
        })
    }
}

/// The number of services being watched.
type Watches = Arc<AtomicUsize>;
