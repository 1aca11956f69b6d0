//! The scripts in which network partitions take the quorum away while targets report faults.
//!
//! The alerts come from scraped series, because an emergency evaluation leaves out the pushed ones of the other runs.
//! [`crate::check::alerts`] and [`crate::check::emergency`] judge the notifications.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::stage::{Stage, retry};
use crate::env::disk::Disk;
use crate::env::net::{Filter, set_filter};
use crate::history::{Action, AlertOp, Event, EventDetails, FaultEvent, Kind};
use crate::nemesis::Fault;
use crate::receiver::{self, NUMBER, RECEIVERS};
use crate::targets::{self, Control, FAULT_METRIC};
use crate::workload::Family;

const TARGETS: u32 = 12;
const INTERVAL_SECONDS: u64 = 2;
/// The alerts with this number must never be notified.
const FALSE_ALERT: u32 = 1_000_000;
/// A node that wrongly takes itself for the last one pages within this time.
const FALSE_PAGE_WITHIN: Duration = Duration::from_secs(40);
/// After this time, the leaders no longer wait for the alerts of an emergency evaluation.
const HANDOVER: Duration = Duration::from_secs(80);
/// The time in which the nodes notice that the store or the network is back, and scrape all targets.
const RECOVERY: Duration = Duration::from_secs(10);

pub(super) async fn split_of_three(stage: &mut Stage<'_>) -> Result<()> {
    let mut scene = Scene::start(stage).await?;

    scene.stage.log_step("cut one node off from its peers and the targets");
    scene.isolate(&[0]).await?;
    scene.refuse_scrapes(&[0]);
    let (raised, ()) = tokio::join!(scene.raise_faults(), sleep(FALSE_PAGE_WITHIN));
    raised?;
    scene.expect_evaluators(0).await?;
    scene.stage.log_step("take the object store away too");
    scene.store()?.sync_and_cut_power().await?;
    let (raised, ()) = tokio::join!(scene.raise_faults(), sleep(FALSE_PAGE_WITHIN));
    raised?;
    scene.expect_evaluators(0).await?;
    scene.store()?.restore_power().await?;
    scene.heal().await?;

    scene.stage.log_step("cut all nodes off from each other");
    scene.isolate(&[0, 1, 2]).await?;
    let faults = scene.raise_faults().await?;
    let evaluators = scene.expect_evaluators(1).await?;

    scene.stage.log_step("return the quorum without the evaluating node");
    // The leaders never see the first of these faults, and see the end of the second.
    scene.end_faults(vec![faults[0]]);
    scene.isolate(&evaluators).await?;
    sleep(RECOVERY).await;
    scene.end_faults(vec![faults[1]]);
    sleep(HANDOVER).await;
    scene.expect_evaluators(0).await?;
    scene.heal().await?;
    scene.finish().await
}

pub(super) async fn split_of_six(stage: &mut Stage<'_>) -> Result<()> {
    let mut scene = Scene::start(stage).await?;
    let victims = scene.quorum_of_a_partition().await?;
    scene.lose_nodes(&victims).await?;
    scene.stage.log_step("take the object store away");
    scene.store()?.sync_and_cut_power().await?;
    scene.lose_nodes(&victims).await?;
    scene.store()?.restore_power().await?;
    scene.finish().await
}

/// A cluster with its targets and its receiver.
struct Scene<'a, 'b> {
    stage: &'a mut Stage<'b>,
    targets: Control,
    faults_raised: u32,
    partition: Option<FaultEvent>,
    _servers: [JoinSet<()>; 2],
}

impl<'a, 'b> Scene<'a, 'b> {
    /// Starts the nodes, and raises the faults that show the delay of a healthy cluster.
    async fn start(stage: &'a mut Stage<'b>) -> Result<Self> {
        let host = stage.environment.host();
        let targets = Control::default();
        let (addresses, serving) = targets::serve(host, TARGETS as usize, &targets, stage.recorder).await?;
        let (webhook, _, receiving) = receiver::serve(host, fastrand::Rng::with_seed(0), stage.recorder).await?;
        let config = targets::scrape_config(&addresses, INTERVAL_SECONDS);
        stage.configure_alerting(&config, rules(), receiver::config(webhook, RECEIVERS[0]))?;
        stage.start_and_settle(&stage.all()).await?;
        sleep(RECOVERY).await;
        let mut scene = Self { stage, targets, faults_raised: 0, partition: None, _servers: [serving, receiving] };
        scene.raise_faults().await?;
        // A notification that is in flight when the network splits may be sent twice.
        sleep(Duration::from_secs(INTERVAL_SECONDS)).await;
        Ok(scene)
    }

    async fn lose_nodes(&mut self, nodes: &[usize]) -> Result<()> {
        self.stage.log_step("cut two nodes off from their peers and the targets");
        self.isolate(nodes).await?;
        self.refuse_scrapes(nodes);
        let (raised, ()) = tokio::join!(self.raise_faults(), sleep(FALSE_PAGE_WITHIN));
        raised?;
        self.expect_evaluators(1).await?;
        self.heal().await
    }

    /// Keeps the faults beyond the handover, in which a false resolution would be sent, and then ends them.
    async fn finish(&mut self) -> Result<()> {
        sleep(HANDOVER).await;
        self.expect_evaluators(0).await?;
        self.stage.log_step("end all faults");
        let faults = self.targets.lock().faults.iter().copied().collect();
        self.end_faults(faults);
        self.wait_for_receiver("resolve all alerts", BTreeSet::is_empty).await
    }

    /// Gives each target a new fault, and waits for the notifications.
    async fn raise_faults(&mut self) -> Result<Vec<u32>> {
        let faults: Vec<_> = (self.faults_raised..self.faults_raised + TARGETS).collect();
        self.faults_raised += TARGETS;
        self.record(AlertOp { fires: faults.clone(), over: Vec::new() });
        self.targets.lock().faults.extend(&faults);
        self.wait_for_receiver("notify the faults", |firing| faults.iter().all(|it| firing.contains(it))).await?;
        self.stage.log_step("the new faults are notified");
        Ok(faults)
    }

    fn end_faults(&self, faults: Vec<u32>) {
        self.record(AlertOp { fires: Vec::new(), over: faults.clone() });
        self.targets.lock().faults.retain(|fault| !faults.contains(fault));
    }

    fn record(&self, op: AlertOp) {
        self.stage.recorder.record(0, Kind::Ok, Action::Alerts(op), EventDetails::default());
    }

    async fn wait_for_receiver(&self, what: &str, is_done: impl Fn(&BTreeSet<u32>) -> bool) -> Result<()> {
        let check = || async {
            let firing = self.stage.recorder.inspect(firing_at_receiver);
            if is_done(&firing) { Ok(()) } else { Err(format!("the receiver has {firing:?}")) }
        };
        retry(what, check).await
    }

    /// Cuts each of `isolated` off from all other nodes, and connects the rest.
    async fn isolate(&mut self, isolated: &[usize]) -> Result<()> {
        if let Some(partition) = self.partition.take() {
            self.stage.record(Action::Heal(partition));
        }
        if !isolated.is_empty() {
            let fault = Fault::Partition.name().to_owned();
            let partition = FaultEvent { fault, nodes: self.names(isolated), whole: true, leads: 0 };
            self.stage.record(Action::Fault(partition.clone()));
            self.partition = Some(partition);
        }
        let nodes = &self.stage.environment.nodes;
        for (at, node) in nodes.iter().enumerate() {
            let is_cut = |other: &usize| *other != at && (isolated.contains(&at) || isolated.contains(other));
            let deaf_to = (0..nodes.len()).filter(is_cut).map(|other| nodes[other].address.ip).collect();
            let namespace = node.address.namespace.as_deref().context("this disaster needs --net=namespaces")?;
            set_filter(namespace, &Filter { deaf_to, ..Filter::default() }).await?;
        }
        Ok(())
    }

    fn refuse_scrapes(&self, nodes: &[usize]) {
        self.targets.lock().refused_nodes = self.names(nodes);
    }

    async fn heal(&mut self) -> Result<()> {
        self.stage.log_step("heal the network");
        self.refuse_scrapes(&[]);
        self.isolate(&[]).await?;
        sleep(RECOVERY).await;
        Ok(())
    }

    /// Returns the nodes that run an emergency evaluation.
    async fn expect_evaluators(&self, count: usize) -> Result<Vec<usize>> {
        let mut evaluators = Vec::new();
        for at in self.stage.all() {
            let metrics = self.stage.client.metrics(&self.stage.api(at)).await.context("cannot read the metrics")?;
            evaluators.extend(metrics.contains("\npharos_emergency_evaluation_active 1").then_some(at));
        }
        self.stage.expect("nodes that evaluate in an emergency", count, evaluators.len());
        Ok(evaluators)
    }

    async fn quorum_of_a_partition(&self) -> Result<Vec<usize>> {
        let api = self.stage.api(0);
        let status = retry("read the status", || self.stage.client.data(&api, "/api/v1/status/cluster")).await?;
        let mut nodes = Vec::new();
        for at in self.stage.all() {
            let id = self.stage.environment.id_of(at).await?;
            nodes
                .extend((0..2).any(|replica| status["partitions"][0]["replicas"][replica]["node"] == id).then_some(at));
        }
        Ok(nodes)
    }

    fn names(&self, nodes: &[usize]) -> Vec<String> {
        nodes.iter().map(|at| self.stage.environment.nodes[*at].name.clone()).collect()
    }

    fn store(&self) -> Result<&Disk> {
        self.stage.environment.objects.as_ref().context("this disaster needs --store=directory")
    }
}

/// The last two rules fire if the scrapes of a node that is cut off, or missing data, decide anything.
fn rules() -> String {
    let pushed = Family::Set.metric();
    format!(
        "groups:
- name: g
  interval: {INTERVAL_SECONDS}s
  rules:
  - alert: Fault
    expr: {FAULT_METRIC} == 1
    labels: {{group: '{{{{ $labels.{NUMBER} }}}}'}}
  - alert: TargetDown
    expr: up == 0
    labels: {{{NUMBER}: '{FALSE_ALERT}'}}
  - alert: NothingPushed
    expr: absent_over_time({pushed}[20s]) and count({FAULT_METRIC}) > 0
    labels: {{{NUMBER}: '{FALSE_ALERT}'}}
"
    )
}

fn firing_at_receiver(events: &[Event]) -> BTreeSet<u32> {
    let mut firing = BTreeSet::new();
    for event in events {
        if let Action::Notice(notice) = &event.action {
            firing.extend(notice.firing.iter().copied());
            firing.retain(|number| !notice.resolved.contains(number));
        }
    }
    firing
}
