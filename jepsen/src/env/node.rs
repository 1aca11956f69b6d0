//! One node, with its process, disk and address. This module starts and stops the process, and the nemesis decides
//! when.

use std::convert::Infallible;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::bucket::StoreAccess;
use super::certificates::{Authority, Validity, name_files};
use super::disk::{Disk, DiskKind};
use super::net::{NodeAddress, node_name};
use super::{command, throttle};
use crate::caller::NAME_FILE;
use crate::client::Client;
use crate::history::ShutdownReport;

/// Longest wait for a node to be ready.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const READY_POLL: Duration = Duration::from_millis(20);
/// How long a clustered node keeps serving after SIGTERM, so that load balancers can see that it is not ready.
const SHUTDOWN_DELAY: &str = "1s";
/// The longest wait for a node to exit after SIGTERM.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(60);
/// The directory in a node's home that holds a copy of its storage path.
const BACKUP: &str = "backup";
/// The possible paths of libfaketime, which shifts the clock of a process that preloads it.
pub(super) const CLOCK_LIBRARIES: [&str; 2] =
    ["/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1", "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1"];

/// The options with which every node is run.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    pub program: PathBuf,
    /// The binary of the older release that the initial nodes start with.
    pub released: Option<PathBuf>,
    /// The content of `prometheus.yml`.
    pub config: String,
    /// The content of `alertmanager.yml`, if nodes are to send notifications.
    pub alertmanager: Option<String>,
    /// Flags in addition to those that set the node's paths and addresses.
    pub flags: Vec<String>,
    /// Whether clocks can be shifted.
    pub shift_clocks: bool,
    /// The authority that signs the nodes' certificates. Without one, the nodes of a cluster communicate in plaintext.
    pub authority: Option<Arc<Authority>>,
}

/// The deviation of a node's wall clock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Clock {
    /// The clock is offset by this many seconds.
    Off(i64),
    Rate(f64),
}

/// The settings of a node that is part of a cluster.
#[derive(Clone, Debug)]
pub struct Clustered {
    /// The flag with which the node finds the other nodes.
    pub entry: String,
    pub store: StoreAccess,
}

#[derive(Debug)]
pub struct Node {
    pub name: String,
    pub zone: usize,
    home: PathBuf,
    pub address: NodeAddress,
    pub disk: Disk,
    pub(super) clustered: Option<Clustered>,
    certificate: Validity,
    /// Whether the node runs the older release, if there is one.
    pub is_old: bool,
    child: Option<Child>,
}

impl Node {
    /// Creates the node with the 0-based index `number`, in its own directory below `home`.
    pub(super) async fn create(
        number: usize,
        home: &Path,
        address: NodeAddress,
        disk: DiskKind,
        clustered: Option<Clustered>,
    ) -> Result<Self> {
        let name = node_name(number);
        let home = home.join(&name);
        fs::create_dir_all(&home)?;
        let disk = Disk::create(&home, disk).await.with_context(|| format!("the disk of {name}"))?;
        Ok(Self {
            name,
            zone: number % 3,
            home,
            address,
            disk,
            clustered,
            certificate: Validity::Valid,
            is_old: false,
            child: None,
        })
    }

    pub(super) async fn start(&mut self, options: &NodeOptions) -> Result<()> {
        self.write_configuration(options)?;
        let program = options.released.as_ref().filter(|_| self.is_old).unwrap_or(&options.program);
        let mut command = match &self.address.namespace {
            Some(namespace) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net=/run/netns/{namespace}")).arg("--").arg(program);
                command
            }
            None => Command::new(program),
        };
        command.arg("server").arg(format!("--config.file={}", self.config().display()));
        command.arg(format!("--storage.path={}", self.data().display()));
        command.arg(format!("--web.listen-address={}", self.address.api)).args(&options.flags);
        // The clients may be in another network namespace.
        command.args(["--web.enable-lifecycle", "--web.enable-remote-write-receiver"]);
        if options.alertmanager.is_some() && !self.is_old {
            command.arg(format!("--alertmanager.config.file={}", self.alertmanager_config().display()));
        }
        if let Some(Clustered { entry, store }) = &self.clustered {
            let peer = self.address.peer;
            command.arg("--cluster.name=jepsen").arg(format!("--cluster.listen-address={peer}"));
            command.arg(format!("--cluster.advertise-address={peer}"));
            command.arg(format!("--cluster.zone=zone-{}", self.zone)).arg(entry);
            command.arg(format!("--object-store={}", store.url)).envs(store.variables.clone());
            command.arg("--web.enable-admin-api");
            command.arg(format!("--web.shutdown-delay={SHUTDOWN_DELAY}"));
            match &options.authority {
                Some(authority) => {
                    authority.equip(&self.home, self.address.ip.into(), self.certificate)?;
                    name_files(&mut command, &self.home);
                }
                None => drop(command.arg("--cluster.allow-plaintext")),
            }
        }
        if options.shift_clocks {
            self.set_clock(Clock::Off(0))?;
            let library = CLOCK_LIBRARIES.iter().find(|path| Path::new(path).exists()).context("no libfaketime")?;
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", self.clock_file());
            command.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        let log = File::options().create(true).append(true).open(self.log())?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true);
        self.child = Some(command.spawn().with_context(|| format!("start {}", self.name))?);
        Ok(())
    }

    fn write_configuration(&self, options: &NodeOptions) -> Result<()> {
        // A running node reads the file for each request, and would find it empty while it is rewritten.
        let name_file = self.home.join(NAME_FILE);
        if !name_file.exists() {
            fs::write(name_file, &self.name)?;
        }
        fs::write(self.config(), &options.config)?;
        if let Some(text) = &options.alertmanager {
            fs::write(self.alertmanager_config(), text)?;
        }
        Ok(())
    }

    /// Rewrites the configuration files and makes the running node reload them.
    pub(super) async fn reload(&self, options: &NodeOptions, client: &Client) -> Result<()> {
        self.write_configuration(options)?;
        let reloaded = client.reload(&self.address.api.to_string()).await;
        reloaded.map_err(|reason| anyhow!("{} failed to reload: {reason}", self.name))
    }

    fn config(&self) -> PathBuf {
        self.home.join("prometheus.yml")
    }

    fn alertmanager_config(&self) -> PathBuf {
        self.home.join("alertmanager.yml")
    }

    /// Returns the node's storage path.
    pub(super) fn data(&self) -> PathBuf {
        self.disk.path.join("data")
    }

    /// Copies the storage path of the stopped node to a place outside its disk.
    pub async fn back_up(&self) -> Result<()> {
        copy(&self.data(), &self.file(BACKUP)).await
    }

    /// Copies a snapshot of the admin API into the empty object store `to`.
    pub async fn copy_snapshot(&self, name: &str, to: &Path) -> Result<()> {
        copy(&self.data().join("snapshots").join(name).join("v1"), &to.join("v1")).await
    }

    /// Puts the copy of [`Self::back_up`] on the node's empty disk.
    pub async fn restore_backup(&self) -> Result<()> {
        copy(&self.file(BACKUP), &self.data()).await?;
        Ok(fs::remove_dir_all(self.file(BACKUP))?)
    }

    /// Replaces the storage path of the stopped node with the copy of [`Self::back_up`], and makes that durable.
    pub async fn roll_back(&self) -> Result<()> {
        fs::remove_dir_all(self.data())?;
        self.restore_backup().await?;
        Ok(rustix::fs::syncfs(File::open(self.data())?)?)
    }

    /// Returns the resident memory that the kernel cannot reclaim. It fails if the process has exited.
    pub fn anonymous_memory_bytes(&self) -> Result<u64> {
        let process = self.child.as_ref().and_then(Child::id).context("no process")?;
        let status = fs::read_to_string(format!("/proc/{process}/status"))?;
        let kilobytes = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB"));
        Ok(kilobytes.context("the process has no memory")?.trim().parse::<u64>()? << 10)
    }

    /// Returns the path of a file next to the node's configuration.
    pub fn file(&self, name: &str) -> PathBuf {
        self.home.join(name)
    }

    pub fn log(&self) -> PathBuf {
        self.home.join("log")
    }

    fn clock_file(&self) -> PathBuf {
        self.home.join("clock")
    }

    /// Sets the deviation of the node's wall clock from the machine's. A rate applies from the node's start. The change
    /// takes effect within a second.
    pub fn set_clock(&self, clock: Clock) -> Result<()> {
        let draft = self.home.join("clock.tmp");
        let text = match clock {
            Clock::Off(seconds) => format!("{seconds:+}\n"),
            Clock::Rate(rate) => format!("+0 x{rate}\n"),
        };
        fs::write(&draft, text)?;
        Ok(fs::rename(draft, self.clock_file())?)
    }

    /// Issues a new certificate to the node, whether it is running or not.
    pub(super) fn certify(&mut self, options: &NodeOptions, certificate: Validity) -> Result<()> {
        self.certificate = certificate;
        let authority = options.authority.as_ref().context("nodes have no certificates")?;
        authority.equip(&self.home, self.address.ip.into(), certificate)
    }

    pub(super) async fn wait_ready(&mut self, client: &Client) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        let api: SocketAddr = self.address.api;
        while Instant::now() < deadline {
            if client.ready(&api.to_string()).await {
                return Ok(());
            }
            if let Some(status) = self.ended()? {
                bail!("{} exited before it was ready: {status}; see {}", self.name, self.log().display());
            }
            sleep(READY_POLL).await;
        }
        bail!("{} was not ready within {READY_TIMEOUT:?}; see {}", self.name, self.log().display())
    }

    /// Returns the exit status if the process has exited by itself.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let status = child.try_wait()?;
        if status.is_some() {
            self.child = None;
        }
        Ok(status)
    }

    /// Kills the process and waits for it to exit.
    pub async fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may already have exited.
            drop(child.kill().await);
            throttle::remove(&self.name);
        }
    }

    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends SIGTERM, and records the node's readiness until it exits.
    pub(super) async fn terminate(&mut self, client: &Client) -> Result<ShutdownReport> {
        self.signal(Signal::TERM)?;
        let signalled = Instant::now();
        let mut report = ShutdownReport::default();
        let Some(mut child) = self.child.take() else { return Ok(report) };
        let api = self.address.api.to_string();
        let ended = timeout(TERMINATE_TIMEOUT, async {
            tokio::select! {
                status = child.wait() => status,
                never = look_on(client, &api, signalled, &mut report) => match never {},
            }
        });
        let status = ended.await.with_context(|| format!("{} did not exit after SIGTERM", self.name))??;
        if !status.success() {
            bail!("{} exited with {status} after SIGTERM", self.name);
        }
        report.ended_ms = signalled.elapsed().as_millis() as u64;
        Ok(report)
    }

    /// Limits the node's disk writes to `bytes_per_second`. `None` removes the limit.
    pub fn throttle(&self, bytes_per_second: Option<u64>) -> Result<()> {
        let process = self.child.as_ref().and_then(Child::id).context("no process")?;
        throttle::set(&self.name, process, &self.disk.device()?, bytes_per_second)
    }

    /// Sets the node's limit of open files to `factor` times the number that it has open.
    pub async fn limit_descriptors(&self, factor: f64) -> Result<()> {
        let process = self.child.as_ref().and_then(Child::id).context("no process")?;
        let limit = (fs::read_dir(format!("/proc/{process}/fd"))?.count() as f64 * factor) as u64;
        command::run("prlimit", &[&format!("--pid={process}"), &format!("--nofile={limit}:")]).await?;
        Ok(())
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let process = self.child.as_ref().and_then(Child::id).context("no process")?;
        let process = Pid::from_raw(i32::try_from(process)?).context("process 0")?;
        Ok(kill_process(process, signal)?)
    }
}

async fn copy(from: &Path, to: &Path) -> Result<()> {
    command::run("cp", &["--archive", &from.to_string_lossy(), &to.to_string_lossy()]).await.map(drop)
}

/// Polls a node's readiness indefinitely and records it in `report`.
async fn look_on(client: &Client, api: &str, signalled: Instant, report: &mut ShutdownReport) -> Infallible {
    loop {
        if let Some(ready) = client.readiness(api).await {
            report.note(ready, signalled.elapsed().as_millis() as u64);
        }
        sleep(READY_POLL).await;
    }
}
