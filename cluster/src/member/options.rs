//! The configuration and dependencies of a member, and its startup phases.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use pharos_gossip::GossipOptions;
use pharos_rpc::ReadTls;
use pharos_rpc::metrics::RpcMetrics;
use pharos_rpc::options::RpcOptions;
use pharos_rpc::peers::Service;
use pharos_rpc::tls::Security;
use pharos_rpc::transport::Transport;
use tokio::sync::watch;

use super::{OwnConfiguration, ReadStoreProof};
use crate::agreed_clock::AgreedClock;
use crate::bootstrap::{BootstrapFlags, WaitReason};
use crate::controller::ControllerLimits;
use crate::metrics::ControllerMetrics;
use crate::node::{NodeAddresses, NodeOptions};

/// Options for starting a member.
pub struct MemberOptions {
    pub flags: BootstrapFlags,
    /// The address on which the node listens for other nodes, `host:port`.
    pub listen: String,
    /// The advertised address of the node's HTTP API. May be empty.
    pub http: String,
    /// The node's zone. May be empty.
    pub zone: String,
    /// Whether the node joins as a query node. Its directory must then be empty.
    pub is_query_node: bool,
    /// Options of the Raft node. Of `node.cluster`, only `remove`, `times`, `spoken`, `migration_wait_max` and
    /// `is_starting` are read; the member fills in the rest.
    pub node: NodeOptions,
    /// The clock of `node`, which is compared with the clocks of other nodes.
    pub clock: Arc<AgreedClock>,
    pub limits: ControllerLimits,
    pub times: MemberTimes,
    pub security: Security,
    /// Reloads the certificates of `security`, so that changed certificates are used without a restart.
    pub certificates: Option<ReadTls>,
    pub transport: Arc<dyn Transport>,
    pub rpc: RpcOptions,
    pub rpc_metrics: RpcMetrics,
    pub metrics: ControllerMetrics,
    /// The gossip options, or `None` in simulations, which have no UDP.
    pub gossip: Option<GossipOptions>,
    /// The service for methods from [`pharos_rpc::peers::Method::APPLICATION`] on.
    pub embedder: Arc<dyn Service>,
    /// Called before each join request.
    pub read_store_proof: ReadStoreProof,
    /// The configuration that is compared with those of peers. It is used only with [`MemberTimes::alone_after`].
    pub configuration: Option<Arc<OwnConfiguration>>,
    /// Seed for all jitter.
    pub seed: u64,
    /// Receives the startup phase, including what the startup is waiting for.
    pub start_phase: watch::Sender<Phase>,
}

impl fmt::Debug for MemberOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberOptions")
            .field("flags", &self.flags)
            .field("listen", &self.listen)
            .finish_non_exhaustive()
    }
}

impl MemberOptions {
    pub(super) fn addresses(&self) -> NodeAddresses {
        NodeAddresses { peer: self.flags.address.clone(), http: self.http.clone(), zone: self.zone.clone() }
    }
}

/// Intervals and timeouts of a member. The intervals before probes are shortened by a random jitter of up to half, so
/// that nodes do not probe in lockstep.
#[derive(Clone, Copy, Debug)]
pub struct MemberTimes {
    /// Interval between probes during startup. Default 1 s.
    pub probe: Duration,
    /// Interval between controller rounds. Default 1 s.
    pub round: Duration,
    /// Delay before a failed operation of this node is retried. Default 1 s.
    pub retry: Duration,
    /// Timeout of a join request, after which it is retried. Default 10 s.
    pub admission: Duration,
    /// If set, the node follows [`crate::bootstrap::merging`], and waits this long for peers. Default `None`.
    pub alone_after: Option<Duration>,
}

impl Default for MemberTimes {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self { probe: seconds(1), round: seconds(1), retry: seconds(1), admission: seconds(10), alone_after: None }
    }
}

/// The phase of a member's startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Asking,
    Waiting {
        nodes: Vec<String>,
        reason: WaitReason,
    },
    /// A join request was sent to the node at `through`. `reason` is the error of the last attempt, if any.
    Joining {
        through: String,
        reason: Option<String>,
    },
    /// The node is reading its directory and catching up with the metadata.
    Opening,
    /// The cluster is new, and its partitions do not all have `replicas` replicas yet.
    Forming {
        replicas: usize,
    },
    /// The cluster is new, and is being restored from its object store. `reason` is the error of the last attempt.
    Restoring {
        reason: Option<String>,
    },
    /// The node takes over what is newer in the object store than on its disk. `reason` is why that waits.
    CatchingUp {
        reason: Option<String>,
    },
    Member,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asking => f.write_str("asking the other nodes"),
            Self::Waiting { nodes, reason } => {
                let nodes = nodes.join(", ");
                match reason {
                    WaitReason::ForResponses => {
                        write!(f, "waiting for {nodes} to answer: start them, or correct --cluster.initial-nodes")
                    }
                    WaitReason::ForBootstrap => {
                        write!(f, "waiting for {nodes}, the first of --cluster.initial-nodes, to create the cluster")
                    }
                    WaitReason::ForPeers => {
                        write!(f, "waiting briefly for the peers {nodes}, then starting without them")
                    }
                    WaitReason::ForMember => {
                        write!(
                            f,
                            "waiting for a member of a cluster among {nodes}: start one, or correct --cluster.join"
                        )
                    }
                }
            }
            Self::Joining { through, reason: Some(reason) } => {
                write!(f, "cannot join the cluster through {through} yet, retrying: {reason}")
            }
            Self::Joining { through, reason: None } => write!(f, "joining the cluster through {through}"),
            Self::Opening => f.write_str("opening the data of this node"),
            Self::Forming { replicas } => write!(
                f,
                "waiting until each partition of the new cluster has {replicas} replicas: all of --cluster.initial-nodes must be running"
            ),
            Self::Restoring { reason: None } => f.write_str("restoring the cluster from the object store"),
            Self::Restoring { reason: Some(reason) } => {
                write!(f, "cannot restore the cluster from the object store yet, retrying: {reason}")
            }
            Self::CatchingUp { reason: None } => f.write_str("taking over newer data from the object store"),
            Self::CatchingUp { reason: Some(reason) } => write!(
                f,
                "cannot take over newer data from the object store yet, as --object-store.restore-from asks, retrying: {reason}"
            ),
            Self::Member => f.write_str("member of the cluster"),
        }
    }
}
