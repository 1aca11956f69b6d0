//! A server process under measurement. This module starts it, sends it requests and reads its resource use from
//! `/proc`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use pharos_model::TimestampMs;
use serde_json::Value;

use super::data::Fleet;

/// Longest wait for a server to come up.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// The interval between readiness checks of a starting server.
const READY_POLL: Duration = Duration::from_millis(10);
/// The pause before retrying a write that a busy server rejected.
const BUSY_PAUSE: Duration = Duration::from_millis(200);
/// The interval at which the memory of a working server is sampled.
const PEAK_POLL: Duration = Duration::from_millis(5);
/// Clock ticks per second in `/proc/PID/stat`. Linux fixes this at 100 for user space.
const TICKS_PER_SECOND: f64 = 100.0;
/// The positions of `utime` and `cutime` after the command name in that file. The system time follows each.
const OWN_CPU_FIELD: usize = 11;
const CHILDREN_CPU_FIELD: usize = 13;

/// The server software that is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Kind {
    Pharos,
    Prometheus,
    VictoriaMetrics,
    /// Used only by the alerts benchmark.
    Alertmanager,
    /// The Thanos querier, which reads from the store gateway `ThanosStore`. Both are used only by the history
    /// benchmark.
    Thanos,
    ThanosStore,
    /// One program of a clustered peer. The caller gives all its arguments, in which `ADDRESS`, `CONFIG` and `DATA` are
    /// replaced.
    Part(&'static str),
}

impl Kind {
    pub const ALL: [Self; 3] = [Self::Pharos, Self::Prometheus, Self::VictoriaMetrics];

    pub fn name(self) -> &'static str {
        match self {
            Self::Pharos => "pharos",
            Self::Prometheus => "prometheus",
            Self::VictoriaMetrics => "victoria-metrics",
            Self::Alertmanager => "prometheus-alertmanager",
            Self::Thanos => "thanos",
            Self::ThanosStore => "thanos-store",
            Self::Part(program) => program,
        }
    }

    /// Returns the path of the binary, or `None` if it is not installed. Pharos is looked up next to this binary, and
    /// the peers on the `PATH`.
    pub fn program(self) -> Option<PathBuf> {
        if self == Self::Pharos {
            let here = std::env::current_exe().ok()?;
            return Some(here.with_file_name("pharos")).filter(|path| path.exists());
        }
        let name = if self == Self::ThanosStore { Self::Thanos.name() } else { self.name() };
        std::env::split_paths(&std::env::var_os("PATH")?).map(|folder| folder.join(name)).find(|path| path.exists())
    }

    fn ready_path(self) -> &'static str {
        match self {
            Self::Pharos | Self::Prometheus | Self::Alertmanager | Self::Thanos | Self::ThanosStore | Self::Part(_) => {
                "/-/ready"
            }
            Self::VictoriaMetrics => "/health",
        }
    }
}

/// The CPU time that a server had used at one moment.
#[derive(Debug)]
pub struct CpuMeter {
    seconds: f64,
    threads_ns: BTreeMap<PathBuf, u64>,
}

/// A running server with its own data directory.
#[derive(Debug)]
pub struct Server {
    pub kind: Kind,
    /// The other processes of this system. They are restarted with this one, and add to its CPU time and its counters.
    pub backends: Vec<Server>,
    /// What comes before `/api` in the paths of the query API.
    pub api_prefix: &'static str,
    child: Child,
    program: PathBuf,
    port: u16,
    folder: PathBuf,
    config: String,
    extra: Vec<String>,
    client: reqwest::Client,
}

impl Server {
    /// Starts a server with its data directory below `root`, and waits until it is ready.
    pub async fn start(kind: Kind, root: &Path, config: &str, extra: &[&str]) -> Result<Self> {
        Self::start_program(kind, None, root, config, extra).await
    }

    /// Starts a server like [`Self::start`], but from the binary `program` if one is given.
    pub async fn start_program(
        kind: Kind,
        program: Option<&Path>,
        root: &Path,
        config: &str,
        extra: &[&str],
    ) -> Result<Self> {
        let program = program.map(Path::to_owned).or_else(|| kind.program());
        let program = program.with_context(|| format!("{} is not installed", kind.name()))?;
        let folder = root.join(kind.name());
        fs::create_dir_all(&folder)?;
        let port = free_port()?;
        let extra: Vec<String> = extra.iter().map(|&arg| arg.to_owned()).collect();
        let child = spawn(kind, &program, &folder, port, config, &extra)?;
        let client = reqwest::Client::builder().build()?;
        let mut server = Self {
            kind,
            backends: Vec::new(),
            api_prefix: "",
            child,
            program,
            port,
            folder,
            config: config.to_owned(),
            extra,
            client,
        };
        server.wait_ready().await?;
        Ok(server)
    }

    async fn wait_ready(&mut self) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        let url = self.url(self.kind.ready_path());
        while Instant::now() < deadline {
            if self.client.get(&url).send().await.is_ok_and(|response| response.status().is_success()) {
                return Ok(());
            }
            if let Some(status) = self.child.try_wait()? {
                bail!(
                    "{} has ended with {status}:\n{}",
                    self.kind.name(),
                    fs::read_to_string(self.folder.join("log"))?
                );
            }
            tokio::time::sleep(READY_POLL).await;
        }
        bail!("{} was not ready within {READY_TIMEOUT:?}; see {}", self.kind.name(), self.folder.join("log").display())
    }

    pub fn process_id(&self) -> u32 {
        self.child.id()
    }

    pub fn url(&self, path: &str) -> String {
        let prefix = if path.starts_with("/api/") { self.api_prefix } else { "" };
        format!("http://127.0.0.1:{}{prefix}{path}", self.port)
    }

    /// Sends a compressed remote-write body. Any status other than success is an error.
    pub async fn write(&self, body: bytes::Bytes) -> Result<()> {
        let response = self
            .client
            .post(self.url("/api/v1/write"))
            .header("content-encoding", "snappy")
            .header("content-type", "application/x-protobuf")
            .header("x-prometheus-remote-write-version", "0.1.0")
            .body(body)
            .send()
            .await?;
        let status = response.status();
        if !status.is_success() {
            bail!("{} refused a write: {status} {}", self.kind.name(), response.text().await.unwrap_or_default());
        }
        Ok(())
    }

    /// Posts a JSON array. Any status other than success is an error.
    pub async fn post_json(&self, path: &str, body: &[Value]) -> Result<()> {
        let request = self.client.post(self.url(path)).header("content-type", "application/json");
        let response = request.body(serde_json::to_vec(body)?).send().await?;
        let status = response.status();
        if !status.is_success() {
            bail!("{}: {status} {}", self.kind.name(), response.text().await.unwrap_or_default());
        }
        Ok(())
    }

    /// Sends one sample of every series for each round, with the timestamp that `time_of` returns for the round.
    pub async fn write_rounds(
        &self,
        fleet: &Fleet,
        rounds: usize,
        time_of: impl Fn(usize) -> TimestampMs,
    ) -> Result<()> {
        for round in 0..rounds {
            for body in fleet.round(round, time_of(round)) {
                self.write(body).await?;
            }
        }
        self.flush().await
    }

    /// Sends a body like [`Self::write`], and retries for as long as the server responds with 429 or 503.
    pub async fn write_patiently(&self, body: bytes::Bytes) -> Result<()> {
        while let Err(error) = self.write(body.clone()).await {
            if !error.to_string().contains("429") && !error.to_string().contains("503") {
                return Err(error);
            }
            tokio::time::sleep(BUSY_PAUSE).await;
        }
        Ok(())
    }

    /// Calls the query API and returns the whole response, even if it reports an error.
    pub async fn run_query(&self, path: &str, parameters: &BTreeMap<&'static str, String>) -> Result<Value> {
        let text = self.client.post(self.url(path)).form(parameters).send().await?.text().await?;
        serde_json::from_str(&text).with_context(|| text.clone())
    }

    /// Calls the query API, bypassing results caches, and returns `data.result`.
    pub async fn query(&self, path: &str, parameters: &[(&str, String)]) -> Result<Value> {
        let mut parameters = parameters.to_vec();
        // Prometheus has no such cache and ignores unknown parameters.
        parameters.push(("nocache", "1".into()));
        self.query_with_caches(path, &parameters).await
    }

    /// Calls the query API as a user would, and returns `data.result`.
    pub async fn query_with_caches(&self, path: &str, parameters: &[(&str, String)]) -> Result<Value> {
        let text = self.client.post(self.url(path)).form(parameters).send().await?.text().await?;
        Ok(self.data(&text)?["result"].take())
    }

    /// Sends a GET request that bypasses results caches, and returns the body without parsing it.
    pub async fn fetch(&self, path: &str, parameters: &[(&str, String)]) -> Result<bytes::Bytes> {
        let response = self.client.get(self.url(path)).query(parameters).query(&[("nocache", "1")]).send().await?;
        let status = response.status();
        if !status.is_success() {
            bail!("{}: {path}: {status} {}", self.kind.name(), response.text().await.unwrap_or_default());
        }
        Ok(response.bytes().await?)
    }

    /// Calls an endpoint of the API that has no parameters and returns `data`.
    pub async fn get(&self, path: &str) -> Result<Value> {
        let text = self.client.get(self.url(path)).send().await?.text().await?;
        self.data(&text)
    }

    fn data(&self, text: &str) -> Result<Value> {
        let mut result: Value = serde_json::from_str(text).with_context(|| text.to_owned())?;
        if result["status"] != "success" {
            bail!("{}: {text}", self.kind.name());
        }
        Ok(result["data"].take())
    }

    /// Makes everything written so far visible to queries.
    pub async fn flush(&self) -> Result<()> {
        // The writes of the others are visible at once.
        if self.kind == Kind::VictoriaMetrics {
            self.client.post(self.url("/internal/force_flush")).send().await?.error_for_status()?;
        }
        Ok(())
    }

    /// Returns the user and system CPU seconds used so far, including those of the backends.
    pub fn cpu_seconds(&self) -> Result<f64> {
        let of_backends = self.backends.iter().map(Self::cpu_seconds).sum::<Result<f64>>()?;
        Ok(cpu_seconds_at(self.child.id(), OWN_CPU_FIELD)? + of_backends)
    }

    /// Runs `work`, and returns the CPU seconds that the server used meanwhile together with the result.
    pub async fn cpu_of<T>(&self, work: impl Future<Output = Result<T>>) -> Result<(f64, T)> {
        let meter = self.cpu_meter()?;
        let outcome = work.await?;
        Ok((self.cpu_since(&meter)?, outcome))
    }

    pub fn cpu_meter(&self) -> Result<CpuMeter> {
        Ok(CpuMeter { seconds: self.cpu_seconds()?, threads_ns: self.thread_cpu_ns()? })
    }

    /// Returns the CPU seconds that the server has used since `meter` was read.
    pub fn cpu_since(&self, meter: &CpuMeter) -> Result<f64> {
        // Ticks are coarse, and the per-thread nanosecond counts miss threads that have exited, so both are consulted.
        let since =
            |(thread, ns): (&PathBuf, &u64)| ns.saturating_sub(meter.threads_ns.get(thread).copied().unwrap_or(0));
        let fine = self.thread_cpu_ns()?.iter().map(since).sum::<u64>() as f64 / 1e9;
        let rounding = 2.0 * (1 + self.backends.len()) as f64 / TICKS_PER_SECOND;
        Ok(fine.max(self.cpu_seconds()? - meter.seconds - rounding))
    }

    fn thread_cpu_ns(&self) -> Result<BTreeMap<PathBuf, u64>> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()))?.flatten().map(|entry| entry.path());
        let ns = |thread: &Path| fs::read_to_string(thread.join("schedstat")).ok()?.split(' ').next()?.parse().ok();
        let mut all = BTreeMap::new();
        for backend in &self.backends {
            all.extend(backend.thread_cpu_ns()?);
        }
        all.extend(threads.filter_map(|thread| Some((thread.clone(), ns(&thread)?))));
        Ok(all)
    }

    /// Returns the sum over all series of a counter that the server exposes. If `name` ends with a label in braces,
    /// only that series counts.
    pub async fn counter(&self, name: &str) -> Result<f64> {
        Ok(sum_of(&self.metrics().await?, name))
    }

    /// Returns the text that the server and its backends expose.
    pub async fn metrics(&self) -> Result<String> {
        let mut text = String::new();
        for process in self.backends.iter().chain([self]) {
            text += &self.client.get(process.url("/metrics")).send().await?.text().await?;
        }
        Ok(text)
    }

    /// Returns the current anonymous resident memory in bytes.
    pub fn anonymous_bytes(&self) -> Result<u64> {
        anonymous_bytes(self.child.id())
    }

    /// Runs `work`, and returns the server's peak anonymous resident bytes during that time together with the result.
    pub async fn peak_bytes<T>(&self, work: impl Future<Output = Result<T>>) -> Result<(u64, T)> {
        let process = self.child.id();
        let done = Arc::new(AtomicBool::new(false));
        let watched = done.clone();
        let watcher = std::thread::spawn(move || {
            let mut peak = 0;
            while !watched.load(Ordering::Relaxed) {
                peak = anonymous_bytes(process).unwrap_or(0).max(peak);
                std::thread::sleep(PEAK_POLL);
            }
            peak
        });
        let outcome = work.await;
        done.store(true, Ordering::Relaxed);
        let peak = watcher.join().expect("the watcher does not panic");
        Ok((peak.max(self.anonymous_bytes()?), outcome?))
    }

    /// Returns the total length of the files below the server's directory whose path `keep` accepts.
    pub fn disk_bytes(&self, keep: &dyn Fn(&Path) -> bool) -> u64 {
        walk(&self.folder, keep)
    }

    /// Removes the disk cache of Pharos and of its backends. They must be restarted afterwards.
    pub fn remove_disk_cache(&self) -> Result<()> {
        let mut caches = self.backends.iter().chain([self]).map(|process| process.folder.join("data/cache"));
        Ok(caches.try_for_each(|cache| if cache.exists() { fs::remove_dir_all(cache) } else { Ok(()) })?)
    }

    /// Replaces the configuration file, and makes the server load it.
    pub fn reload(&self, config: &str) -> Result<()> {
        fs::write(self.folder.join("config.yml"), config)?;
        self.signal("-HUP")
    }

    /// Kills the process and starts it again. Returns how long it took to become ready.
    pub async fn kill_and_restart(&mut self) -> Result<Duration> {
        self.kill()?;
        self.backends.iter_mut().try_for_each(Self::kill)?;
        let started = Instant::now();
        self.backends.iter_mut().try_for_each(Self::respawn)?;
        for backend in &mut self.backends {
            backend.wait_ready().await?;
        }
        self.respawn()?;
        self.wait_ready().await?;
        Ok(started.elapsed())
    }

    /// Shuts the process down and starts it again. Returns how long both took.
    pub async fn restart(&mut self) -> Result<Duration> {
        let started = Instant::now();
        self.signal("-TERM")?;
        while self.child.try_wait()?.is_none() {
            anyhow::ensure!(started.elapsed() < READY_TIMEOUT, "{} does not shut down", self.kind.name());
            tokio::time::sleep(READY_POLL).await;
        }
        self.respawn()?;
        self.wait_ready().await?;
        Ok(started.elapsed())
    }

    fn signal(&self, option: &str) -> Result<()> {
        let status = Command::new("kill").args([option, &self.child.id().to_string()]).status()?;
        anyhow::ensure!(status.success(), "{} is not running", self.kind.name());
        Ok(())
    }

    fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    fn respawn(&mut self) -> Result<()> {
        self.child = spawn(self.kind, &self.program, &self.folder, self.port, &self.config, &self.extra)?;
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}

/// Returns the sum over all series of a metric in the text of [`Server::metrics`].
pub fn sum_of(text: &str, name: &str) -> f64 {
    let of_name = |line: &&str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
    let values = text.lines().filter(of_name).filter_map(|line| line.rsplit_once(' ')?.1.parse::<f64>().ok());
    // The sum of an empty sequence is -0, and adding 0 turns it into 0.
    values.sum::<f64>() + 0.0
}

pub fn free_port() -> Result<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

pub fn free_address() -> Result<String> {
    Ok(format!("127.0.0.1:{}", free_port()?))
}

fn spawn(kind: Kind, program: &Path, folder: &Path, port: u16, config: &str, extra: &[String]) -> Result<Child> {
    let config_file = folder.join("config.yml");
    fs::write(&config_file, config)?;
    let data = folder.join("data");
    let address = format!("127.0.0.1:{port}");
    let mut command = Command::new(program);
    match kind {
        Kind::Pharos => {
            command.arg("server").arg(format!("--storage.path={}", data.display()));
            command.arg(format!("--config.file={}", config_file.display()));
            command.arg(format!("--web.listen-address={address}"));
            command.args(extra);
        }
        Kind::Prometheus => {
            command.arg(format!("--storage.tsdb.path={}", data.display()));
            command.arg(format!("--config.file={}", config_file.display()));
            command.arg(format!("--web.listen-address={address}")).arg("--web.enable-remote-write-receiver");
        }
        Kind::Alertmanager => {
            command.arg(format!("--storage.path={}", data.display()));
            command.arg(format!("--config.file={}", config_file.display()));
            command.arg(format!("--web.listen-address={address}")).arg("--cluster.listen-address=");
        }
        Kind::Part(_) => {
            let paths = |text: String| {
                text.replace("=CONFIG", &format!("={}", config_file.display()))
                    .replace("=DATA", &format!("={}", data.display()))
            };
            command.args(extra.iter().map(|argument| paths(argument.replace("ADDRESS", &address))));
        }
        Kind::Thanos => _ = command.arg("query").arg(format!("--http-address={address}")).args(extra),
        Kind::ThanosStore => {
            command.arg("store").arg(format!("--data-dir={}", data.display()));
            command.arg(format!("--objstore.config-file={}", config_file.display()));
            command.arg(format!("--http-address={address}")).args(extra);
        }
        Kind::VictoriaMetrics => {
            command.arg(format!("-storageDataPath={}", data.display())).arg("-retentionPeriod=100y");
            command.arg(format!("-httpListenAddr={address}")).arg("-search.maxUniqueTimeseries=5000000");
            command.arg("-search.maxPointsPerTimeseries=100000").arg("-search.latencyOffset=0s");
            command.arg("-search.disableCache=true").args(extra);
            if config.contains("scrape_configs") {
                command.arg(format!("-promscrape.config={}", config_file.display()));
            }
        }
    }
    let log = File::options().create(true).append(true).open(folder.join("log"))?;
    command.stdout(Stdio::null()).stderr(log).spawn().with_context(|| format!("start {}", kind.name()))
}

/// Returns the CPU seconds of all child processes that this one has waited for.
pub fn ended_children_cpu_seconds() -> Result<f64> {
    cpu_seconds_at(std::process::id(), CHILDREN_CPU_FIELD)
}

fn cpu_seconds_at(process: u32, field: usize) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // The command name, in parentheses, may hold spaces.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields.skip(field).take(2).map(|field| field.parse::<u64>().unwrap_or(0)).sum();
    Ok(ticks as f64 / TICKS_PER_SECOND)
}

fn anonymous_bytes(process: u32) -> Result<u64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find(|line| line.starts_with("RssAnon:")).context("no RssAnon")?;
    let kib: u64 = line.split_whitespace().nth(1).context("no number")?.parse()?;
    Ok(kib * 1024)
}

fn walk(path: &Path, keep: &dyn Fn(&Path) -> bool) -> u64 {
    let Ok(entries) = fs::read_dir(path) else { return 0 };
    entries
        .flatten()
        .map(|entry| {
            let path = entry.path();
            match entry.metadata() {
                Ok(meta) if meta.is_dir() => walk(&path, keep),
                Ok(meta) if keep(&path) => meta.len(),
                _ => 0,
            }
        })
        .sum()
}
