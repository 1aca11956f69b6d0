//! Tests discovery against a mock API server on loopback. The tests wait for conditions, never for fixed durations.

mod faults;
mod labels;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ::http::HeaderValue;
use pharos_config::TargetGroup;
use pharos_config::load::parse;
use pharos_fs::Disk;
use pharos_http_client::{ClientContext, EnvironmentProxies};
use pharos_model::clock::SystemClock;
use pharos_test_server::kubernetes::Cluster;
use prometheus::Registry;
use tokio::task::JoinSet;

use super::super::DiscoveryMetrics;
use super::super::command::Command;
use super::*;

/// Objects that set every field that labels are built from.
const OBJECTS: &str = include_str!("../../testdata/kubernetes/objects.json");
/// Timeout when waiting for a condition, long enough for a slow machine.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) fn options(service_account: ServiceAccount) -> (DiscoveryOptions, Registry) {
    let registry = Registry::new();
    let context = ClientContext {
        fs: Arc::new(Disk),
        clock: Arc::new(SystemClock::default()),
        proxies: EnvironmentProxies::default(),
        user_agent: HeaderValue::from_static("Pharos/test"),
        servers: None,
    };
    let metrics = DiscoveryMetrics::new(&registry).unwrap();
    (DiscoveryOptions { context, resolver: None, service_account, clouds: Default::default(), metrics }, registry)
}

/// The label sets of targets, sorted and deduplicated.
type Lines = BTreeSet<String>;

fn lines<'a>(groups: impl IntoIterator<Item = &'a Arc<TargetGroup>>) -> Lines {
    groups.into_iter().flat_map(|group| group.label_sets().map(|l| l.to_string()).collect::<Vec<_>>()).collect()
}

/// A running discovery and the groups that it has reported.
struct Running {
    reports: mpsc::Receiver<Command>,
    reported: Vec<Arc<TargetGroup>>,
    registry: Registry,
    _queue: mpsc::Sender<Command>,
    _task: JoinSet<()>,
}

impl Running {
    /// Starts discovery for one `kubernetes_sd_configs` item, without backoff delays.
    fn start(config: &str, service_account: ServiceAccount) -> Self {
        let (options, registry) = options(service_account);
        let config = parse(config).unwrap_or_else(|error| panic!("{config}: {error}")).unwrap();
        let mut discovery = KubernetesDiscovery::new(config, &options).unwrap_or_else(|error| panic!("{error}"));
        let short = Duration::from_millis(1);
        discovery.pace = BackoffOptions {
            retry_min: short,
            retry_max: short * 4,
            join_min: short,
            join_max: short,
            ..BackoffOptions::default()
        };
        let (queue, reports) = mpsc::channel(8);
        let reporter = Reporter { job: "k".into(), provider: 0, queue: queue.downgrade(), options };
        let mut task = JoinSet::new();
        task.spawn(discovery.run(reporter));
        Self { reports, reported: Vec::new(), registry, _queue: queue, _task: task }
    }

    fn of(cluster: &Cluster, config: &str) -> Self {
        Self::start(&format!("{{api_server: '{}', {config}}}", cluster.server.url("")), ServiceAccount::default())
    }

    async fn next(&mut self) -> Lines {
        let report = tokio::time::timeout(WAIT_MAX, self.reports.recv()).await.expect("a report").expect("it runs");
        let Command::Report { groups, .. } = report else { panic!("only reports come") };
        self.reported = groups;
        lines(&self.reported)
    }

    /// Waits until the reported targets equal `expected`.
    async fn until(&mut self, expected: &Lines) {
        while lines(&self.reported) != *expected {
            self.next().await;
        }
    }

    fn sample(&self, line: &str) -> bool {
        let text = prometheus::TextEncoder::new().encode_to_string(&self.registry.gather()).unwrap();
        text.lines().any(|known| known == line)
    }
}

/// Yields to other tasks until `holds` returns true.
async fn wait_for(holds: impl Fn() -> bool) {
    let waited = async {
        while !holds() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT_MAX, waited).await.expect("it comes to hold");
}
