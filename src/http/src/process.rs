//! The lifecycle of a server: it listens, opens the node, serves it, and shuts down.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::LocalBoxFuture;
use pharos_fs::Disk;
use pharos_model::clock::SystemClock;
use pharos_model::{Clock, Periods};
use pharos_node::flags::ServerFlags;
use pharos_node::{App, ConfigFiles, MemoryShares, ProcessContext, Signals, StartError, connection_limit};
use pharos_replica::host::RealHost;
use prometheus::Registry;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::connections::Connections;
use crate::head_memory::HeadBudget;
use crate::manual::Manual;
use crate::startup_service::StartupService;
use crate::unread::SendTimeout;
use crate::web_config::WebConfigError;
use crate::web_config::access::{Access, AccessOptions, ProtectedService};
use crate::web_config::expiry::ExpiryMonitor;
use crate::{HttpState, listen, server};

/// The reason why a server failed to start, or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error("Unable to validate web configuration file (--web.config.file={}): {problem}", path.display())]
    WebConfig { path: PathBuf, problem: WebConfigError },
    #[error(transparent)]
    Listen(io::Error),
    #[error("cannot install signal handlers")]
    Signals(#[source] io::Error),
    #[error("cannot register metrics")]
    Metrics(#[from] prometheus::Error),
    #[error(transparent)]
    App(#[from] StartError),
}

/// The import of the data that a Prometheus has left in the storage path.
#[derive(Debug)]
pub struct HistoryImport {
    pub pending: Periods,
    /// It is called once the node is open, and must not block.
    pub start: fn(Arc<App>),
}

/// Runs a node until it is shut down.
pub fn run(
    flags: ServerFlags,
    manual: &'static Manual,
    import: HistoryImport,
) -> LocalBoxFuture<'static, Result<(), ServerError>> {
    Box::pin(serve(flags, manual, import))
}

#[expect(clippy::result_large_err, reason = "it is called once, at startup")]
async fn serve(mut flags: ServerFlags, manual: &'static Manual, import: HistoryImport) -> Result<(), ServerError> {
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let started_ms = clock.now_ms();
    pharos_tick::align(started_ms);
    info!(
        version = pharos_node::build_info::VERSION,
        revision = pharos_node::build_info::REVISION,
        "Starting Pharos Server"
    );

    let files = ConfigFiles::read(&flags)?;
    let access = access(&flags, &clock)?;

    let mut signals = Signals::install().map_err(ServerError::Signals)?;
    let stop = CancellationToken::new();
    let stop_serving = CancellationToken::new();
    let shutdown_max = flags.web_shutdown_delay.unwrap_or_default().saturating_add(flags.web_shutdown_timeout);
    let shutdown = pharos_node::enforce_shutdown_deadline(stop.clone(), shutdown_max).map_err(ServerError::Signals)?;

    let phase = watch::Sender::default();
    let gate = StartupService::new(phase.subscribe());
    let listeners = listen::bind(&flags.listen_addresses).await.map_err(ServerError::Listen)?;
    let web = listeners[0].local_addr().map_err(ServerError::Listen)?;
    let is_loopback_only = listeners.iter().all(listen::is_on_loopback);
    let registry = Registry::new();

    let connections_max = connection_limit::establish(&flags);
    flags.texts.insert("web.max-connections".to_owned(), connections_max.to_string());
    let connections = Connections::register(connections_max, &registry)?;
    let limits = server::ConnectionLimits {
        connections: connections.clone(),
        heads: HeadBudget::register(MemoryShares::of(&flags).limit, &registry)?,
        read_timeout: flags.web_read_timeout,
        send_timeout: SendTimeout::register(flags.web_read_timeout, &registry)?,
    };

    if let Some(access) = &access {
        access.register(&registry)?;
    }
    let guarded = ProtectedService { gate: gate.clone(), access: access.clone(), meta: Arc::default() };
    let meta = Arc::clone(&guarded.meta);
    let serving = tokio::spawn(server::serve(listeners, guarded, limits, stop_serving.clone()));

    let mut node = None;
    let node_config = flags.node.clone();
    let outcome = async {
        let uses_tls = access.as_ref().is_some_and(|access| access.uses_tls());
        let process = ProcessContext {
            host: Arc::new(RealHost),
            started_ms,
            registry,
            web,
            uses_tls,
            connections: connections.usage(),
            phase,
            stop,
            return_freed_memory_at_once: crate::allocator::return_freed_memory_at_once,
            pending_history: import.pending,
        };

        let app = tokio::select! {
            opened = pharos_node::open(flags, clock, files, process) => opened?,
            // A half-open node is left in the same state as after a crash, and the next start recovers from there.
            () = signals.end() => return Ok(()),
        };
        node = Some(app.node.clone());

        // The main loop may be busy with a reload when the signal arrives, and the other nodes must know of it at once.
        let stopping = app.node.clone();
        tokio::spawn(async move {
            shutdown.cancelled().await;
            stopping.set_stopping();
        });

        meta.get_or_init(|| app.node.meta().clone());
        if let Some(access) = &access {
            access.accept_tokens(app.auth.clone(), &app.flags.web_route_prefix);
            if uses_tls {
                let monitor = ExpiryMonitor::new(access.clone(), app.node.clone(), &app.registry)?;
                tokio::spawn(monitor.run(stop_serving.clone()));
            }
        }
        gate.open(crate::router(HttpState::new(app.clone(), manual, is_loopback_only)?));
        (import.start)(app.clone());
        info!("Server is ready to receive web requests.");

        let ended = pharos_node::run_until_stopped(&app, async || signals.next().await).await;
        let signalled = Instant::now();
        pharos_node::stop_accepting(&app).await;

        // The shutdown delay applies to a requested shutdown, but not to one caused by an error.
        if let (Ok(()), Some(delay)) = (&ended, app.flags.web_shutdown_delay) {
            serve_until(signalled + delay, &mut signals).await;
        }
        stop_serving.cancel();
        app.reads.finish_recording().await;
        Ok(ended?)
    }
    .await;

    // Complete the requests in flight before the node closes.
    stop_serving.cancel();
    if let Err(error) = serving.await {
        warn!(%error, "the HTTP server failed");
    }

    if let Some(node) = node {
        if let Err(ServerError::App(StartError::Moving(through))) = &outcome
            && let Err(error) = pharos_node::cluster_move::begin(&node, &node_config, through.clone())
        {
            // The node restarts in its old cluster, and tries again.
            warn!(%error, "cannot record the move to another cluster");
        }
        node.close().await;
    }

    info!("See you next time!");
    outcome
}

/// Returns the access control for the HTTP server, if `--web.config.file` is set.
#[expect(clippy::result_large_err, reason = "it is called once, at startup")]
fn access(flags: &ServerFlags, clock: &Arc<dyn Clock>) -> Result<Option<Arc<Access>>, ServerError> {
    let Some(file) = flags.web_config_file.clone() else { return Ok(None) };
    let open_health_checks = flags.web_open_health_checks.then(|| flags.web_route_prefix.clone());
    let options = AccessOptions {
        file: file.clone(),
        secret: pharos_maintenance::open_error::random_bytes().map_err(StartError::from)?,
        open_health_checks,
    };
    let access = Access::open(options, Arc::new(Disk), clock.clone());
    let access = access.map_err(|problem| ServerError::WebConfig { path: file, problem })?;
    info!(
        http2 = access.uses_tls() && access.http2(),
        "TLS is {}.",
        if access.uses_tls() { "enabled" } else { "disabled" }
    );
    Ok(Some(Arc::new(access)))
}

/// Keeps serving while the node reports that it is not ready, so that load balancers redirect clients before the
/// listener closes.
async fn serve_until(until: Instant, signals: &mut Signals) {
    tokio::select! {
        () = tokio::time::sleep_until(until) => {}
        () = signals.end() => {}
    }
}
