//! Runs the cluster and the reference of a history in steps, and puts each machine into the state that the plan says.
//!
//! In a step, each process runs by itself, and then the network carries what they have sent.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::sim::Sim;
use pharos_node::Request;
use pharos_node::flags::ServerFlags;
use pharos_write::tenant_limits::LIMITS_DOCUMENT;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};
use tracing::{error_span, info};

use super::plan::{FaultKind, Plan, State};
use super::process::{Process, paused_runtime};
use super::sender::{SOURCE_LABEL, Sender, refuse_another};
use super::servers::Servers;
use super::trace::Trace;
use super::{config, recorded};
use crate::cluster::{STORAGE_PATH, STORE_URL, Violation, member_flags, parse_flags};
use crate::harness;
use crate::host::{BEGAN_MS, SimHost, World};
use crate::network::Link;

/// This is also the latency of the network.
const STEP: Duration = Duration::from_millis(25);
/// A single node has no network, so only its sender waits for the next step.
const STEP_WITHOUT_PEERS: Duration = Duration::from_secs(1);
/// By then, the cluster has formed.
const FORMED: Duration = Duration::from_secs(30);
/// The interval of [`FaultKind::RefusingOthers`]. The refusals are between the whole seconds, in which the sender pushes.
const REFUSAL_INTERVAL_MS: u128 = 10_000;

/// A cluster with its own object store, sender and receiver.
struct Cluster {
    name: &'static str,
    plan: Arc<Plan>,
    config_folder: PathBuf,
    began: Instant,
    world: World,
    machines: Vec<Machine>,
    sender: Sender,
    trace: Arc<Mutex<Trace>>,
}

struct Machine {
    disk: Sim,
    state: State,
    process: Option<Process>,
}

/// Returns the traces of the cluster and of the reference. Fails if a node exits or rejects samples.
pub(super) fn run(plan: &Plan, config_folder: &Path) -> Result<(Trace, Trace), Violation> {
    let _running = harness::make_deterministic(plan.seed);
    let undisturbed = Plan { machines: 1, partitions: 1, faults: Vec::new(), ..plan.clone() };

    let reference = run_cluster("reference", &undisturbed, config_folder)?;
    let cluster = run_cluster("node", plan, config_folder)?;
    Ok((cluster, reference))
}

fn run_cluster(name: &'static str, plan: &Plan, config_folder: &Path) -> Result<Trace, Violation> {
    let network = paused_runtime(plan.seed);
    let cluster = network.block_on(async {
        pharos_tick::align(BEGAN_MS);
        Cluster::new(name, plan.clone(), config_folder)
    });
    // Dropping them would shut the nodes down outside of simulated time. The process ends soon.
    let network = Box::leak(Box::new(network));
    let cluster = Box::leak(Box::new(cluster));
    let has_peers = plan.machines > 1;
    let step = if has_peers { STEP } else { STEP_WITHOUT_PEERS };

    let mut revision = 0;
    config::write(plan, revision, config_folder);
    let mut now = Duration::ZERO;
    while now.as_secs() < plan.seconds {
        let wanted = u8::from(plan.has_fault(FaultKind::Reload, now.as_secs()));
        if std::mem::replace(&mut revision, wanted) != wanted {
            config::write(plan, revision, config_folder);
            cluster.processes().for_each(|process| process.signal(Request::Reload));
        }

        // The sender of the reference is never late.
        if now == FORMED && has_peers {
            cluster.name_the_sender()?;
        }

        cluster.step(now, step)?;
        now += step;
        network.block_on(async { sleep_until(cluster.began + now).await });
    }

    let trace = cluster.trace.lock().clone();
    if plan.sender_records {
        let mut checked = cluster.check_recorded();
        while checked.is_empty() {
            cluster.step(now, step)?;
            now += step;
            network.block_on(async { sleep_until(cluster.began + now).await });
        }
        checked.try_recv().expect("the check has ended")?;
    }
    Ok(trace)
}

impl Cluster {
    fn new(name: &'static str, plan: Plan, config_folder: &Path) -> Self {
        let machine = |_| Machine { disk: Sim::new(), state: State::Killed, process: None };
        Self {
            name,
            config_folder: config_folder.to_owned(),
            began: Instant::now(),
            world: World::new(plan.seed),
            machines: (0..plan.machines).map(machine).collect(),
            sender: Sender::default(),
            trace: Arc::default(),
            plan: Arc::new(plan),
        }
    }

    fn step(&mut self, now: Duration, length: Duration) -> Result<(), Violation> {
        let is_store_down = self.plan.has_fault(FaultKind::StoreOutage, now.as_secs());
        self.world.stores.is_down.store(is_store_down, Ordering::Relaxed);
        self.push(now)?;

        for number in 0..self.machines.len() {
            let _span = error_span!("process", name = self.name, number).entered();
            self.enter_state(number, now);
            let machine = &mut self.machines[number];
            let Some(process) = machine.process.as_ref().filter(|_| machine.state != State::Hung) else { continue };

            process.run(self.began + now, self.began + now + length);
            match process.exit() {
                Some(Ok(())) => machine.end_process(machine.disk.kill()),
                Some(Err(reason)) => return Err(format!("{} {number} has exited at {now:?}: {reason}", self.name)),
                None => {}
            }
        }
        Ok(())
    }

    fn enter_state(&mut self, number: usize, now: Duration) {
        let state = self.plan.state(number, now);
        let machine = &mut self.machines[number];
        let previous = std::mem::replace(&mut machine.state, state);
        if state == previous {
            return;
        }
        info!(?now, ?state, "the state of the machine changes");

        match state {
            State::PoweredOff => return machine.end_process(machine.disk.reboot(self.world.draw())),
            State::Killed => return machine.end_process(machine.disk.kill()),
            State::Stopped => return machine.process.iter().for_each(|process| process.signal(Request::Shutdown)),
            // The shutdown has run out of time.
            _ if previous == State::Stopped => machine.end_process(machine.disk.kill()),
            _ => {}
        }

        let process = self.machines[number].process.take().unwrap_or_else(|| self.start(number, now));
        let link = if matches!(state, State::Isolated | State::CutOff) { Link::Isolated } else { Link::Up };
        process.host.link.send_replace(link);
        self.machines[number].process = Some(process);
    }

    fn start(&self, machine: usize, now: Duration) -> Process {
        let servers = Servers { plan: self.plan.clone(), machine, began: self.began, trace: self.trace.clone() };
        let world = World { servers: Some(Arc::new(servers)), ..self.world.clone() };
        let host = SimHost::new(&world, &self.machines[machine].disk);
        Process::start(host, self.flags(machine), self.began, self.began + now)
    }

    fn flags(&self, machine: usize) -> ServerFlags {
        let mut flags = parse_flags(&format!(
            "server --memory.limit=1GB --storage.path={STORAGE_PATH} --storage.cache.size=1MB \
             --object-store={STORE_URL} --cluster.partitions={} --web.external-url=http://pharos.invalid{}",
            self.plan.partitions,
            member_flags(machine, self.machines.len())
        ));
        flags.config_file = self.config_folder.join("prometheus.yml");
        flags.alertmanager.config_file = Some(self.config_folder.join("alertmanager.yml"));
        flags
    }

    /// Sets the limit with which the cluster notices that the sender is late.
    fn name_the_sender(&self) -> Result<(), Violation> {
        let process = self.processes().next().expect("no fault has begun");
        let app = process.app().cloned().ok_or("the cluster has not formed")?;
        let limits = format!("default: {{source_label: {SOURCE_LABEL}}}");
        process.spawn(async move {
            let pushed = app.node.meta().put_document(LIMITS_DOCUMENT, 0, limits, app.clock.now_ms()).await;
            pushed.expect("no fault has begun");
        });
        Ok(())
    }

    /// Starts the check of the series that the sender has recorded. Its query has a timeout.
    fn check_recorded(&self) -> oneshot::Receiver<Result<(), Violation>> {
        let process = self.processes().next().expect("all faults have ended");
        let app = process.app().cloned().expect("all faults have ended");
        let check = Box::pin(recorded::check(app, self.sender.acknowledged.clone()));
        let (respond, checked) = oneshot::channel();
        process.spawn(async move { drop(respond.send(check.await)) });
        checked
    }

    /// Lets the sender write to a random node that responds, as through a load balancer.
    fn push(&mut self, now: Duration) -> Result<(), Violation> {
        if self.sender.advance(now)? {
            self.trace.lock().stored.push(now.as_secs());
        }
        let is_refusal_due = now.as_millis() % REFUSAL_INTERVAL_MS == 500;
        let refuses = is_refusal_due && self.plan.has_fault(FaultKind::RefusingOthers, now.as_secs());
        let sends = self.sender.is_ready(now) && !self.plan.has_fault(FaultKind::LateSender, now.as_secs());
        if !refuses && !sends {
            return Ok(());
        }

        let responding = self.machines.iter().filter(|it| matches!(it.state, State::Running | State::Isolated));
        let serving = responding.filter_map(|machine| machine.process.as_ref().filter(|it| it.app().is_some()));
        let chosen = self.world.random.lock().choice(Vec::from_iter(serving));
        match chosen {
            Some(process) if refuses => refuse_another(process),
            Some(process) => self.sender.send(&self.plan, process, now),
            None => {}
        }
        Ok(())
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        self.machines.iter().filter_map(|machine| machine.process.as_ref())
    }
}

impl Machine {
    fn end_process(&mut self, remaining_disk: Sim) {
        self.disk = remaining_disk;
        self.process.take().into_iter().for_each(Process::kill);
    }
}
