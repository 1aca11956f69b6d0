//! Executes the steps of the nemesis: injects a fault into the environment, waits, and heals it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::{Instant, sleep};

use super::partition::{Grudges, Shape, grudges};
use super::schedule::{Detail, Schedule, Step};
use super::{Fault, Reach, members, old_disk};
use crate::env::Environment;
use crate::env::certificates::Validity;
use crate::env::net::{Filter, set_filter};
use crate::env::node::{Clock, Node};
use crate::history::{Action, EventDetails, FaultEvent, Kind, Mark, Recorder};

/// The seconds by which clocks are set ahead while objects are undeletable. Objects are due for deletion 15 minutes
/// after their last use.
const OBJECTS_DUE_S: i64 = 3600;
/// The difference in seconds between the clocks of the first and the last node.
const CLOCKS_APART_S: i64 = 30;
/// The interval at which a flapping link changes state.
const FLAP_PERIOD: Duration = Duration::from_secs(2);

/// The faults that a nemesis injected, and the crashes that it found.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    pub steps: BTreeMap<&'static str, u64>,
    /// The nodes that exited without being stopped.
    pub crashes: Vec<String>,
}

#[derive(Debug)]
pub struct Nemesis {
    schedule: Schedule,
    recorder: Recorder,
    process: u32,
    pub outcome: Outcome,
}

impl Nemesis {
    pub fn new(schedule: Schedule, recorder: Recorder, process: u32) -> Self {
        Self { schedule, recorder, process, outcome: Outcome::default() }
    }

    /// Executes steps until the deadline. The last step may finish after it. If the future is dropped during a step,
    /// [`Environment::tear_down`] cleans up the fault.
    pub async fn run(&mut self, environment: &mut Environment, deadline: Instant) -> Result<()> {
        while let Some(step) = self.schedule.next(environment.nodes.len()) {
            if Instant::now() + step.quiet >= deadline {
                break;
            }
            sleep(step.quiet).await;
            self.look_for_crashes(environment).await?;
            let aim = match step.fault {
                Fault::Upgrade => environment.nodes.iter().position(|node| node.is_old),
                fault if fault.aims_at_leader() => environment.busiest().await,
                _ => None,
            };
            let step = if let Some(at) = aim { step.aimed_at(at) } else { step };
            let zones: Vec<usize> = environment.nodes.iter().map(|node| node.zone).collect();
            let step = if step.fault == Fault::KillZone { step.aimed_at_zone(&zones) } else { step };
            self.step(environment, &step).await.with_context(|| format!("{step:?}"))?;
        }
        tokio::time::sleep_until(deadline).await;
        self.look_for_crashes(environment).await
    }

    /// Executes one step, from injection to healing.
    pub async fn step(&mut self, environment: &mut Environment, step: &Step) -> Result<()> {
        let trouble = self.trouble(environment, step).await;
        environment.observe().await;
        let detail = if step.detail == Detail::None { String::new() } else { format!("  {:?}", step.detail) };
        let second = self.recorder.elapsed_ns() as f64 / 1e9;
        let nodes = trouble.nodes.join(" ");
        println!("{second:7.1} s  {} {nodes}{detail}", trouble.fault);
        self.recorder.record(self.process, Kind::Info, Action::Fault(trouble.clone()), EventDetails::default());
        inject(environment, step).await?;
        for (node, report) in environment.take_farewells() {
            self.recorder.record(self.process, Kind::Info, Action::Farewell(report), EventDetails::node(&node));
        }
        self.mark(Mark::FaultInEffect);
        hold(environment, step).await?;
        self.mark(Mark::RepairBegins);
        heal(environment, step).await?;
        environment.wait_ready().await?;
        self.recorder.record(self.process, Kind::Info, Action::Heal(trouble), EventDetails::default());
        *self.outcome.steps.entry(step.fault.name()).or_default() += 1;
        Ok(())
    }

    fn mark(&self, mark: Mark) {
        self.recorder.record(self.process, Kind::Info, Action::Mark(mark), EventDetails::default());
    }

    async fn trouble(&self, environment: &Environment, step: &Step) -> FaultEvent {
        let victims = step.victims();
        let nodes = environment.nodes.len();
        let leads = environment.leads().await;
        let many = step.fault.reach() != Reach::Across && 2 * victims.len() >= nodes;
        // One node is already permanently gone when the second one is killed.
        let disturbed = matches!(step.detail, Detail::Leave { disturbed: true, .. });
        FaultEvent {
            fault: step.fault.name().to_owned(),
            nodes: victims.iter().map(|&at| environment.nodes[at].name.clone()).collect(),
            whole: many || disturbed,
            leads: victims.iter().map(|&at| leads[at]).sum(),
        }
    }

    /// Records every node that has exited by itself, and restarts it so that the run can continue.
    pub async fn look_for_crashes(&mut self, environment: &mut Environment) -> Result<()> {
        for at in 0..environment.nodes.len() {
            if let Some(status) = environment.nodes[at].ended()? {
                self.outcome.crashes.push(format!("{} exited by itself: {status}", environment.nodes[at].name));
                environment.start(at).await?;
            }
        }
        environment.wait_ready().await
    }
}

pub(crate) async fn inject(environment: &mut Environment, step: &Step) -> Result<()> {
    match (step.fault, &step.detail) {
        (Fault::PowerLoss(_), _) => {
            // Cut the power of all disks first, so that nothing is written while the processes are killed.
            for &at in step.victims() {
                environment.nodes[at].disk.cut_power().await?;
            }
            kill(environment, step.victims()).await;
        }
        (Fault::PowerLossAndPause, _) => {
            let [first, second] = pair(step);
            environment.nodes[second].pause()?;
            environment.nodes[first].disk.cut_power().await?;
            kill(environment, &[first]).await;
        }
        (Fault::Kill(_) | Fault::KillZone, _) => kill(environment, step.victims()).await,
        (Fault::Damage(files), _) => {
            kill(environment, step.victims()).await;
            for &at in step.victims() {
                println!("{:11}damaged files: {}", "", environment.damage(at, files)?);
            }
        }
        (Fault::Partition | Fault::LeaderAlone, Detail::Cut(shape)) => {
            cut(environment, &grudges(*shape, &step.order)).await?;
        }
        (Fault::FullRestart, _) => {
            for &at in step.victims() {
                environment.nodes[at].disk.fill()?;
                environment.nodes[at].kill().await;
                environment.start(at).await?;
            }
            environment.wait_ready().await?;
        }
        (Fault::Certificate, _) => {
            let victim = step.order[0];
            environment.nodes[victim].kill().await;
            environment.certify(victim, Validity::Expired)?;
            environment.start(victim).await?;
        }
        (Fault::Undeletable, _) => {
            pin_objects(environment, true)?;
            set_clocks(environment, Clock::Off(OBJECTS_DUE_S))?;
        }
        (Fault::ClocksApart, _) => {
            let steps = (step.order.len() as i64 - 1).max(1);
            for (number, &at) in (0..).zip(&step.order) {
                environment.nodes[at].set_clock(Clock::Off(CLOCKS_APART_S * number / steps - CLOCKS_APART_S / 2))?;
            }
        }
        (Fault::Reload, _) => environment.reload().await?,
        (Fault::Terminate, _) => environment.terminate(step.order[0]).await?,
        (Fault::Upgrade, _) => {
            environment.terminate(step.order[0]).await?;
            environment.nodes[step.order[0]].is_old = false;
        }
        (Fault::Rolling, _) => members::roll(environment, step).await?,
        (Fault::GuardedRolling, _) => members::roll_guarded(environment, step).await?,
        (Fault::OldDisk(_), _) => old_disk::roll_back(environment, step).await?,
        (Fault::Replace, _) => members::replace(environment, step).await?,
        (Fault::Resize, _) => members::resize(environment, step).await?,
        (Fault::Grow, _) => environment.change_partitions(step.order[0]).await?,
        (Fault::Lasting(fault), _) => fault.inject(environment, step).await?,
        (fault, detail) => {
            for &at in step.victims() {
                inject_one(environment, at, fault, detail).await?;
            }
        }
    }
    Ok(())
}

async fn inject_one(environment: &mut Environment, at: usize, fault: Fault, detail: &Detail) -> Result<()> {
    let node = &mut environment.nodes[at];
    match (fault, detail) {
        (Fault::Pause(_), _) => node.pause(),
        (Fault::Loss(_), Detail::LossPercent(percent)) => {
            filter_node(node, &Filter { loss_percent: *percent, ..Filter::default() }).await
        }
        (Fault::SlowLink(_), Detail::LinkKilobytes(kilobytes)) => {
            filter_node(node, &Filter { kilobytes_max: Some(*kilobytes), ..Filter::default() }).await
        }
        (Fault::DiskFull, _) => node.disk.fill(),
        (Fault::HungDisk, _) => node.disk.freeze().await,
        (Fault::SlowDisk, Detail::BytesPerSecond(rate)) => node.throttle(Some(*rate)),
        (Fault::Clock(_), Detail::Clock(clock)) => node.set_clock(*clock),
        (fault, detail) => unreachable!("{fault:?} is not drawn with {detail:?}"),
    }
}

async fn hold(environment: &mut Environment, step: &Step) -> Result<()> {
    if is_over(step.fault) {
        return Ok(());
    }
    if let Fault::Lasting(fault) = step.fault {
        return fault.hold(environment, step).await;
    }
    let Detail::Cut(shape @ Shape::Flapping) = step.detail else {
        sleep(step.hold).await;
        return Ok(());
    };
    let grudges = grudges(shape, &step.order);
    let until = Instant::now() + step.hold;
    let mut joined = false;
    while Instant::now() < until {
        sleep(FLAP_PERIOD).await;
        joined = !joined;
        cut(environment, if joined { const { &Grudges::new() } } else { &grudges }).await?;
    }
    Ok(())
}

pub(crate) async fn heal(environment: &mut Environment, step: &Step) -> Result<()> {
    if is_over(step.fault) {
        return Ok(());
    }
    if let Fault::Lasting(fault) = step.fault {
        return fault.heal(environment, step).await;
    }
    // The node that lost power restarts while the other one is still paused.
    if step.fault == Fault::PowerLossAndPause {
        let [first, second] = pair(step);
        environment.nodes[first].disk.restore_power().await?;
        environment.start(first).await?;
        sleep(step.hold).await;
        return environment.nodes[second].resume();
    }
    if step.fault == Fault::Certificate {
        let victim = step.order[0];
        ensure!(!environment.is_reachable(victim).await?, "a node with an expired certificate was admitted");
        environment.certify(victim, Validity::Valid)?;
        environment.wait_ready().await?;
        return environment.settle().await.context("after a certificate was renewed");
    }
    if step.fault == Fault::Undeletable {
        pin_objects(environment, false)?;
        return set_clocks(environment, Clock::Off(0));
    }
    for &at in step.victims() {
        let node = &mut environment.nodes[at];
        match step.fault {
            Fault::PowerLoss(_) => node.disk.restore_power().await?,
            Fault::Pause(_) => node.resume()?,
            Fault::Partition | Fault::LeaderAlone | Fault::Loss(_) | Fault::SlowLink(_) => {
                filter_node(node, &Filter::default()).await?;
            }
            Fault::DiskFull | Fault::FullRestart => node.disk.free()?,
            Fault::HungDisk => node.disk.thaw().await,
            Fault::SlowDisk => node.throttle(None)?,
            Fault::Clock(_) | Fault::ClocksApart => node.set_clock(Clock::Off(0))?,
            _ => {}
        }
    }
    let is_damage = matches!(step.fault, Fault::Damage(_));
    if step.fault.is_death() || matches!(step.fault, Fault::Terminate | Fault::Upgrade) || is_damage {
        // Start all nodes before waiting for any, because they may wait for each other.
        for &at in step.victims() {
            environment.start(at).await?;
        }
    }
    if is_damage {
        // No further fault may occur until the lost data has been restored from the other replicas.
        environment.wait_ready().await?;
        environment.settle().await.context("after damage")?;
    }
    Ok(())
}

/// Returns whether a fault is complete once it has been injected, so that there is nothing to hold or heal.
fn is_over(fault: Fault) -> bool {
    matches!(
        fault,
        Fault::Rolling
            | Fault::GuardedRolling
            | Fault::Reload
            | Fault::Replace
            | Fault::Resize
            | Fault::Grow
            | Fault::OldDisk(_)
    )
}

fn pair(step: &Step) -> [usize; 2] {
    [step.order[0], step.order[1]]
}

async fn kill(environment: &mut Environment, victims: &[usize]) {
    for &at in victims {
        environment.nodes[at].kill().await;
    }
}

fn pin_objects(environment: &Environment, pinned: bool) -> Result<()> {
    environment.objects.as_ref().context("no object store")?.pin_files(pinned)
}

fn set_clocks(environment: &Environment, clock: Clock) -> Result<()> {
    environment.nodes.iter().try_for_each(|node| node.set_clock(clock))
}

async fn cut(environment: &Environment, grudges: &Grudges) -> Result<()> {
    for (at, node) in environment.nodes.iter().enumerate() {
        let deaf_to =
            grudges.get(&at).into_iter().flatten().map(|&other| environment.nodes[other].address.ip).collect();
        filter_node(node, &Filter { deaf_to, ..Filter::default() }).await?;
    }
    Ok(())
}

async fn filter_node(node: &Node, filter: &Filter) -> Result<()> {
    set_filter(node.address.namespace.as_deref().context("a node without a namespace")?, filter).await
}
