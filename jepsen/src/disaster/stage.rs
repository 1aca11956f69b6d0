//! The steps that the scripts of disasters are made of.

use std::fmt::Display;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::time::{Instant, sleep};

use super::Disaster;
use crate::client::Client;
use crate::env::{Alerting, Environment};
use crate::history::{Action, EventDetails, FaultEvent, Kind, Mark, Recorder};
use crate::workload::SampleClock;

/// The longest wait for anything that a script needs.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(500);
/// The timeout of the operator's requests. A deletion waits until every partition has shipped it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time in which clients record the responses that killed nodes had already sent.
const LAST_RESPONSES: Duration = Duration::from_secs(1);
const ALERTMANAGER: &str = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n";

/// The nodes of a disaster, and the history that its script adds to.
pub(super) struct Stage<'a> {
    pub environment: &'a mut Environment,
    pub client: Client,
    pub clock: SampleClock,
    disaster: Disaster,
    pub recorder: &'a Recorder,
}

impl<'a> Stage<'a> {
    pub(super) fn new(
        disaster: Disaster,
        environment: &'a mut Environment,
        recorder: &'a Recorder,
        clock: SampleClock,
    ) -> Result<Self> {
        // Silences need an Alertmanager.
        let rule_file = environment.nodes[0].file("rules.yml");
        environment.notify_by([Alerting { alertmanager: ALERTMANAGER.to_owned(), rule_file, rules: String::new() }])?;
        Ok(Self { environment, client: Client::new(REQUEST_TIMEOUT), clock, disaster, recorder })
    }

    pub(super) fn all(&self) -> Vec<usize> {
        (0..self.environment.nodes.len()).collect()
    }

    pub(super) fn api(&self, at: usize) -> String {
        self.environment.nodes[at].address.api.to_string()
    }

    /// Configures the nodes with `config`, a rule file that has `rules`, and an Alertmanager.
    pub(super) fn configure_alerting(&mut self, config: &str, rules: String, alertmanager: String) -> Result<()> {
        // A group is identified by its path relative to the configuration, so the file is outside every node's folder.
        let first_log = std::path::absolute(self.environment.nodes[0].log())?;
        let rule_file = first_log.parent().context("a node has a folder")?.with_file_name("rules.yml");
        self.environment.configure(&format!("{config}rule_files: ['{}']\n", rule_file.display()));
        self.environment.notify_by([Alerting { alertmanager, rule_file, rules }])
    }

    pub(super) fn log_step(&self, step: &str) {
        println!("{:7.1} s  {step}", self.recorder.elapsed_ns() as f64 / 1e9);
    }

    /// Records an observation for D-state.
    pub(super) fn expect(&self, subject: impl Display, expected: impl Display, found: impl Display) {
        let subject = subject.to_string();
        let expected = expected.to_string();
        let found = found.to_string();
        self.record(Action::Observation { subject, expected, found });
    }

    pub(super) fn record(&self, action: Action) {
        self.recorder.record(0, Kind::Info, action, EventDetails::default());
    }

    fn fault(&self) -> FaultEvent {
        FaultEvent { fault: self.disaster.name(), nodes: Vec::new(), whole: true, leads: 0 }
    }

    pub(super) async fn start(&mut self, nodes: &[usize]) -> Result<()> {
        for &at in nodes {
            self.environment.start(at).await?;
        }
        Ok(())
    }

    /// Starts nodes, and waits until the whole cluster is ready and has all its replicas.
    pub(super) async fn start_and_settle(&mut self, nodes: &[usize]) -> Result<()> {
        self.start(nodes).await?;
        self.environment.wait_ready().await?;
        self.environment.settle().await
    }

    pub(super) async fn kill(&mut self, nodes: &[usize]) {
        for &at in nodes {
            self.environment.nodes[at].kill().await;
        }
    }

    /// Kills nodes and replaces their disks with empty ones.
    pub(super) async fn wipe(&mut self, nodes: &[usize]) -> Result<()> {
        self.kill(nodes).await;
        for &at in nodes {
            self.environment.nodes[at].disk.replace().await?;
        }
        Ok(())
    }

    /// Permits the loss of the samples that are acknowledged from now until [`Self::destroy`].
    pub(super) fn mark_recovery_point(&self) {
        self.record(Action::DisksLost { ship_interval_ms: 0 });
    }

    /// Wipes a quorum of disks. This is the only step that D-loss permits to lose samples.
    pub(super) async fn destroy(&mut self, nodes: &[usize]) -> Result<()> {
        self.log_step(&format!("destroy {} disks", nodes.len()));
        self.record(Action::Fault(self.fault()));
        self.record(Action::DisksLost { ship_interval_ms: self.disaster.ship_interval().as_millis() as u64 });
        self.wipe(nodes).await?;
        sleep(LAST_RESPONSES).await;
        self.record(Action::Mark(Mark::RepairBegins));
        Ok(())
    }

    pub(super) fn recovered(&self) {
        self.log_step("recovered");
        self.record(Action::Heal(self.fault()));
    }

    /// Starts all nodes with `--object-store.restore-from`. Later starts do not have the flag.
    pub(super) async fn restore_from(&mut self, cluster: &str) -> Result<()> {
        self.log_step("restore from the object store");
        let flags = self.environment.flags().to_vec();
        self.environment.set_flags([&flags[..], &[format!("--object-store.restore-from={cluster}")]].concat());
        let started = self.start_and_settle(&self.all()).await;
        self.environment.set_flags(flags);
        started
    }

    /// Starts all nodes, and expects that one exits with `reason` in its log before any of them is ready.
    pub(super) async fn expect_refusal(&mut self, reason: &str) -> Result<()> {
        self.log_step("start nodes that must refuse to serve");
        self.start(&self.all()).await?;
        let outcome = self.first_exit_or_readiness(reason).await?;
        self.expect(format!("a start that must fail with `{reason}`"), "a refusal", outcome);
        self.kill(&self.all()).await;
        Ok(())
    }

    async fn first_exit_or_readiness(&mut self, reason: &str) -> Result<&'static str> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            for node in &mut self.environment.nodes {
                if self.client.ready(&node.address.api.to_string()).await {
                    return Ok("a node that is ready");
                }
                if let Some(status) = node.ended()? {
                    let is_refusal = !status.success() && fs::read_to_string(node.log())?.contains(reason);
                    return Ok(if is_refusal { "a refusal" } else { "an exit for another reason" });
                }
            }
            sleep(POLL).await;
        }
        Ok("nodes that neither exit nor serve")
    }

    /// Waits until the coverage counter `name` has grown.
    pub(super) async fn wait_for_more(&mut self, name: &str) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        let mut before = None;
        loop {
            self.environment.observe().await;
            let total = self.environment.coverage.totals().get(name).copied().unwrap_or(0.0);
            if total > *before.get_or_insert(total) {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!("no more {name} within {TIMEOUT:?}");
            }
            sleep(POLL).await;
        }
    }

    pub(super) async fn cluster_id(&self) -> Result<String> {
        let api = self.api(0);
        let status = retry("read the status", || self.client.data(&api, "/api/v1/status/cluster")).await?;
        Ok(status["cluster"]["id"].as_str().context("the status has no cluster id")?.to_owned())
    }
}

/// Repeats a request until it succeeds, as an operator would while leaders are being elected.
pub(super) async fn retry<T, E: Display, F>(what: &str, request: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T, E>>,
{
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match request().await {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() > deadline => bail!("cannot {what} within {TIMEOUT:?}: {error}"),
            Err(_) => sleep(POLL).await,
        }
    }
}
