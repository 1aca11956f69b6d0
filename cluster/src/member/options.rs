//! What a member is made of.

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

use crate::agreed_clock::AgreedClock;
use crate::bootstrap::{BootstrapFlags, WaitReason};
use crate::controller::ControllerLimits;
use crate::metrics::ControllerMetrics;
use crate::node::{NodeAddresses, NodeOptions};

/// How a member is started.
pub struct MemberOptions {
    pub flags: BootstrapFlags,
    /// Where it listens for other nodes, `host:port`.
    pub listen: String,
    /// Where its HTTP interface is reached; may be empty.
    pub http: String,
    /// May be empty.
    pub zone: String,
    /// Of its `cluster` only `remove`, `times` and `spoken` are read: the rest is what this makes.
    pub node: NodeOptions,
    /// The clock of `node`, which others are compared with.
    pub clock: Arc<AgreedClock>,
    pub limits: ControllerLimits,
    pub times: MemberTimes,
    pub security: Security,
    /// Reads the certificates of `security` anew: those that change are used without a restart.
    pub certificates: Option<ReadTls>,
    pub transport: Arc<dyn Transport>,
    pub rpc: RpcOptions,
    pub rpc_metrics: RpcMetrics,
    pub metrics: ControllerMetrics,
    /// Missing in simulations, which have no datagrams.
    pub gossip: Option<GossipOptions>,
    /// Answers methods from [`pharos_rpc::peers::Method::APPLICATION`] on.
    pub embedder: Arc<dyn Service>,
    /// Of all jitter.
    pub seed: u64,
    /// Told what the start waits for.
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

/// Pauses. Those before others are asked are shortened by up to a half, so that nodes do not ask in step.
#[derive(Clone, Copy, Debug)]
pub struct MemberTimes {
    /// Before a start asks others again. Default 1 s.
    pub probe: Duration,
    /// Between rounds of the controller. Default 1 s.
    pub round: Duration,
    /// Before something of this node's own is tried again. Default 1 s.
    pub retry: Duration,
    /// Longest wait for a cluster to take this node in, before it is asked again. Default 10 s.
    pub admission: Duration,
}

impl Default for MemberTimes {
    fn default() -> Self {
        let seconds = Duration::from_secs;
        Self { probe: seconds(1), round: seconds(1), retry: seconds(1), admission: seconds(10) }
    }
}

/// Where a start is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Asking,
    Waiting {
        nodes: Vec<String>,
        reason: WaitReason,
    },
    /// The node at this address was asked to take this one in; it did not yet for that reason, if there is one.
    Joining {
        through: String,
        reason: Option<String>,
    },
    /// Reads its directory, catches up with the metadata.
    Opening,
    Member,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Asking => f.write_str("asking the other nodes"),
            Self::Waiting { nodes, reason } => {
                let nodes = nodes.join(", ");
                match reason {
                    WaitReason::ForAnswers => {
                        write!(f, "waiting for {nodes} to answer: start them, or correct --cluster.initial-nodes")
                    }
                    WaitReason::ForBootstrap => {
                        write!(f, "waiting for {nodes}, the first of --cluster.initial-nodes, to create the cluster")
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
            Self::Member => f.write_str("member of the cluster"),
        }
    }
}
