//! Shares the role and the ledger of each node with its peers. A healthy cluster makes requests only when a node returns.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_model::{Clock, NodeId, TenantId};
use pharos_rules::emergency_alerts::EmergencyAlerts;
use pharos_rules::manager::{EvaluatedGroup, RuleManager};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::ledger::Ledger;
use crate::witness::ClusterView;

const INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for which an evaluation waits for the ledgers of returning nodes.
const ADOPTION_WAIT_MAX: Duration = Duration::from_secs(2);
/// A longer pause between rounds means that the process was suspended, and may have missed an outage.
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// The other storage nodes.
pub trait Peers: fmt::Debug + Send + Sync {
    /// Returns an empty view while the cluster has nodes of a release without emergency evaluation.
    fn view(&self) -> ClusterView;

    /// Calls [`Exchange::report`] on a peer.
    fn request(&self, peer: NodeId, known_version: Option<u64>) -> BoxFuture<'_, Option<Report>>;
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    role: Role,
    /// `None` if the caller has this version.
    ledger: Option<Ledger>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    /// The node sees a quorum of every partition.
    #[default]
    Normal,
    /// The node sees an outage, but has no witness or does not look for one.
    Unconfirmed,
    Candidate,
    /// The node scrapes and evaluates, but holds the alerts back.
    Preparing,
    Evaluating,
}

#[derive(Debug)]
pub struct Exchange {
    peers: Box<dyn Peers>,
    clock: Arc<dyn Clock>,
    pub(crate) ledger: Mutex<Ledger>,
    /// The rule managers of the evaluation on this node.
    pub(crate) managers: Mutex<BTreeMap<String, Weak<RuleManager>>>,
    state: Mutex<State>,
    /// Held during a round of requests, so that many rule groups cause only one.
    round: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    role: Role,
    /// The peers that have been asked since they became reachable.
    asked: BTreeMap<NodeId, KnownPeer>,
    last_round: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct KnownPeer {
    role: Role,
    /// `None` until the peer has responded.
    version: Option<u64>,
}

impl Exchange {
    pub fn new(peers: Box<dyn Peers>, clock: Arc<dyn Clock>) -> Self {
        let ledger = Mutex::new(Ledger::new(clock.now_ms()));
        Self { peers, clock, ledger, managers: Mutex::default(), state: Mutex::default(), round: Default::default() }
    }

    pub fn report(&self, known_version: Option<u64>) -> Report {
        let role = self.role();
        let ledger = self.ledger.lock();
        Report { role, ledger: (known_version != Some(ledger.version)).then(|| ledger.clone()) }
    }

    /// Returns the alerts that the leader of a group must adopt.
    pub async fn alerts_to_adopt(&self, tenant: &TenantId, group: &str) -> Option<Arc<EmergencyAlerts>> {
        if self.has_unasked_peers() {
            // After a timeout, a later evaluation adopts the alerts.
            let _ = timeout(ADOPTION_WAIT_MAX, self.ask(|peer| peer.is_none())).await;
        }
        let alerts = self.ledger.lock().get(tenant, group)?;
        if self.view().affected.is_empty() {
            return Some(alerts);
        }
        // A leader whose rules fail would keep the timers of pending alerts that end later in the outage.
        let firing = alerts.alerts.iter().filter(|alert| alert.fired_at.is_some()).cloned().collect();
        Some(Arc::new(EmergencyAlerts { slot: alerts.slot, alerts: firing }))
    }

    /// Returns a warning about the status of rules while any reachable node evaluates them in an emergency.
    pub fn warning(&self) -> Option<String> {
        let warning = "partitions have no quorum: rules are evaluated in an emergency, and alerts may be missing";
        self.roles().into_values().chain([self.role()]).any(|role| role == Role::Evaluating).then(|| warning.to_owned())
    }

    /// Returns whether the quorum has just returned, so that the stored samples are not current yet.
    pub fn is_recovering(&self) -> bool {
        let is_recent = self.ledger.lock().is_recovering(self.clock.now_ms());
        is_recent && self.view().affected.is_empty()
    }

    /// Returns the status of a tenant's groups that this node evaluates, as their leader or in an emergency.
    pub fn evaluated_here(&self, tenant: &str, regular: &RuleManager) -> Vec<EvaluatedGroup> {
        let manager = self.managers.lock().get(tenant).and_then(Weak::upgrade);
        let manager = manager.filter(|_| self.role() == Role::Evaluating);
        manager.as_deref().into_iter().chain([regular]).flat_map(RuleManager::evaluated_here).collect()
    }

    pub(crate) fn view(&self) -> ClusterView {
        self.peers.view()
    }

    pub(crate) fn role(&self) -> Role {
        self.state.lock().role
    }

    pub(crate) fn set_role(&self, role: Role) {
        self.state.lock().role = role;
    }

    /// Returns the last known roles of the reachable peers.
    pub(crate) fn roles(&self) -> BTreeMap<NodeId, Role> {
        self.state.lock().asked.iter().map(|(node, peer)| (*node, peer.role)).collect()
    }

    pub(crate) async fn run(&self) {
        loop {
            let sees_outage = self.role() != Role::Normal;
            self.ask(|peer| sees_outage || peer.is_none_or(|it| it.version.is_none() || it.role != Role::Normal)).await;
            sleep(INTERVAL).await;
        }
    }

    fn has_unasked_peers(&self) -> bool {
        let reachable = self.view().reachable_peers;
        let state = self.state.lock();
        let has_paused = self.clock.monotonic() > state.last_round + PAUSE_MAX;
        reachable.iter().any(|node| has_paused || !state.asked.contains_key(node))
    }

    /// Fetches the reports of the reachable peers that `is_due` selects.
    async fn ask(&self, is_due: impl Fn(Option<KnownPeer>) -> bool) {
        let _round = self.round.lock().await;
        let reachable = self.view().reachable_peers;
        let requests: Vec<_> = {
            let mut state = self.state.lock();
            let now = self.clock.monotonic();
            let has_paused = now > std::mem::replace(&mut state.last_round, now) + PAUSE_MAX;
            state.asked.retain(|node, _| !has_paused && reachable.contains(node));
            let known = reachable.iter().map(|node| (*node, state.asked.get(node).copied()));
            let due = known.filter(|(_, peer)| is_due(*peer));
            due.map(|(node, peer)| self.ask_peer(node, peer.unwrap_or_default())).collect()
        };
        join_all(requests).await;
    }

    async fn ask_peer(&self, node: NodeId, mut peer: KnownPeer) {
        if let Ok(Some(report)) = timeout(REQUEST_TIMEOUT, self.peers.request(node, peer.version)).await {
            peer.role = report.role;
            if let Some(ledger) = report.ledger {
                peer.version = Some(ledger.version);
                self.ledger.lock().merge(ledger, self.clock.now_ms());
            }
        } else {
            // A peer that does not respond is no witness, and the evaluation is not left to it.
            peer = KnownPeer::default();
        }
        self.state.lock().asked.insert(node, peer);
    }
}
