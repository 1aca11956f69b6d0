//! One process: a whole server on a runtime of its own, which runs only when the simulation lets it.

use std::cell::OnceCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_model::{Clock, TimestampMs};
use pharos_node::connection_limit::ConnectionUsage;
use pharos_node::flags::ServerFlags;
use pharos_node::{App, ConfigFiles, ProcessContext, Request, StartError};
use prometheus::{IntGauge, Registry};
use tokio::runtime::{Builder, Handle, RngSeed, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;
use tokio::time::{Instant, advance, sleep_until};

use crate::host::{BEGAN_MS, SimHost};
use crate::network::Link;

const CONNECTIONS_MAX: usize = 4096;

pub(super) struct Process {
    pub host: Arc<SimHost>,
    runtime: Runtime,
    tasks: LocalSet,
    signals: mpsc::UnboundedSender<Request>,
    progress: Rc<Progress>,
}

#[derive(Default)]
struct Progress {
    app: OnceCell<Arc<App>>,
    exit: OnceCell<Result<(), String>>,
}

#[derive(Debug)]
struct ProcessClock {
    /// The start of the simulation.
    began: Instant,
    started: Instant,
    runtime: Handle,
}

/// Returns a runtime whose time passes only while all of its tasks wait. Since real time stands still, the clocks of all
/// such runtimes start at the same instant.
pub(super) fn paused_runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()));
    builder.build().expect("a runtime without I/O can be built")
}

impl Process {
    pub(super) fn start(host: Arc<SimHost>, flags: ServerFlags, began: Instant, now: Instant) -> Self {
        let runtime = paused_runtime(host.world.draw());
        let clock = Arc::new(ProcessClock { began, started: now, runtime: runtime.handle().clone() });
        let (signals, received) = mpsc::unbounded_channel();
        let process = Self { host: host.clone(), runtime, tasks: LocalSet::new(), signals, progress: Rc::default() };

        let progress = process.progress.clone();
        process.spawn(async move {
            let ended = Box::pin(serve(host, flags, clock, received, &progress)).await;
            progress.exit.get_or_init(|| ended.map_err(|error| with_causes(&error)));
        });
        process
    }

    /// Runs the tasks for a period. A process that was left out before finds that time has jumped.
    pub(super) fn run(&self, from: Instant, until: Instant) {
        self.tasks.block_on(&self.runtime, async {
            if Instant::now() < from {
                advance(from - Instant::now()).await;
            }
            sleep_until(until).await;
        });
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        drop(self.tasks.spawn_local(task));
    }

    pub(super) fn signal(&self, request: Request) {
        // The process may have exited.
        let _ = self.signals.send(request);
    }

    /// Returns the server once it accepts requests.
    pub(super) fn app(&self) -> Option<&Arc<App>> {
        self.progress.app.get()
    }

    pub(super) fn exit(&self) -> Option<&Result<(), String>> {
        self.progress.exit.get()
    }

    /// Ends the process as SIGKILL does, which runs no destructor. The caller must take its disk away too.
    pub(super) fn kill(self) {
        self.host.link.send_replace(Link::Dead);
        std::mem::forget(self);
    }
}

#[expect(clippy::result_large_err, reason = "it is called once for each start")]
async fn serve(
    host: Arc<SimHost>,
    flags: ServerFlags,
    clock: Arc<ProcessClock>,
    mut signals: mpsc::UnboundedReceiver<Request>,
    progress: &Progress,
) -> Result<(), StartError> {
    let files = ConfigFiles::read(&flags)?;
    let context = ProcessContext {
        pending_history: pharos_model::Periods::default(),
        host,
        started_ms: clock.now_ms(),
        registry: Registry::new(),
        web: SocketAddr::from(([0, 0, 0, 0], 9090)),
        uses_tls: false,
        connections: ConnectionUsage { open: IntGauge::new("connections", "Always 0.")?, limit: CONNECTIONS_MAX },
        phase: watch::Sender::default(),
        stop: Default::default(),
        return_freed_memory_at_once: |_| {},
    };
    let app = pharos_node::open(flags, clock, files, context).await?;
    progress.app.get_or_init(|| app.clone());

    let next_signal = async || signals.recv().await.unwrap_or(Request::Shutdown);
    Box::pin(pharos_node::run_until_stopped(&app, next_signal)).await?;
    Box::pin(pharos_node::stop_accepting(&app)).await;
    Box::pin(app.node.close()).await;
    Ok(())
}

impl ProcessClock {
    fn since(&self, earlier: Instant) -> Duration {
        // The threads of the WAL are outside the runtime, where tokio would return the real time.
        let _entered = self.runtime.enter();
        earlier.elapsed()
    }
}

impl Clock for ProcessClock {
    fn now_ms(&self) -> TimestampMs {
        BEGAN_MS + self.since(self.began).as_millis() as TimestampMs
    }

    fn monotonic(&self) -> Duration {
        self.since(self.started)
    }
}
