//! The machines of a run: starts, stops and breaks their processes, and waits for the cluster to reach a state.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pharos_cluster::status::PartitionState;
use pharos_fs::sim::Sim;
use pharos_node::flags::{self, ServerFlags};
use pharos_storage::compact::MergeLimits;
use pharos_watch::Latest;
use tokio::time::{sleep, timeout};

use crate::host::{SimHost, World};
use crate::network::{Link, Network};
use crate::plan::{Crash, LongTerm, Plan, Settings, SmallMerges, Step};
use crate::process::{Process, Server};

pub(crate) const STORAGE_PATH: &str = "/data";
pub(crate) const STORE_URL: &str = "s3://metrics";
/// Simulated time within which anything that the cluster can do must have happened.
const PATIENCE: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// An out-of-order window that covers every history.
const WINDOW: Duration = Duration::from_secs(72 * 3600);
/// The flag allows no less than 15 minutes, which no run lasts.
const DELETE_DELAY: Duration = Duration::from_secs(8);
/// Takes the place of the 24 hours for which a deletion is announced.
pub(crate) const RETENTION_NOTICE: Duration = Duration::from_secs(40);

/// A broken promise, which ends the run.
pub(crate) type Violation = String;

pub(crate) struct Cluster {
    pub world: World,
    pub machines: Vec<Machine>,
    /// The value of `--object-store.restore-from` for the processes that start until all are ready.
    pub restore_from: Option<String>,
    pub records_usage: bool,
    pub long_term: Option<LongTerm>,
    pub repair_seconds: Option<u16>,
    small_merges: Option<SmallMerges>,
    partitions: u16,
    window: Duration,
}

pub(crate) struct Machine {
    pub disk: Sim,
    pub settings: Settings,
    process: Option<Process>,
}

impl Cluster {
    pub(crate) fn new(plan: &Plan) -> Self {
        let machine = |_| Machine { disk: Sim::new(), settings: plan.settings, process: None };
        Self {
            world: World { lacks_safeguards: plan.lacks_safeguards, ..World::new(plan.seed) },
            machines: (0..plan.machines).map(machine).collect(),
            restore_from: None,
            records_usage: plan.steps.iter().any(|step| matches!(step, Step::ReadMetric { .. })),
            long_term: plan.long_term,
            repair_seconds: plan.repair_seconds,
            small_merges: plan.small_merges,
            partitions: plan.partitions,
            window: if plan.has_window { WINDOW } else { Duration::ZERO },
        }
    }

    /// Starts the process of a machine, unless it runs.
    pub(crate) fn start(&mut self, machine: usize) {
        if self.machines[machine].process.is_none() {
            let host = SimHost::new(&self.world, &self.machines[machine].disk);
            self.machines[machine].process = Some(Process::start(host, self.flags(machine), self.window));
        }
    }

    /// Starts a single node on a further machine, which takes the store from the cluster `from` by force.
    pub(crate) fn start_rehearsal(&self, from: &str) -> Process {
        let settings = Settings { retention_hours: 720, ..self.machines[0].settings };
        let line = self.command_line(settings) + " --object-store.restore-force --object-store.restore-from=" + from;
        Process::start(SimHost::new(&self.world, &Sim::new()), parse_flags(&line), self.window)
    }

    /// Starts a process on each of these copies of the disks, in a network of their own, with a catch-up for cluster `id`.
    pub(crate) fn start_twin(&self, disks: &[Sim], id: &str) -> Vec<Process> {
        let world = World { network: Network::default(), ..self.world.clone() };
        let start = |(machine, disk)| {
            let mut flags = self.flags(machine);
            flags.node.restore_from = Some(id.to_owned());
            Process::start(SimHost::new(&world, disk), flags, self.window)
        };
        disks.iter().enumerate().map(start).collect()
    }

    /// Returns what the disks would have if all processes were killed now.
    pub(crate) fn copy_disks(&self) -> Vec<Sim> {
        self.machines.iter().map(|machine| machine.disk.kill()).collect()
    }

    pub(crate) fn start_all(&mut self) {
        (0..self.machines.len()).for_each(|machine| self.start(machine));
    }

    pub(crate) async fn stop(&mut self, machine: usize) -> Result<(), Violation> {
        if let Some(process) = self.machines[machine].process.take() {
            within("a shutdown", process.stop()).await?;
        }
        self.crash(Crash { machine, loses_power: false });
        Ok(())
    }

    pub(crate) fn crash(&mut self, Crash { machine, loses_power }: Crash) {
        let Machine { disk, process, .. } = &mut self.machines[machine];
        *disk = if loses_power { disk.reboot(self.world.draw()) } else { disk.kill() };
        process.take().into_iter().for_each(Process::kill);
    }

    pub(crate) fn crash_all(&mut self, loses_power: bool) {
        (0..self.machines.len()).for_each(|machine| self.crash(Crash { machine, loses_power }));
    }

    pub(crate) fn lose_disk(&mut self, machine: usize) {
        self.crash(Crash { machine, loses_power: false });
        self.machines[machine].disk = Sim::new();
    }

    pub(crate) fn set_link(&self, machine: usize, link: Link) {
        self.machines[machine].process.iter().for_each(|process| process.host.link.send_modify(|it| *it = link));
    }

    /// Returns whether requests to the store may fail.
    pub(crate) fn is_store_down(&self) -> bool {
        self.world.stores.is_down.load(Ordering::Relaxed) || self.world.stores.is_unreliable.load(Ordering::Relaxed)
    }

    pub(crate) fn set_store_down(&self, is_down: bool) {
        self.world.stores.is_down.store(is_down, Ordering::Relaxed);
        self.world.stores.is_unreliable.store(false, Ordering::Relaxed);
    }

    /// Lets single requests fail or take long, until the next call of [`Self::set_store_down`].
    pub(crate) fn make_store_unreliable(&self) {
        self.set_store_down(false);
        self.world.stores.is_unreliable.store(true, Ordering::Relaxed);
    }

    /// Returns whether a machine is down or isolated.
    pub(crate) fn is_impaired(&self, machine: usize) -> bool {
        self.machines[machine].process.as_ref().is_none_or(|process| process.host.link.latest() != Link::Up)
    }

    /// Returns the server of a machine that is ready and not impaired. Fails if its process has exited.
    pub(crate) fn server(&self, machine: usize) -> Result<Option<Arc<Server>>, Violation> {
        let Some(process) = &self.machines[machine].process else { return Ok(None) };
        let server = process.server().map_err(|reason| format!("machine {machine} has exited: {reason}"))?;
        Ok(server.filter(|_| !self.is_impaired(machine)))
    }

    pub(crate) fn servers(&self) -> Result<Vec<Arc<Server>>, Violation> {
        (0..self.machines.len()).filter_map(|machine| self.server(machine).transpose()).collect()
    }

    /// Returns a random server, as a load balancer would.
    pub(crate) fn any_server(&self) -> Result<Option<Arc<Server>>, Violation> {
        let servers = self.servers()?;
        Ok(self.world.random.lock().choice(servers))
    }

    /// Ends all faults, and returns a server once all are ready.
    pub(crate) async fn heal(&mut self) -> Result<Arc<Server>, Violation> {
        self.set_store_down(false);
        self.world.clock.set_ahead(Duration::ZERO);
        self.start_all();
        (0..self.machines.len()).for_each(|machine| self.set_link(machine, Link::Up));
        until("all nodes are ready", async || Ok(self.servers()?.len() == self.machines.len())).await?;
        self.restore_from = None;
        Ok(self.any_server()?.expect("all are ready"))
    }

    /// Ends all faults, and waits until the status says that the cluster can lose a node again.
    pub(crate) async fn heal_fully(&mut self) -> Result<(), Violation> {
        let server = self.heal().await?;
        let machines = self.machines.len();
        let is_whole = async || {
            let status = server.node.cluster_status().await;
            let mut partitions = status.partitions.iter();
            let are_replicated =
                partitions.all(|it| it.state == PartitionState::Ok && it.replicas.len() >= machines.min(3));
            Ok(are_replicated && status.nodes.len() == machines && status.metadata.voters.len() >= machines.min(3))
        };
        until("all partitions are replicated", is_whole).await
    }

    fn command_line(&self, settings: Settings) -> String {
        let Settings { block_minutes, ship_seconds, checkpoint_seconds, retention_hours } = settings;
        let mut line = format!(
            "server --memory.limit=1GB --storage.path={STORAGE_PATH} --storage.cache.size=1MB \
             --storage.seal-interval={block_minutes}m --storage.checkpoint-interval={checkpoint_seconds}s \
             --storage.tsdb.retention.time={retention_hours}h --cluster.partitions={} \
             --object-store={STORE_URL} --object-store.ship-interval={ship_seconds}s",
            self.partitions
        );
        if let Some(LongTerm { five_minute_hours, hourly_hours }) = self.long_term {
            line += &format!(" --storage.retention.resolution-5m={five_minute_hours}h");
            line += &format!(" --storage.retention.resolution-1h={hourly_hours}h");
        }
        line
    }

    fn flags(&self, machine: usize) -> ServerFlags {
        let mut line = self.command_line(self.machines[machine].settings);
        line += &member_flags(machine, self.machines.len());
        line.extend(self.records_usage.then_some(" --query.record-usage --query.usage-interval=20s"));
        line.extend(self.repair_seconds.map(|seconds| format!(" --cluster.repair-after={seconds}s")));
        line.extend(self.restore_from.iter().map(|id| format!(" --object-store.restore-from={id}")));
        let mut flags = parse_flags(&line);
        flags.node.merge_limits =
            self.small_merges.map(|SmallMerges { inputs_max, memory_bytes, shard_bytes }| MergeLimits {
                inputs_max,
                memory_bytes_target: memory_bytes,
                output_bytes_max: shard_bytes.unwrap_or(usize::MAX),
                ..MergeLimits::LARGEST
            });
        flags
    }
}

pub(crate) fn peer_address(machine: usize) -> String {
    format!("node-{machine}:9094")
}

/// Returns the flags that make a machine a member of the cluster. A single machine needs none.
pub(crate) fn member_flags(machine: usize, machines: usize) -> String {
    if machines == 1 {
        return String::new();
    }
    let own = peer_address(machine);
    let all = Vec::from_iter((0..machines).map(peer_address)).join(",");
    format!(
        " --cluster.listen-address={own} --cluster.advertise-address={own} --cluster.initial-nodes={all} \
         --cluster.name=simulated --cluster.allow-plaintext"
    )
}

pub(crate) fn parse_flags(line: &str) -> ServerFlags {
    let matches = flags::command().try_get_matches_from(line.split(' ')).expect("the flags exist");
    let mut flags = ServerFlags::from_matches(&matches).expect("the flags are valid");
    flags.node.object_delete_delay = DELETE_DELAY;
    flags.node.retention_notice = RETENTION_NOTICE;
    flags
}

/// Polls a condition until it holds.
pub(crate) async fn until(
    condition: &str,
    mut holds: impl AsyncFnMut() -> Result<bool, Violation>,
) -> Result<(), Violation> {
    let polling = async {
        while !holds().await? {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    };
    within(&format!("the wait until {condition}"), polling).await?
}

/// Repeats a request until it succeeds, as a client or an operator would.
pub(crate) async fn retry<T>(
    request: &str,
    mut attempt: impl AsyncFnMut() -> Result<T, String>,
) -> Result<T, Violation> {
    let mut last_error = String::new();
    let attempts = async {
        loop {
            match attempt().await {
                Ok(done) => return done,
                Err(error) => last_error = error,
            }
            sleep(POLL_INTERVAL * 5).await;
        }
    };
    within(request, attempts).await.map_err(|violation| format!("{violation}: {last_error}"))
}

pub(crate) async fn within<T>(what: &str, work: impl Future<Output = T>) -> Result<T, Violation> {
    timeout(PATIENCE, Box::pin(work)).await.map_err(|_| format!("{what} does not end within {PATIENCE:?}"))
}
