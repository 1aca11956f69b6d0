//! Causes and repairs troubles. A trouble that affects a single node affects the first one.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use http::StatusCode;
use tokio::time::{sleep, timeout};

use super::load::Load;
use super::service::Service;
use crate::env::abilities::Need;
use crate::env::damage::Files;
use crate::env::disk::Disk;
use crate::env::node::Clock;
use crate::env::{Alerting, Environment};
use crate::nemesis::schedule::{Detail, Step};
use crate::nemesis::{Extent, Fault, heal, inject};

/// The name of the rule file in the first node's directory. Other nodes may read it from there.
pub(super) const RULE_FILE: &str = "rules.yml";
/// A rule that always fires, so that the nodes notify a receiver repeatedly.
const RULES: &str = "groups: [{name: jepsen, interval: 1s, rules: [{alert: Always, expr: vector(1)}]}]\n";
const ALERTMANAGER: &str = "route: {receiver: one, group_wait: 1s, group_interval: 5s, repeat_interval: 5s}\n\
                            receivers: [{name: one, webhook_configs: [{url: 'http://SERVICE/hook'}]}]\n";
/// How long a node runs before it is killed again, so that it is scraped and writes checkpoints.
const LIFE: Duration = Duration::from_secs(3);
/// The coverage counter of sealed blocks. Object store faults are injected once it reaches `SEALED_MIN`, which may take
/// up to `SEALING_MAX`.
const SEALED: &str = "heads cut after a seal";
const SEALED_MIN: f64 = 50.0;
const SEALING_MAX: Duration = Duration::from_secs(120);
/// A clock offset one hour beyond the one that the nemesis sets for `undeletable`, so that nodes retry the failed
/// deletions.
const AFTER_ALL_PAUSES: Clock = Clock::Off(2 * 3600);
/// The file descriptor limit of a node as a multiple of its open descriptors, during the trouble and after it.
const DESCRIPTORS_FEW: f64 = 1.15;
const DESCRIPTORS_MANY: f64 = 10.0;

#[derive(Clone, Debug)]
pub(super) enum Cause {
    /// The client load alone causes the trouble.
    Load,
    /// A fault of the nemesis, which is held until the trouble is repaired.
    Fault(Fault, Detail),
    /// The node is started with corrupt files, and repairs them by itself.
    Damage(Files),
    /// Like `Damage`, but the files were also corrupt at the previous start.
    DamageAgain(Files),
    /// The node is killed and restarted this many times.
    Restarts(u32),
    /// The named file of the node is overwritten with the given content, and the node reloads.
    Rewrite(&'static str, &'static str),
    FewDescriptors,
    /// The node's files cannot be written.
    DiskRefuses,
    StoreFull,
    /// Every object store request fails.
    StoreDown,
    /// Another node joins. The repair restarts the nodes without the trouble's flags.
    Join,
    ServiceDown,
    ServiceResponds(StatusCode),
}

impl Cause {
    pub(super) fn needs(&self) -> &'static [Need] {
        match self {
            Self::Fault(fault, _) => fault.needs(),
            Self::StoreDown => &[Need::PowerCut],
            _ => &[],
        }
    }

    pub(super) fn shifts_clocks(&self) -> bool {
        matches!(self, Self::Fault(fault, _) if fault.shifts_clocks())
    }
}

/// The nodes and the external service that a trouble can affect.
#[derive(Debug)]
pub(super) struct Scene<'a> {
    pub environment: &'a mut Environment,
    service: Service,
    /// The original content of the overwritten file.
    original: Vec<u8>,
}

impl<'a> Scene<'a> {
    pub(super) fn new(environment: &'a mut Environment, service: Service) -> Self {
        Self { environment, service, original: Vec::new() }
    }

    /// Starts the nodes and waits until the cluster has settled. `SERVICE` in the configuration is replaced by the
    /// service's address.
    pub(super) async fn start_nodes(&mut self, config: &str) -> Result<()> {
        let environment = &mut *self.environment;
        let service = self.service.address.to_string();
        let alertmanager = ALERTMANAGER.replace("SERVICE", &service);
        let rule_file = environment.nodes[0].file(RULE_FILE);
        environment.configure(&config.replace("SERVICE", &service));
        environment.notify_by([Alerting { alertmanager, rule_file, rules: RULES.to_owned() }])?;
        for at in 0..environment.nodes.len() {
            environment.start(at).await?;
        }
        environment.wait_ready().await?;
        environment.settle().await
    }

    /// Performs the setup that a cause needs before the observer starts.
    pub(super) async fn prepare(&mut self, cause: &Cause, work: Load) -> Result<()> {
        match cause {
            Cause::DamageAgain(files) => self.strike(Fault::Damage(*files)).await,
            Cause::Fault(Fault::Undeletable, _) | Cause::StoreFull | Cause::StoreDown if work == Load::Hurried => {
                timeout(SEALING_MAX, self.store_is_in_use()).await.context("the nodes sealed too few blocks")
            }
            _ => Ok(()),
        }
    }

    async fn store_is_in_use(&mut self) {
        while self.environment.coverage.totals().get(SEALED).is_none_or(|&blocks| blocks < SEALED_MIN) {
            sleep(Duration::from_secs(1)).await;
            self.environment.observe().await;
        }
    }

    pub(super) async fn cause(&mut self, cause: &Cause) -> Result<()> {
        match cause {
            Cause::Load => {}
            Cause::Fault(fault, detail) => {
                let step = self.step(*fault, detail);
                inject(self.environment, &step).await?;
            }
            Cause::Damage(files) | Cause::DamageAgain(files) => self.strike(Fault::Damage(*files)).await?,
            Cause::Restarts(times) => {
                for _ in 0..*times {
                    self.strike(Fault::Kill(Extent::One)).await?;
                }
            }
            Cause::Rewrite(name, text) => {
                let file = self.environment.nodes[0].file(name);
                self.original = fs::read(&file)?;
                fs::write(file, text)?;
                // The failure of the reload may be the intended trouble.
                drop(self.reload().await);
            }
            Cause::FewDescriptors => self.environment.nodes[0].limit_descriptors(DESCRIPTORS_FEW).await?,
            Cause::DiskRefuses => self.environment.nodes[0].disk.pin_files(true)?,
            Cause::StoreFull => self.store()?.fill()?,
            Cause::StoreDown => self.store()?.sync_and_cut_power().await?,
            Cause::Join => drop(self.environment.grow(0).await?),
            Cause::ServiceDown => self.service.stop().await,
            Cause::ServiceResponds(status) => self.service.respond_with(*status).await?,
        }
        Ok(())
    }

    pub(super) async fn repair(&mut self, cause: &Cause) -> Result<()> {
        match cause {
            Cause::Load | Cause::Damage(_) | Cause::DamageAgain(_) | Cause::Restarts(_) => Ok(()),
            // The nemesis would reset the clocks to a time at which no deletion is due yet.
            Cause::Fault(Fault::Undeletable, _) => {
                self.store()?.pin_files(false)?;
                self.environment.nodes.iter().try_for_each(|node| node.set_clock(AFTER_ALL_PAUSES))
            }
            Cause::Fault(fault, detail) => {
                let step = self.step(*fault, detail);
                heal(self.environment, &step).await
            }
            Cause::Rewrite(name, _) => {
                fs::write(self.environment.nodes[0].file(name), &self.original)?;
                self.reload().await
            }
            Cause::FewDescriptors => self.environment.nodes[0].limit_descriptors(DESCRIPTORS_MANY).await,
            Cause::DiskRefuses => self.environment.nodes[0].disk.pin_files(false),
            Cause::StoreFull => self.store()?.free(),
            Cause::StoreDown => self.store()?.restore_power().await,
            Cause::Join => {
                self.environment.set_flags(super::flags(&[]));
                let step = self.step(Fault::Rolling, &Detail::None);
                inject(self.environment, &step).await
            }
            Cause::ServiceDown | Cause::ServiceResponds(_) => self.service.respond_with(StatusCode::OK).await,
        }
    }

    /// Injects a fault and heals it immediately.
    async fn strike(&mut self, fault: Fault) -> Result<()> {
        sleep(LIFE).await;
        let step = self.step(fault, &Detail::None);
        inject(self.environment, &step).await?;
        heal(self.environment, &step).await?;
        self.environment.wait_ready().await
    }

    fn step(&self, fault: Fault, detail: &Detail) -> Step {
        let order = (0..self.environment.nodes.len()).collect();
        Step { quiet: Duration::ZERO, fault, order, hold: Duration::ZERO, detail: detail.clone() }
    }

    async fn reload(&self) -> Result<()> {
        let api = self.environment.nodes[0].address.api.to_string();
        self.environment.client.reload(&api).await.map_err(|reason| anyhow!("reload failed: {reason}"))
    }

    fn store(&self) -> Result<&Disk> {
        self.environment.objects.as_ref().context("no object store")
    }
}
