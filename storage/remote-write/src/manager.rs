//! Runs one sender task for each destination in the current configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue};
use parking_lot::Mutex;
use pharos_config::Config;
use pharos_model::supervisor::Need;
use pharos_model::{PartitionId, Supervisor, TenantId};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use crate::clients::Clients;
use crate::cycle::Runner;
use crate::destination::{Destination, DestinationError};
use crate::metadata::send_metadata;
use crate::metadata_cache::KnownMetadata;
use crate::metrics::Metrics;
use crate::position::{Change, Recipient, Record};
use crate::sender::Sender;
use crate::source::Source;

/// How long the record of a destination's sending progress is kept after the destination is removed from the
/// configuration. A destination that is added back receives what it missed, and a node whose configuration differs from
/// the others' does not immediately erase the progress of their destinations.
const POSITION_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// How often to check whether the recorded progress of a removed destination can be deleted.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// The header that identifies the sending cluster. A cluster rejects its own samples, which would otherwise loop
/// forever.
pub const CLUSTER_HEADER: HeaderName = HeaderName::from_static("x-pharos-cluster");

/// The cluster and tenant whose samples are sent.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The cluster's name for [`CLUSTER_HEADER`].
    pub cluster: HeaderValue,
    pub tenant: TenantId,
    pub metadata: KnownMetadata,
}

/// Sends the samples of one tenant. Call [`RemoteWrite::finish`] on shutdown, or more samples than necessary are
/// resent.
#[derive(Debug)]
pub struct RemoteWrite {
    shared: Arc<Shared>,
    running: Mutex<BTreeMap<String, Running>>,
    _forgetting: AbortOnDropHandle<()>,
}

#[derive(Debug)]
struct Shared {
    source: Arc<dyn Source>,
    clients: Clients,
    supervisor: Supervisor,
    metrics: Metrics,
    origin: Origin,
    configured: Mutex<BTreeSet<String>>,
}

#[derive(Debug)]
struct Running {
    destination: Destination,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl RemoteWrite {
    /// Starts without any destination.
    pub fn start(
        source: Arc<dyn Source>,
        clients: Clients,
        supervisor: Supervisor,
        metrics: Metrics,
        origin: Origin,
    ) -> Self {
        let configured = Mutex::default();
        let shared = Arc::new(Shared { source, clients, supervisor, metrics, origin, configured });
        let forgetting = Arc::clone(&shared);
        let forgetting =
            shared.supervisor.run("remote-write-positions", Need::Optional, move || forget(Arc::clone(&forgetting)));
        Self { shared, running: Mutex::default(), _forgetting: AbortOnDropHandle::new(tokio::spawn(forgetting)) }
    }

    /// Returns the error with which [`Self::apply`] would fail, and changes nothing.
    pub fn check(&self, config: &Config) -> Result<(), DestinationError> {
        Destination::all(config, &self.shared.clients).map(drop)
    }

    /// Applies a new configuration completely, or returns an error and changes nothing. Unchanged destinations keep
    /// running.
    pub fn apply(&self, config: &Config) -> Result<(), DestinationError> {
        let mut destinations = Destination::all(config, &self.shared.clients)?;
        for destination in &mut destinations {
            destination.headers.insert(CLUSTER_HEADER, self.shared.origin.cluster.clone());
        }
        *self.shared.configured.lock() = destinations.iter().map(|destination| destination.id.clone()).collect();
        let mut running = self.running.lock();
        let mut before = std::mem::take(&mut *running);
        for destination in destinations {
            let id = destination.id.clone();
            let entry = match before.remove(&id) {
                Some(same) if same.destination.is_same_as(&destination) => same,
                old => self.shared.run(destination, old),
            };
            running.insert(id, entry);
        }
        before.into_values().for_each(|gone| gone.stop.cancel());
        Ok(())
    }

    /// Stops all tasks, giving requests in flight a few seconds to complete.
    pub async fn finish(&self) {
        let running = std::mem::take(&mut *self.running.lock());
        running.values().for_each(|running| running.stop.cancel());
        for Running { task, .. } in running.into_values() {
            if let Err(error) = task.await {
                warn!(%error, "a remote write task failed");
            }
        }
    }
}

impl Shared {
    /// Starts the task of a destination, after its previous task has exited.
    fn run(self: &Arc<Self>, destination: Destination, old: Option<Running>) -> Running {
        let Destination { remote_name, shown_url, .. } = &destination;
        info!(remote_name, url = shown_url, "Starting remote write");
        let stop = CancellationToken::new();
        let shared = Arc::clone(self);
        let token = stop.clone();
        let of = destination.clone();

        let task = tokio::spawn(async move {
            if let Some(old) = old {
                old.stop.cancel();
                let _ = old.task.await;
            }
            let supervisor = shared.supervisor.clone();

            let start = move || {
                let metrics = shared.metrics.of(&of.remote_name, &of.shown_url);
                let clock = Arc::clone(&shared.clients.context.clock);
                let sender =
                    Arc::new(Sender::new(of.clone(), metrics, shared.origin.metadata.clone(), Arc::clone(&clock)));
                let metadata = send_metadata(Arc::clone(&sender));
                let runner = Runner::new(Arc::clone(&shared.source), sender, clock, shared.origin.tenant.clone());
                let running = runner.run(token.clone());
                Box::pin(async move {
                    tokio::select! {
                        () = running => {}
                        () = metadata => {}
                    }
                })
            };

            supervisor.run("remote-write", Need::Optional, start).await;
        });

        Running { destination, stop, task }
    }
}

/// Periodically deletes the recorded sending progress of destinations that have been absent from the configuration for
/// `POSITION_RETENTION`.
async fn forget(shared: Arc<Shared>) {
    let mut missing: BTreeMap<(PartitionId, Recipient), Instant> = BTreeMap::new();
    loop {
        sleep(CLEANUP_INTERVAL).await;

        let configured = shared.configured.lock().clone();
        let known = shared.source.led().into_iter().flat_map(|partition| {
            shared.source.recipients(partition).into_iter().map(move |recipient| (partition, recipient))
        });
        let unknown: BTreeSet<_> = known
            .filter(|(_, recipient)| {
                recipient.tenant == shared.origin.tenant && !configured.contains(&recipient.destination)
            })
            .collect();
        missing.retain(|key, _| unknown.contains(key));

        for (partition, recipient) in unknown {
            let since = *missing.entry((partition, recipient.clone())).or_insert_with(Instant::now);
            if since.elapsed() >= POSITION_RETENTION {
                let record = Record { recipient, change: Change::End };
                if let Err(error) = shared.source.write(partition, record).await {
                    warn!(%partition, %error, "cannot delete the position of a removed remote write destination, will retry");
                }
            }
        }
    }
}
