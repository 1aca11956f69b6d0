//! How a trouble is brought about, and mended. What strikes one node strikes the first.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use http::StatusCode;
use tokio::time::{sleep, timeout};

use super::service::Service;
use crate::env::abilities::Need;
use crate::env::damage::Files;
use crate::env::disk::Disk;
use crate::env::node::Clock;
use crate::env::{Alerting, Environment};
use crate::nemesis::schedule::{Detail, Step};
use crate::nemesis::{Extent, Fault, heal, inject};

/// Of the first node. Others may read it there.
pub(super) const RULE_FILE: &str = "rules.yml";
/// Nodes have a rule that always fires, and tell a receiver of it again and again.
const RULES: &str = "groups: [{name: jepsen, interval: 1s, rules: [{alert: Always, expr: vector(1)}]}]\n";
const ALERTMANAGER: &str = "route: {receiver: one, group_wait: 1s, group_interval: 5s, repeat_interval: 5s}\n\
                            receivers: [{name: one, webhook_configs: [{url: 'http://SERVICE/hook'}]}]\n";
/// A node runs so long before it is killed again: it is scraped, and writes checkpoints.
const LIFE: Duration = Duration::from_secs(3);
/// The object store is struck when replicas have sealed so many blocks, which takes this long at most.
const SEALED: &str = "heads cut after a seal";
const SEALED_MIN: f64 = 50.0;
const SEALING_MAX: Duration = Duration::from_secs(120);
/// An hour later than the nemesis has set them for `undeletable`: nodes try again what has failed.
const AFTER_ALL_PAUSES: Clock = Clock::Off(2 * 3600);
/// Descriptors that a node may have for each that it has, in trouble and after it.
const DESCRIPTORS_FEW: f64 = 1.15;
const DESCRIPTORS_MANY: f64 = 10.0;

#[derive(Clone, Debug)]
pub(super) enum Cause {
    /// The load alone.
    Load,
    /// One of the nemesis, for as long as it takes.
    Fault(Fault, Detail),
    /// The node is started with damaged files, and mends that by itself.
    Damage(Files),
    /// The same, as it was the last time that it was started.
    DamageAgain(Files),
    /// The node is killed and started so many times.
    Restarts(u32),
    /// This file of the node gets this text, and the node reloads.
    Rewrite(&'static str, &'static str),
    FewDescriptors,
    /// The node's files cannot be written.
    DiskRefuses,
    StoreFull,
    /// Everything that is asked of the object store fails.
    StoreAway,
    /// Another node joins. It is mended by starting the others without the trouble's flags.
    Join,
    ServiceAway,
    ServiceAnswers(StatusCode),
}

impl Cause {
    pub(super) fn needs(&self) -> &'static [Need] {
        match self {
            Self::Fault(fault, _) => fault.needs(),
            Self::StoreAway => &[Need::PowerCut],
            _ => &[],
        }
    }

    pub(super) fn shifts_clocks(&self) -> bool {
        matches!(self, Self::Fault(fault, _) if fault.shifts_clocks())
    }
}

/// All that a trouble may strike.
#[derive(Debug)]
pub(super) struct Scene<'a> {
    pub environment: &'a mut Environment,
    service: Service,
    /// What a file had before it was rewritten.
    original: Vec<u8>,
}

impl<'a> Scene<'a> {
    pub(super) fn new(environment: &'a mut Environment, service: Service) -> Self {
        Self { environment, service, original: Vec::new() }
    }

    /// `SERVICE` in the configuration stands for the service's address.
    pub(super) async fn start_nodes(&mut self, config: &str) -> Result<()> {
        let (environment, service) = (&mut *self.environment, self.service.address.to_string());
        let (alertmanager, rule_file) =
            (ALERTMANAGER.replace("SERVICE", &service), environment.nodes[0].file(RULE_FILE));
        environment.configure(&config.replace("SERVICE", &service));
        environment.notify_by([Alerting { alertmanager, rule_file, rules: RULES.to_owned() }])?;
        for at in 0..environment.nodes.len() {
            environment.start(at).await?;
        }
        environment.wait_ready().await?;
        environment.settle().await
    }

    /// What happens before anybody looks.
    pub(super) async fn prepare(&mut self, cause: &Cause) -> Result<()> {
        match cause {
            Cause::DamageAgain(files) => self.strike(Fault::Damage(*files)).await,
            Cause::Fault(Fault::Undeletable, _) | Cause::StoreFull | Cause::StoreAway => {
                timeout(SEALING_MAX, self.store_is_in_use()).await.context("nodes seal nothing")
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
                // That it fails may be the trouble.
                drop(self.reload().await);
            }
            Cause::FewDescriptors => self.environment.nodes[0].limit_descriptors(DESCRIPTORS_FEW).await?,
            Cause::DiskRefuses => self.environment.nodes[0].disk.pin_files(true)?,
            Cause::StoreFull => self.store()?.fill()?,
            Cause::StoreAway => {
                // It is away, and loses nothing.
                rustix::fs::syncfs(fs::File::open(&self.store()?.path)?)?;
                self.store()?.cut_power().await?;
            }
            Cause::Join => drop(self.environment.grow().await?),
            Cause::ServiceAway => self.service.stop().await,
            Cause::ServiceAnswers(status) => self.service.answer(*status).await?,
        }
        Ok(())
    }

    pub(super) async fn mend(&mut self, cause: &Cause) -> Result<()> {
        match cause {
            Cause::Load | Cause::Damage(_) | Cause::DamageAgain(_) | Cause::Restarts(_) => Ok(()),
            // The nemesis would set the clocks back, to a time at which nothing is to be deleted yet.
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
            Cause::StoreAway => self.store()?.restore_power().await,
            Cause::Join => {
                self.environment.set_flags(super::flags(&[]));
                let step = self.step(Fault::Rolling, &Detail::None);
                inject(self.environment, &step).await
            }
            Cause::ServiceAway | Cause::ServiceAnswers(_) => self.service.answer(StatusCode::OK).await,
        }
    }

    /// A fault from beginning to end, at once.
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
        self.environment.client.reload(&api).await.map_err(|reason| anyhow!("no reload: {reason}"))
    }

    fn store(&self) -> Result<&Disk> {
        self.environment.objects.as_ref().context("no object store")
    }
}
