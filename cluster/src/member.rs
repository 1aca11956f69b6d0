//! A running cluster member, which assembles the parts of this crate.
//!
//! ```text
//! lock the directory -> start the network and join handler -> probe other nodes and decide (bootstrap)
//!   -> RaftNode::open -> background tasks:
//!     replicas         opens the replicas that the placement assigns to this node
//!     controller_loop  runs on the leader of the metadata group
//!     handover         gives up leaderships while the disk is full or slow
//!     link_monitor     probes the links to other nodes
//!     announce         publishes this node's addresses; probes other nodes while no leader is in contact
//!     clocks           compares this node's clock with those of other nodes
//!     stop_leases      ends the permissions to stop that are used or have expired
//!     zone_traffic     counts the bytes sent to each zone
//!     gossip           exchanges liveness and load
//! ```
//!
//! `peer_service` handles the requests of other nodes. `step_executor` executes or rejects the controller's steps. A
//! standalone node without a listener needs none of this and opens its [`RaftNode`] directly.

mod absences;
mod address_book;
mod announce;
mod certificate_check;
mod clocks;
mod controller_loop;
mod handover;
mod link_monitor;
mod log_hashes;
mod member_prober;
mod messages;
mod options;
mod own_configuration;
mod peer_service;
mod replicas;
mod report_collector;
mod start;
mod step_executor;
mod stop_leases;
mod store_proof;
mod survey;
#[cfg(test)]
mod tests;
mod zone_traffic;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_fs::FileSystem;
use pharos_gossip::{Gossip, LocalNode};
use pharos_model::Clock;
use pharos_model::supervisor::Need;
use pharos_rpc::introduction::Introduction;
use pharos_rpc::peers::Peers;
use pharos_rpc::{Network, StartError};
use pharos_watch::Latest;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::info;

use crate::agreed_clock::{AgreedClock, CLOCK_DIFFERENCE_MAX_MS};
use crate::bootstrap::BootstrapFlags;
use crate::controller::ControllerLimits;
use crate::liveness::Liveness;
use crate::meta::{MemberChange, MemberState, MetaError, Topology};
use crate::node::{DirError, NodeError, OpenPartition, RaftNode};
use crate::status::ClusterStatus;
use address_book::{AddressBook, addresses};
use certificate_check::CertificateCheck;
use clocks::ClockPoller;
use handover::Handover;
use link_monitor::LinkMonitor;
use member_prober::MemberProber;
use report_collector::ReportCollector;
use stop_leases::StopLeases;

pub use options::{MemberOptions, MemberTimes, Phase};
pub use own_configuration::{OwnConfiguration, ReadDigest};
pub use stop_leases::STOP_LEASE_MAX;
pub use store_proof::{ReadStoreProof, StoreProof};

/// How often [`Member::better_cluster`] probes the peers.
const SURVEY_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum time that a query node spends on its own removal when it shuts down.
const SIGN_OFF_MAX: Duration = Duration::from_secs(2);
/// Timeout for transferring all leaderships. Any that remain are left to elections.
const HANDOVER_MAX: Duration = Duration::from_secs(10);

/// The reason why a node cannot start as a member.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Dir(#[from] DirError),
    #[error(transparent)]
    Network(#[from] StartError),
    /// The configuration is invalid or conflicts with the cluster. The message says how to fix it.
    #[error("{reason}")]
    Refused { reason: String },
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error(
        "this node has joined cluster {expected}, but its storage path has data of cluster {found}: start it with another, empty one"
    )]
    OtherCluster { expected: String, found: String },
    #[error(
        "this node uses a different object store than the other nodes, so it has not joined them: set the same --object-store on all nodes"
    )]
    OtherStore,
}

/// A running member.
pub struct Member {
    node: Arc<RaftNode>,
    network: Arc<Network>,
    book: Arc<AddressBook>,
    flags: BootstrapFlags,
    configuration: Option<Arc<OwnConfiguration>>,
    is_query_node: bool,
    gatherer: Arc<ReportCollector>,
    stop_leases: Arc<StopLeases>,
    certificates: Arc<CertificateCheck>,
    gossip: Option<Arc<Gossip>>,
    limits: ControllerLimits,
    clock: Arc<AgreedClock>,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl std::fmt::Debug for Member {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Member").field("node", &self.node).finish_non_exhaustive()
    }
}

impl Member {
    /// Starts the member and returns once the node is open. This may wait indefinitely for other nodes;
    /// `options.start_phase` reports which. Drop the future to cancel.
    pub fn start(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        open: OpenPartition,
        options: MemberOptions,
    ) -> BoxFuture<'_, Result<Self, MemberError>> {
        Box::pin(async move {
            let started = start::start(fs, dir, open, &options).await?;
            let start::Started { node, network, book, random } = started;
            node.set_repair_after(options.limits.repair_after);

            let gossip = options.gossip.clone().map(|gossip| {
                let local_node = LocalNode {
                    node: node.node_id(),
                    process: options.flags.process,
                    cluster: node.cluster().id.clone(),
                    address: options.flags.address.clone(),
                    zone: options.zone.clone(),
                    members: book.members(),
                    addresses: addresses(node.meta().topology()),
                    clock: Arc::clone(&options.node.clock),
                    seed: options.seed,
                };
                Arc::new(Gossip::new(local_node, gossip))
            });

            let peers: Arc<dyn Peers> = Arc::clone(&network) as _;
            let clock = Arc::clone(&options.clock);
            // Compare the clock with the other nodes' before anything uses it.
            ClockPoller { node: Arc::clone(&node), peers: Arc::clone(&peers), clock: Arc::clone(&clock) }.round().await;

            let gatherer = Arc::new(ReportCollector { node: Arc::clone(&node), peers, clock: Arc::clone(&clock) });
            let stop_leases = Arc::new(StopLeases {
                reports: Arc::clone(&gatherer),
                limits: options.limits.clone(),
                process: options.flags.process,
                first_seen: parking_lot::Mutex::default(),
            });
            let certificates = Arc::new(CertificateCheck {
                node: Arc::clone(&node),
                network: Arc::clone(&network),
                book: Arc::clone(&book),
                flags: options.flags.clone(),
                accepted: AtomicU64::new(0),
            });

            let member = Self {
                node,
                network,
                book,
                flags: options.flags.clone(),
                configuration: options.configuration.clone(),
                is_query_node: options.is_query_node,
                gatherer,
                stop_leases,
                certificates,
                gossip,
                limits: options.limits.clone(),
                clock,
                tasks: TaskTracker::new(),
                stop: CancellationToken::new(),
            };

            member.begin(&options, random);
            options.start_phase.send_replace(Phase::Member);
            Ok(member)
        })
    }

    fn begin(&self, options: &MemberOptions, random: fastrand::Rng) {
        let node = &self.node;
        let network = &self.network;
        let times = options.times;
        let supervisor = &options.node.supervisor;
        let keeping = Arc::clone(node);
        self.spawn(
            supervisor
                .run("replicas", Need::Vital, move || replicas::reconcile_replicas(Arc::clone(&keeping), times.retry)),
        );
        let announcing = Arc::clone(node);
        let addresses = options.addresses();
        let clock = Arc::clone(&options.node.clock);
        self.spawn(supervisor.run("announcement", Need::Optional, move || {
            announce::announce(Arc::clone(&announcing), addresses.clone(), Arc::clone(&clock), times.retry)
        }));
        let comparison = self.clock_poller();
        self.spawn(supervisor.run("clocks", Need::Optional, move || comparison.clone().run()));
        let links = LinkMonitor {
            node: Arc::clone(node),
            network: Arc::clone(network),
            clock: Arc::clone(&options.node.clock),
            metrics: options.node.metrics.raft.clone(),
        };
        self.spawn(supervisor.run("links", Need::Vital, move || links.clone().run()));
        let refresher = Arc::new(announce::AddressRefresher {
            node: Arc::clone(node),
            prober: MemberProber {
                own: node.node_id(),
                cluster: node.cluster().id.clone(),
                network: Arc::clone(network),
                book: Arc::clone(&self.book),
                flags: options.flags.clone(),
            },
            silence_max: options.node.cluster.times.election_max * 2,
        });
        self.spawn(
            supervisor
                .run("addresses", Need::Optional, move || Arc::clone(&refresher).run(times.retry, random.clone())),
        );
        let rounds = Arc::new(controller_loop::ControllerLoop {
            gatherer: Arc::clone(&self.gatherer),
            limits: self.limits.clone(),
            metrics: options.metrics.clone(),
            lead_silence: options.node.cluster.times.election_max * 2,
        });
        self.spawn(supervisor.run("controller", Need::Vital, move || Arc::clone(&rounds).run(times.round)));
        let handover = self.handover();
        self.spawn(
            supervisor.run("disk-handover", Need::Optional, move || handover.clone().while_disk_is_full(times.round)),
        );
        let handover = self.handover();
        self.spawn(
            supervisor
                .run("disk-comparison", Need::Optional, move || handover.clone().while_disk_is_slow(times.round / 2)),
        );
        let counting = Arc::clone(node);
        let sending = Arc::clone(network);
        self.spawn(supervisor.run("zone-traffic", Need::Optional, move || {
            zone_traffic::count(Arc::clone(&counting), Arc::clone(&sending), times.round)
        }));
        let hashing = Arc::clone(node);
        self.spawn(
            supervisor.run("log-hashes", Need::Optional, move || log_hashes::run(Arc::clone(&hashing), times.round)),
        );
        let leases = Arc::clone(&self.stop_leases);
        self.spawn(supervisor.run("stop-leases", Need::Optional, move || Arc::clone(&leases).run(times.round)));
        if options.certificates.is_some() {
            let certificates = Arc::clone(&self.certificates);
            self.spawn(supervisor.run("certificate-check", Need::Optional, move || Arc::clone(&certificates).run()));
        }

        if let Some(gossip) = &self.gossip {
            let watching = Arc::clone(gossip);
            let speaking = Arc::clone(node);
            let gossip = Arc::clone(gossip);
            self.spawn(supervisor.run("gossip-secrets", Need::Optional, move || Arc::clone(&watching).watch_secrets()));
            self.spawn(supervisor.run("gossip", Need::Optional, move || {
                let speaking = Arc::clone(&speaking);
                let leads = move || u64::try_from(speaking.led_partitions().len()).unwrap_or(u64::MAX);
                Arc::clone(&gossip).run(leads)
            }));
        }
        self.tasks.close();
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }

    fn clock_poller(&self) -> ClockPoller {
        ClockPoller {
            node: Arc::clone(&self.node),
            peers: Arc::clone(&self.network) as _,
            clock: Arc::clone(&self.clock),
        }
    }

    /// Polls the other clocks at once if the local one differs from the agreed time, because all may just have been set.
    pub async fn confirm_time(&self) {
        if self.clock.ahead_ms().is_some_and(|ahead_ms| ahead_ms.saturating_abs() > CLOCK_DIFFERENCE_MAX_MS) {
            self.clock_poller().round().await;
        }
    }

    pub fn node(&self) -> &Arc<RaftNode> {
        &self.node
    }

    /// Waits until this node has been removed from the cluster, according to its own metadata or to another member. A
    /// removed node serves nothing and is rejected when it restarts.
    pub async fn removed(&self) {
        let own = self.node.node_id();
        let mut topology = self.node.meta().topology();
        let by_metadata = async {
            let is_removed = |topology: &Arc<Topology>| topology.state(own) == Some(MemberState::Removed);
            if topology.wait_for(is_removed).await.is_err() {
                // The metadata group has stopped, so the node is shutting down anyway.
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = by_metadata => {}
            () = self.book.removed(own) => {}
            () = self.book.forgotten(own), if self.is_query_node => {}
        }
    }

    /// Waits until a cluster with the same name ranks above this node's, and returns the addresses of its members.
    pub fn better_cluster(&self) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            let cluster = Some(self.node.cluster().id.clone());
            loop {
                tokio::time::sleep(SURVEY_INTERVAL).await;
                let known = self.book.known();
                let me = Introduction {
                    members: known.members.clone().into_iter().collect(),
                    revision: known.revision,
                    ..peer_service::introduction_of(&self.flags, self.node.node_id(), cluster.clone())
                };

                // Members may have moved already, and callers need not be on this node's list.
                let listed = self.flags.initial_nodes.iter().cloned();
                let peers = listed.chain(known.members.into_values()).chain(self.book.take_callers()).collect();
                let mut survey = survey::survey(&self.network, &me, peers).await;
                if let Some(configuration) = &self.configuration {
                    configuration.screen(&mut survey, cluster.as_deref()).await;
                }
                survey.responses.push(me);

                let best = survey.best_cluster();
                if best.first().is_some_and(|member| member.cluster != cluster) {
                    return best.into_iter().map(|member| member.address.clone()).collect();
                }
            }
        })
    }

    /// Returns the network, on which the application can call its own methods.
    pub fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// Returns the gossip service, or `None` if the member was started without one.
    pub fn gossip(&self) -> Option<&Arc<Gossip>> {
        self.gossip.as_ref()
    }

    /// Returns this node's failure detector.
    pub fn liveness(&self) -> Liveness {
        Liveness {
            own: self.node.node_id(),
            peers: Arc::clone(&self.network) as _,
            topology: self.node.meta().topology(),
            gossip: self.gossip.clone(),
            silence_max: self.limits.alive_silence_max,
        }
    }

    /// Returns the cluster status, built from this node's metadata, the reports of all nodes and gossip.
    pub fn status(&self) -> BoxFuture<'_, ClusterStatus> {
        Box::pin(async move {
            let topology = self.node.meta().topology().latest();
            let status = self.stop_leases.status(&topology).await;
            match &self.gossip {
                Some(gossip) => status.with_gossip(gossip, self.clock.monotonic()),
                None => status,
            }
        })
    }

    /// Asks for permission to stop this node within `duration` from now, at most [`STOP_LEASE_MAX`]. Returns whether a
    /// lease backs it, or the reason why the node must wait. There is no lease if the node belongs to no group that has a
    /// quorum, or if it is too broken to get one.
    pub async fn request_stop(&self, duration: Duration) -> Result<bool, String> {
        // A rollout may have replaced the files just before it asks.
        self.network.reload_certificates().await;
        Box::pin(self.certificates.check()).await;
        self.stop_leases.request(duration).await
    }

    /// Drains, undrains or removes a member. The controller carries out the resulting moves.
    pub async fn change_members(&self, change: MemberChange) -> Result<(), MetaError> {
        self.node.meta().change_members(change, self.clock.now_ms()).await
    }

    /// Transfers all leaderships for which a successor is available, and accepts no new ones. The node keeps running.
    /// Returns in bounded time.
    pub async fn resign(&self) {
        self.node.set_shutting_down();
        if tokio::time::timeout(HANDOVER_MAX, self.handover().before_shutdown()).await.is_err() {
            info!(
                "not all leadership was transferred before the stop: elections follow, writes to these partitions pause for about 2 s"
            );
        }
    }

    /// Transfers leaderships and shuts down, in bounded time.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if self.is_query_node {
                // If this fails, the controller removes the node once it has been silent for long enough.
                let removal = MemberChange::Remove { node: self.node.node_id(), force: false };
                drop(
                    tokio::time::timeout(SIGN_OFF_MAX, self.node.meta().change_members(removal, self.clock.now_ms()))
                        .await,
                );
            }
            self.stop.cancel();
            self.tasks.wait().await;
            self.resign().await;
            self.node.shutdown().await;
            self.network.close().await;
        })
    }

    fn handover(&self) -> Handover {
        Handover {
            node: Arc::clone(&self.node),
            peers: Arc::clone(&self.network) as _,
            reports: Arc::clone(&self.gatherer),
            limits: self.limits.clone(),
        }
    }
}
