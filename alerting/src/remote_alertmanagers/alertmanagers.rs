//! The external Alertmanagers of the configuration in effect, kept up to date by service discovery.

use std::sync::Arc;

use parking_lot::RwLock;
use pharos_config::Config;
use pharos_discovery::{Discovery, DiscoveryOptions, TargetSets};
use pharos_http_client::{ClientContext, ClientError};
use pharos_model::Supervisor;
use pharos_model::redact;
use pharos_watch::Latest;
use prometheus::Registry;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;

use super::configured::AlertingSection;
use super::metrics::Metrics;
use super::send_loop::Options;
use super::{NotifierManager, Recipients};
use crate::notifier::Notifier;

/// Discovers Alertmanagers and sends alerts to them. [`Alertmanagers::finish`] must be called at shutdown, or queued
/// alerts are lost.
#[derive(Debug)]
pub struct Alertmanagers {
    context: ClientContext,
    discovery: Discovery,
    shared: Arc<Shared>,
    _following: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    manager: Arc<NotifierManager>,
    targets: watch::Receiver<Arc<TargetSets>>,
    /// The `alerting` section in effect. It is locked while discovery switches to a new one, because earlier targets
    /// may belong to other entries.
    configured: Mutex<Option<AlertingSection>>,
    urls: RwLock<Arc<Urls>>,
}

/// The URLs of the discovered Alertmanagers, with their credentials masked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Urls {
    pub active: Vec<String>,
    /// The Alertmanagers that relabeling dropped.
    pub dropped: Vec<String>,
}

impl Alertmanagers {
    /// Starts without any Alertmanagers. Fails if the metrics are already registered.
    pub fn start(
        options: Options,
        discovery: DiscoveryOptions,
        supervisor: Supervisor,
        registry: &Registry,
    ) -> Result<Self, prometheus::Error> {
        let metrics = Metrics::register(registry, options.queue_capacity)?;
        let context = discovery.context.clone();
        let manager = NotifierManager::new(options, context.clock.clone(), supervisor, metrics);
        let discovery = Discovery::start(discovery);

        let shared = Arc::new(Shared {
            manager: Arc::new(manager),
            targets: discovery.targets(),
            configured: Mutex::default(),
            urls: RwLock::default(),
        });

        let mut following = JoinSet::new();
        following.spawn(shared.clone().follow());
        Ok(Self { context, discovery, shared, _following: following })
    }

    /// Applies a new configuration, or fails without changing anything. Once this returns, alerts are sent to the
    /// statically configured Alertmanagers.
    pub async fn apply(&self, config: &Config) -> Result<(), ClientError> {
        let new = AlertingSection::new(config, &self.context)?;
        let mut configured = self.shared.configured.lock().await;
        // Discovery keeps an entry's old targets until it has new ones. Remove changed entries first, so that old
        // targets are not sent another entry's credentials.
        let go_on = configured.as_ref().map_or_else(Vec::new, |old| new.discovery_since(old));
        self.discovery.look_for(go_on).await;
        self.discovery.look_for(new.discovery()).await;
        self.shared.update_recipients(configured.insert(new));
        Ok(())
    }

    pub fn notifier(&self) -> Arc<dyn Notifier> {
        self.shared.manager.clone()
    }

    pub fn urls(&self) -> Arc<Urls> {
        self.shared.urls.read().clone()
    }

    /// Sends the queued alerts, up to a time limit. No alerts may be added afterwards.
    pub async fn finish(&self) {
        self.shared.manager.finish().await;
    }
}

impl Shared {
    async fn follow(self: Arc<Self>) {
        let mut targets = self.targets.clone();
        while targets.changed().await.is_ok() {
            if let Some(configured) = &*self.configured.lock().await {
                self.update_recipients(configured);
            }
        }
    }

    fn update_recipients(&self, configured: &AlertingSection) {
        let targets = self.targets.latest();
        let (recipients, dropped) = configured.recipients(&targets);
        let Recipients { sets, .. } = &recipients;
        let mut active: Vec<String> = sets.iter().flat_map(|set| &set.urls).map(|url| redact::url(url)).collect();
        let dropped = dropped.iter().map(|url| redact::url(url)).collect();
        active.sort();
        active.dedup();
        self.manager.apply(recipients);
        *self.urls.write() = Arc::new(Urls { active, dropped });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ::http::HeaderValue;
    use pharos_config::load::parse;
    use pharos_discovery::DiscoveryMetrics;
    use pharos_fs::Disk;
    use pharos_http_client::EnvironmentProxies;
    use pharos_model::clock::ManualClock;
    use pharos_test_server::{TestServer, respond};

    use super::super::testing::{batch, firing};
    use super::*;

    fn start() -> Alertmanagers {
        let registry = Registry::new();
        let clock = Arc::new(ManualClock::at(0));
        let context = ClientContext {
            fs: Arc::new(Disk),
            clock: clock.clone(),
            proxies: EnvironmentProxies::default(),
            user_agent: HeaderValue::from_static("Pharos/test"),
            servers: None,
        };
        let metrics = DiscoveryMetrics::new(&registry).unwrap().of_alertmanagers();
        let supervisor = Supervisor::register(&registry, clock, tokio::time::sleep).unwrap();
        let options =
            Options { queue_capacity: 9, batch_size: 9, drains: true, is_dry_run: false, resend_delay_ms: 60_000 };
        let discovery = DiscoveryOptions {
            context,
            resolver: None,
            service_account: Default::default(),
            clouds: Default::default(),
            metrics,
        };
        Alertmanagers::start(options, discovery, supervisor, &registry).unwrap()
    }

    async fn apply(alertmanagers: &Alertmanagers, alerting: &str) -> Result<(), String> {
        let text = format!("global: {{external_labels: {{replica: '1', region: eu}}}}\nalerting:\n{alerting}");
        let config: Config = parse(&text).unwrap_or_else(|error| panic!("{text}: {error}")).unwrap();
        alertmanagers.apply(&config).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn alerts_reach_alertmanagers_as_the_configuration_says() {
        let (seen, mut bodies) = tokio::sync::mpsc::unbounded_channel();
        let server = TestServer::start_reading(move |_, body| {
            seen.send(serde_json::from_slice::<serde_json::Value>(body).unwrap()).unwrap();
            respond(200, "application/json", "{}")
        })
        .await;
        let alertmanagers = start();
        apply(
            &alertmanagers,
            &format!(
                "  alert_relabel_configs: [{{action: labeldrop, regex: replica}}]\n  alertmanagers:\n  - path_prefix: /am\n    \
                 basic_auth: {{username: u, password: p}}\n    static_configs: [{{targets: ['{}', 'dropped:1']}}]\n    \
                 relabel_configs: [{{source_labels: [__address__], regex: 'dropped:.*', action: drop}}]\n    \
                 alert_relabel_configs: [{{target_label: team, replacement: a}}]\n",
                server.address
            ),
        )
        .await
        .unwrap();
        let url = |address: &str| vec![format!("http://{address}/am/api/v2/alerts")];
        let expected = Urls { active: url(&server.address.to_string()), dropped: url("dropped:1") };
        assert_eq!(*alertmanagers.urls(), expected);
        alertmanagers.notifier().notify(Arc::new(batch(0, [firing("A", &[])])));
        let body = tokio::time::timeout(Duration::from_secs(60), bodies.recv()).await.unwrap().unwrap();
        assert_eq!(body[0]["labels"], serde_json::json!({"alertname": "A", "region": "eu", "team": "a"}));
        let request = &server.requests()[0];
        assert_eq!((request.method.as_str(), request.uri.path()), ("POST", "/am/api/v2/alerts"));
        assert_eq!(request.headers["content-type"], "application/json");
        assert_eq!(request.headers["authorization"], "Basic dTpw");
        alertmanagers.finish().await;
    }

    #[tokio::test]
    async fn files_may_name_alertmanagers_and_a_bad_configuration_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("am.json");
        std::fs::write(&file, r#"[{"targets": ["h:1"]}]"#).unwrap();
        let alertmanagers = start();
        apply(&alertmanagers, &format!("  alertmanagers: [{{file_sd_configs: [{{files: ['{}']}}]}}]", file.display()))
            .await
            .unwrap();
        let found = async {
            while alertmanagers.urls().active != ["http://h:1/api/v2/alerts"] {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), found).await.unwrap();
        let error = apply(&alertmanagers, "  alertmanagers: [{tls_config: {ca_file: /nowhere}}]").await.unwrap_err();
        assert!(error.contains("/nowhere"), "{error}");
        assert_eq!(alertmanagers.urls().active.len(), 1);

        let silent = TestServer::start(|_| respond(500, "text/plain", "")).await;
        for (client, path, active) in [("", "a", 1), ("basic_auth: {username: u, password: p}, ", "b", 0)] {
            let found_by = format!("http_sd_configs: [{{url: 'http://{}/{path}'}}]", silent.address);
            apply(&alertmanagers, &format!("  alertmanagers: [{{{client}{found_by}}}]")).await.unwrap();
            assert_eq!(alertmanagers.urls().active.len(), active, "who was found before does not get the password");
        }
    }
}
