//! Member startup: probes other nodes, decides how to take part and opens the node. A node whose metadata replica is
//! damaged or missing gives up its id and joins as a new node. So does a node whose clusters [merge](merging), if the one
//! that admitted it never sends the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::stream;
use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_model::schedule::PARTITIONS_MAX;
use pharos_model::{NodeId, PartitionId};
use pharos_rpc::introduction::JoinHandler;
use pharos_rpc::peers::{Peers, Service};
use pharos_rpc::{Network, NetworkOptions, ProbeError};
use tracing::{error, info, warn};

use super::address_book::{AddressBook, KnownMembers};
use super::member_prober::MemberProber;
use super::messages::{self, Application, JoinOutcome, JoinRequest, JoinResponse};
use super::peer_service::{PeerService, introduction_of, known_members};
use super::survey::survey;
use super::{MemberError, MemberOptions, Phase};
use crate::bootstrap::{
    BootstrapFlags, Decision, JoinRoute, OwnState, Probe, ProbeResponse, addresses, decide, merging,
};
use crate::group::StartMode;
use crate::node::{ClusterOptions, FindMembers, NodeDir, NodeError, NodeOptions, OpenPartition, RaftNode};
use crate::service::GroupService;

/// Maximum number of concurrent probes.
const PROBES_AT_ONCE: usize = 16;

/// An open node and its network.
pub(super) struct Started {
    pub(super) node: Arc<RaftNode>,
    pub(super) network: Arc<Network>,
    pub(super) book: Arc<AddressBook>,
    pub(super) random: fastrand::Rng,
}

/// How the node takes part in the cluster.
enum StartOutcome {
    Bootstrap,
    Joined(JoinResponse),
    GoOn { cluster: String },
}

/// Returns a random duration between half of `pause` and all of it.
pub(super) fn jittered(pause: Duration, random: &mut fastrand::Rng) -> Duration {
    pause.mul_f64(0.5 + random.f64() / 2.0)
}

pub(super) async fn start(
    fs: Arc<dyn FileSystem>,
    path: &Path,
    open: OpenPartition,
    options: &MemberOptions,
) -> Result<Started, MemberError> {
    let book = Arc::new(AddressBook::default());
    let error = match start_once(&fs, path, &open, options, Arc::clone(&book)).await {
        Err(MemberError::Node(error)) if error.needs_new_identity() => error,
        Err(MemberError::Node(error @ NodeError::JoinTimeout { .. })) => {
            abandon_admission(NodeDir::lock(Arc::clone(&fs), path)?, options, error)?;
            return start_once(&fs, path, &open, options, Arc::default()).await;
        }
        started => return started,
    };

    let through = other_addresses(&book, &options.flags);
    if through.is_empty() {
        return Err(error.into());
    }

    error!(
        error = &error as &dyn std::error::Error,
        "metadata on this node is missing or damaged: rejoining with a new node id, and copying its data from other nodes. Check the disk, no other action is needed"
    );
    NodeDir::lock(Arc::clone(&fs), path)?.reset_identity(options.node.fresh.node, through)?;
    start_once(&fs, path, &open, options, Arc::default()).await
}

/// Returns whether the node may give up a cluster that has admitted it. Where clusters merge, all members of that
/// cluster may have moved to another one before they sent this node anything.
fn may_abandon_admission(dir: &NodeDir, options: &MemberOptions) -> bool {
    options.times.alone_after.is_some() && !dir.is_initialized()
}

/// Makes a fresh node of one that has waited for the metadata in vain, or returns that error.
fn abandon_admission(mut dir: NodeDir, options: &MemberOptions, error: NodeError) -> Result<(), MemberError> {
    if !may_abandon_admission(&dir, options) {
        return Err(error.into());
    }
    warn!("the cluster that admitted this node has not contacted it: looking for peers again with a new node id");
    // The admission may have used up `options.node.fresh`.
    let fresh = NodeId(fastrand::Rng::with_seed(options.seed).u64(..));
    Ok(dir.reset_identity(fresh, Vec::new())?)
}

/// Returns the addresses of the other known members, and of the nodes named in the flags.
fn other_addresses(book: &AddressBook, flags: &BootstrapFlags) -> Vec<String> {
    let mut others: BTreeSet<String> = book.known().members.into_values().collect();
    others.extend(addresses(flags).into_iter().map(str::to_owned));
    others.remove(&flags.address);
    others.into_iter().collect()
}

/// Removes the stores of all partitions. Anything that a crash leaves behind is removed when the partition is next
/// placed on this node.
async fn remove_stores(options: &MemberOptions) -> Result<(), NodeError> {
    // The cluster may have grown since it was created.
    for partition in (0..PARTITIONS_MAX).map(PartitionId) {
        let remove = Arc::clone(&options.node.cluster.remove);
        let removed = pharos_blocking::spawn(move || remove(partition)).await;
        let removed = removed.map_err(|error| NodeError::Task { reason: error.to_string() })?;
        removed.map_err(|source| NodeError::RemoveStore { partition, source })?;
    }
    Ok(())
}

async fn start_once(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    open: &OpenPartition,
    options: &MemberOptions,
    book: Arc<AddressBook>,
) -> Result<Started, MemberError> {
    let mut dir = NodeDir::lock(Arc::clone(fs), path)?;
    if dir.is_initialized() && dir.cluster().is_none() {
        // The directory was written by a binary without cluster support, so its cluster is recorded only in the WAL.
        let cluster = ClusterOptions { spoken: options.node.cluster.spoken, ..ClusterOptions::alone() };
        let alone = NodeOptions { cluster, ..options.node.clone() };
        RaftNode::open(dir, alone, Arc::clone(open)).await?.shutdown().await;
        dir = NodeDir::lock(Arc::clone(fs), path)?;
    }

    let own = dir.node_id(options.node.fresh.node)?;
    let is_outdated = dir.is_outdated(options.node.cluster.spoken.oldest);
    let network = Arc::new(network(own, is_outdated, &book, options)?);
    let groups = Arc::new(GroupService::default());

    // Report the cluster id from the start. If this node appeared fresh even once, another node could bootstrap the
    // cluster again.
    let cluster = OnceLock::new();
    if let Some(known) = dir.cluster() {
        cluster.get_or_init(|| known.id.clone());
    }
    let front = Arc::new(PeerService {
        own,
        flags: options.flags.clone(),
        configuration: options.configuration.clone(),
        book: Arc::clone(&book),
        groups: Arc::clone(&groups),
        application: Arc::clone(&options.embedder),
        clock: Arc::clone(&options.clock),
        lead_silence: options.node.cluster.times.election_max * 2,
        cluster,
        node: OnceLock::new(),
    });

    network
        .serve(&options.listen, Arc::clone(&front) as Arc<dyn Service>, Arc::clone(&front) as Arc<dyn JoinHandler>)
        .await?;

    let mut random = fastrand::Rng::with_seed(options.seed);
    let flags = flags(&dir, &options.flags);
    let starting = MemberStarter {
        own,
        is_outdated,
        options,
        flags: &flags,
        network: &network,
        book: &book,
        silent: Mutex::default(),
    };
    let state = match dir.cluster() {
        Some(cluster) => OwnState::Member { node: own, cluster: cluster.id.clone(), name: cluster.name.clone() },
        None => OwnState::Fresh,
    };

    let opened = async {
        let entry = starting.join_or_resume(&state, &mut random).await?;
        let mut node_options = starting.node_options(&entry, &groups);
        if dir.has_old_files() && matches!(state, OwnState::Fresh) {
            remove_stores(options).await?;
            dir.remove_old_files()?;
        } else if node_options.cluster.start == StartMode::Join && may_abandon_admission(&dir, options) {
            // The node notifies nobody while it waits, so only its second attempt gets the whole time.
            node_options.leader_wait_max = options.times.admission;
        }
        if let StartOutcome::Joined(admission) = &entry {
            dir.join(&admission.cluster)?;
        }

        starting.set_phase(Phase::Opening);
        let expected = match &entry {
            StartOutcome::Bootstrap => None,
            StartOutcome::Joined(admission) => Some(admission.cluster.id.clone()),
            StartOutcome::GoOn { cluster } => Some(cluster.clone()),
        };
        if let Some(cluster) = &expected {
            // Set the cluster id before opening the node, because opening requires other nodes to be able to reach it.
            network.set_cluster_id(cluster);
            front.cluster.get_or_init(|| cluster.clone());
        }

        let node = RaftNode::open(dir, node_options, Arc::clone(open)).await?;
        let found = node.cluster().id.clone();
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            node.shutdown().await;
            return Err(MemberError::OtherCluster { expected, found });
        }

        let node = Arc::new(node);
        // The order matters: a node that sees the cluster id may send a join request immediately.
        front.node.get_or_init(|| Arc::downgrade(&node));
        network.set_cluster_id(&found);
        front.cluster.get_or_init(|| found);
        Ok(node)
    };

    match opened.await {
        Ok(node) => Ok(Started { node, network, book, random }),
        Err(error) => {
            network.close().await;
            Err(error)
        }
    }
}

/// Returns the effective flags. A node that rejoins under a new id never bootstraps, because its cluster exists.
fn flags(dir: &NodeDir, given: &BootstrapFlags) -> BootstrapFlags {
    match dir.rejoin_addresses() {
        [] => given.clone(),
        through => BootstrapFlags { initial_nodes: Vec::new(), join: through.to_vec(), ..given.clone() },
    }
}

fn network(
    own: NodeId,
    is_outdated: bool,
    book: &Arc<AddressBook>,
    options: &MemberOptions,
) -> Result<Network, MemberError> {
    Ok(Network::new(NetworkOptions {
        cluster: options.flags.name.clone(),
        node: own,
        address: options.flags.address.clone(),
        members: book.members(),
        spoken: book.spoken(options.node.cluster.spoken, is_outdated),
        security: options.security.clone(),
        certificates: options.certificates.clone(),
        transport: Arc::clone(&options.transport),
        clock: Arc::clone(&options.node.clock),
        seed: options.seed,
        options: options.rpc.clone(),
        metrics: options.rpc_metrics.clone(),
        supervisor: options.node.supervisor.clone(),
    })?)
}

struct MemberStarter<'a> {
    own: NodeId,
    /// Whether the directory is of a release before the previous one.
    is_outdated: bool,
    options: &'a MemberOptions,
    flags: &'a BootstrapFlags,
    network: &'a Arc<Network>,
    book: &'a Arc<AddressBook>,
    /// The last logged error for each unreachable address.
    silent: Mutex<BTreeMap<String, String>>,
}

impl MemberStarter<'_> {
    /// Probes other nodes until it is decided how this node takes part.
    async fn join_or_resume(&self, state: &OwnState, random: &mut fastrand::Rng) -> Result<StartOutcome, MemberError> {
        let flags = self.flags;
        let mut requested: usize = 0;
        let begun = tokio::time::Instant::now();

        loop {
            // A node that rejoins under a new id has `join` set, and never bootstraps.
            let decision = match self.options.times.alone_after.filter(|_| flags.join.is_empty()) {
                Some(alone_after) => self.decide_merging(state, begun, alone_after).await?,
                None => decide(state, flags, &self.probe(state).await?),
            };

            match decision {
                Decision::Reject { reason } => return Err(MemberError::Refused { reason }),
                Decision::Bootstrap => return Ok(StartOutcome::Bootstrap),
                Decision::Resume => {
                    let OwnState::Member { cluster, .. } = state else {
                        unreachable!("only a member goes on as one");
                    };
                    return Ok(StartOutcome::GoOn { cluster: cluster.clone() });
                }
                Decision::Wait { nodes, reason } => self.set_phase(Phase::Waiting { nodes, reason }),
                Decision::Join { mut routes } => {
                    let route = routes.swap_remove(requested % routes.len());
                    requested += 1;
                    if let Some(admission) = self.request_join(route).await? {
                        return Ok(StartOutcome::Joined(admission));
                    }
                }
            }

            tokio::time::sleep(jittered(self.options.times.probe, random)).await;
        }
    }

    /// Decides for a node whose peers may have other lists, or be in other clusters.
    async fn decide_merging(
        &self,
        state: &OwnState,
        begun: tokio::time::Instant,
        alone_after: Duration,
    ) -> Result<Decision, MemberError> {
        let flags = self.flags;
        let OwnState::Member { cluster, name, .. } = state else {
            let me = introduction_of(flags, self.own, None);
            let mut survey = survey(self.network, &me, flags.initial_nodes.iter().cloned().collect()).await;
            if let Some(configuration) = &self.options.configuration {
                configuration.screen(&mut survey, None).await;
            }
            return Ok(merging::decide(flags, &survey, begun.elapsed(), alone_after));
        };

        if !name.is_empty() && *name != flags.name {
            let reason = format!(
                "the storage path belongs to a cluster with --cluster.label={name}: use that label, or another, empty --storage.path"
            );
            return Ok(Decision::Reject { reason });
        }

        let mut probes = self.probe(state).await?;
        probes.retain(
            |probe| matches!(&probe.response, Some(ProbeResponse::InCluster(member)) if member.cluster == *cluster),
        );
        Ok(decide(state, flags, &probes))
    }

    /// Probes all addresses concurrently. A rejection is fatal, because it concerns this node and retrying would not
    /// help.
    async fn probe(&self, state: &OwnState) -> Result<Vec<Probe>, MemberError> {
        let cluster = match state {
            OwnState::Fresh => None,
            OwnState::Member { cluster, .. } => Some(cluster.clone()),
        };

        let me = introduction_of(&self.options.flags, self.own, cluster.clone());
        let me = &me;
        let requests = addresses(self.flags).into_iter().map(str::to_owned).map(|address| async move {
            let response = self.network.probe(&address, me).await;
            (address, response)
        });
        let responses: Vec<_> = stream::iter(requests).buffer_unordered(PROBES_AT_ONCE).collect().await;

        let mut probes = Vec::new();
        for (address, response) in responses {
            let response = match response {
                Ok(introduction) => {
                    if cluster.is_some() && introduction.cluster == cluster {
                        self.book.update(known_members(introduction.clone()));
                        self.book.set_reported_address(introduction.node, introduction.address.clone());
                    }
                    Some(introduction.into())
                }
                Err(ProbeError::Unreachable { reason, .. }) => {
                    self.log_unreachable(&address, reason);
                    None
                }
                Err(error @ ProbeError::Refused { .. }) if self.is_outdated => {
                    return Err(NodeError::Outdated { reason: error.to_string() }.into());
                }
                Err(error @ ProbeError::Refused { .. }) => {
                    return Err(MemberError::Refused { reason: error.to_string() });
                }
            };
            probes.push(Probe { address, response });
        }

        Ok(probes)
    }

    /// Sends a join request. On failure, reports the reason and returns `None` so that the caller retries, because the
    /// cluster may just be without a leader.
    async fn request_join(&self, JoinRoute { via, replaces }: JoinRoute) -> Result<Option<JoinResponse>, MemberError> {
        let me = introduction_of(&self.options.flags, self.own, None);
        // This node may already have been admitted by an earlier request whose response was lost.
        let replaces = replaces.filter(|node| *node != self.own);
        let proof = (self.options.read_store_proof)().await;
        let application = JoinRequest {
            http: self.options.http.clone(),
            zone: self.options.zone.clone(),
            replaces,
            store: Some(proof.clone()),
        };
        let application = if self.options.is_query_node {
            Application::Query { query: application }
        } else {
            Application::Storage(application)
        };

        let timeout = self.options.times.admission;
        let response = self.network.request_join(&via, &me, messages::encode(&application), timeout).await;
        let admission = match response {
            Ok(response) => messages::decode::<JoinOutcome>(&response).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };

        match admission {
            Ok(JoinOutcome::Admitted(admission)) => {
                let members = admission.members.iter().cloned().collect();
                self.book.update(KnownMembers { revision: admission.revision, members, ..KnownMembers::default() });
                Ok(Some(admission))
            }
            // A new cluster may have claimed the store just after it was read.
            Ok(JoinOutcome::OtherStore { .. }) if (self.options.read_store_proof)().await != proof => Ok(None),
            Ok(JoinOutcome::OtherStore { .. }) => Err(MemberError::OtherStore),
            Err(reason) => {
                self.set_phase(Phase::Joining { through: via, reason: Some(reason) });
                Ok(None)
            }
        }
    }

    /// Logs why an address is unreachable, whenever the reason changes. Otherwise a certificate error would look like a
    /// node that is down.
    fn log_unreachable(&self, address: &str, reason: String) {
        let mut silent = self.silent.lock();
        if silent.get(address) != Some(&reason) {
            info!(
                address,
                reason, "cannot reach another node, retrying. Check its address, the firewall and certificates"
            );
            silent.insert(address.to_owned(), reason);
        }
    }

    /// Publishes the startup phase, and logs it when it changes.
    fn set_phase(&self, phase: Phase) {
        let changed = self.options.start_phase.send_if_modified(|now| {
            let changed = *now != phase;
            now.clone_from(&phase);
            changed
        });
        if !changed {
            return;
        }
        match phase {
            Phase::Waiting { .. } | Phase::Joining { .. } | Phase::Opening => info!("{phase}"),
            Phase::Asking
            | Phase::Forming { .. }
            | Phase::Restoring { .. }
            | Phase::CatchingUp { .. }
            | Phase::Member => {}
        }
    }

    /// The flags need not name all members, and members may have moved while the cluster was stopped.
    fn member_finder(&self, cluster: &str) -> FindMembers {
        let prober = Arc::new(MemberProber {
            own: self.own,
            cluster: cluster.to_owned(),
            network: Arc::clone(self.network),
            book: Arc::clone(self.book),
            flags: self.options.flags.clone(),
        });
        let random = Mutex::new(fastrand::Rng::with_seed(self.options.seed));

        Arc::new(move || {
            let prober = Arc::clone(&prober);
            let mut random = random.lock().fork();
            Box::pin(async move {
                let errors = prober.probe(prober.book.take_unrecorded(), &mut random).await;
                if prober.book.known().removed.contains(&prober.own) {
                    return Err(NodeError::Removed);
                }
                let refusal = errors.iter().find(|error| matches!(error, ProbeError::Refused { .. }));
                refusal.map_or(Ok(()), |refusal| Err(NodeError::Outdated { reason: refusal.to_string() }))
            })
        })
    }

    fn node_options(&self, entry: &StartOutcome, groups: &Arc<GroupService>) -> NodeOptions {
        let given = &self.options.node;
        let mut options = given.clone();
        if let StartOutcome::Joined(admission) = entry {
            options.partitions = admission.cluster.partitions;
        }

        options.cluster = ClusterOptions {
            peers: Arc::clone(self.network) as Arc<dyn Peers>,
            service: Arc::clone(groups),
            start: if matches!(entry, StartOutcome::Bootstrap) { StartMode::Bootstrap } else { StartMode::Join },
            replicas: self.book.replicas(),
            remove: Arc::clone(&given.cluster.remove),
            times: given.cluster.times,
            name: self.options.flags.name.clone(),
            addresses: self.options.addresses(),
            topology: self.book.view.clone(),
            spoken: given.cluster.spoken,
            find_members: match entry {
                StartOutcome::GoOn { cluster } => self.member_finder(cluster),
                StartOutcome::Bootstrap | StartOutcome::Joined(_) => Arc::clone(&given.cluster.find_members),
            },
            migration_wait_max: given.cluster.migration_wait_max,
            is_starting: given.cluster.is_starting,
        };
        options
    }
}
