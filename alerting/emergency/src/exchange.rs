//! Shares the role and the ledger of each node with its peers. A healthy cluster makes requests only when a node returns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use pharos_ingest::scrape::ScrapeStatus;
use pharos_model::{Clock, NodeId, PartitionId, TenantId, TimestampMs};
use pharos_rules::emergency_alerts::EmergencyAlerts;
use pharos_rules::gap::GapTracker;
use pharos_rules::gap::times::{REPORT_MS, RESPONSE_MS, TICK_MS, duration};
use pharos_rules::manager::{EvaluatedGroup, RuleManager};
use pharos_rules::status::Selection;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::ledger::Ledger;
use crate::witness::ClusterView;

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
    /// For how long the node has known that all partitions have leaders.
    led_for_ms: Option<i64>,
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
    /// Has the timeline of this node.
    pub(crate) gaps: Arc<Mutex<GapTracker>>,
    pub(crate) ledger: Mutex<Ledger>,
    /// The rule managers of the evaluation on this node.
    pub(crate) managers: Mutex<BTreeMap<String, Weak<RuleManager>>>,
    /// The targets of that evaluation.
    pub(crate) scrapes: Mutex<Option<ScrapeStatus>>,
    state: Mutex<State>,
    /// Held during a round of requests, so that many rule groups cause only one.
    round: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    role: Role,
    /// The partitions that lost their quorum in the outage that is being evaluated, and have no leader yet.
    awaited: BTreeSet<PartitionId>,
    /// The peers that have been asked since they became reachable.
    asked: BTreeMap<NodeId, KnownPeer>,
    last_round: TimestampMs,
}

#[derive(Clone, Copy, Debug, Default)]
struct KnownPeer {
    role: Role,
    /// Since when, by the monotonic clock of this node, the peer has known that all partitions have leaders.
    led_since: Option<Duration>,
    /// `None` until the peer has responded.
    version: Option<u64>,
}

impl Exchange {
    pub fn new(peers: Box<dyn Peers>, clock: Arc<dyn Clock>, gaps: Arc<Mutex<GapTracker>>) -> Self {
        let ledger = Mutex::new(Ledger::new(clock.now_ms()));
        Self {
            peers,
            clock,
            gaps,
            ledger,
            managers: Mutex::default(),
            scrapes: Mutex::default(),
            state: Mutex::default(),
            round: Default::default(),
        }
    }

    pub fn report(&self, known_version: Option<u64>) -> Report {
        let role = self.role();
        let led_for_ms = self.led_for_ms();
        let ledger = self.ledger.lock();
        Report { role, led_for_ms, ledger: (known_version != Some(ledger.version)).then(|| ledger.clone()) }
    }

    /// Returns the alerts that the leader of a group must adopt.
    pub async fn alerts_to_adopt(&self, tenant: &TenantId, group: &str) -> Option<Arc<EmergencyAlerts>> {
        if self.has_unasked_peers() {
            // After a timeout, a later evaluation adopts the alerts.
            let _ = timeout(duration(REPORT_MS), self.ask(|peer| peer.is_none())).await;
        }
        let alerts = self.ledger.lock().get(tenant, group)?;
        if self.view().affected.is_empty() {
            return Some(alerts);
        }
        // A leader whose rules fail would keep the timers of pending alerts that end later in the outage.
        Some(Arc::new(alerts.filter(|alert| alert.fired_at.is_some())))
    }

    /// Returns a warning about the status of rules while any reachable node evaluates them in an emergency.
    pub fn warning(&self) -> Option<String> {
        let warning = "partitions have no quorum: rules are evaluated in an emergency, and alerts may be missing";
        self.roles().into_values().chain([self.role()]).any(|role| role == Role::Evaluating).then(|| warning.to_owned())
    }

    /// Returns the status of the targets that this node scrapes in an emergency.
    pub fn scraped_here(&self) -> Option<ScrapeStatus> {
        let is_scraping = matches!(self.role(), Role::Preparing | Role::Evaluating);
        self.scrapes.lock().clone().filter(|_| is_scraping)
    }

    /// Returns the status of a tenant's groups that this node evaluates, as their leader or in an emergency.
    pub fn evaluated_here(&self, tenant: &str, regular: &RuleManager, selection: &Selection) -> Vec<EvaluatedGroup> {
        let manager = self.managers.lock().get(tenant).and_then(Weak::upgrade);
        let manager = manager.filter(|_| self.role() == Role::Evaluating);
        manager.as_deref().into_iter().chain([regular]).flat_map(|manager| manager.evaluated_here(selection)).collect()
    }

    /// Once an evaluation covers a partition, that stays affected until it has a leader.
    pub(crate) fn view(&self) -> ClusterView {
        let mut view = self.peers.view();
        let state = self.state.lock();
        if view.affected.is_empty() && !state.awaited.is_empty() {
            // A peer that is heard but cannot be called may have leaders, so the witness has to ask it.
            let is_silent = |node: &NodeId| state.asked.get(node).is_none_or(|peer| peer.version.is_none());
            view.missing.extend(view.reachable_peers.iter().copied().filter(is_silent));
        }
        view.affected.extend(&state.awaited);
        view
    }

    /// Takes the partitions that have no leader, and keeps those affected that an evaluation covers. If a peer reaches all
    /// leaders, the outage is a fault in the links of this node instead.
    pub fn await_leaders(&self, leaderless: &BTreeSet<PartitionId>) {
        let is_evaluated = self.has_evaluation() && self.peers_led_since().is_none();
        let awaited = if is_evaluated { leaderless & &self.view().affected } else { BTreeSet::new() };
        self.state.lock().awaited = awaited;
    }

    /// Returns the earliest monotonic time since which a peer has reached all leaders.
    pub(crate) fn peers_led_since(&self) -> Option<Duration> {
        self.state.lock().asked.values().filter_map(|peer| peer.led_since).min()
    }

    /// Returns for how long all partitions have had leaders, if they have.
    pub(crate) fn led_for_ms(&self) -> Option<i64> {
        self.gaps.lock().timeline().led_for_ms(self.clock.now_ms())
    }

    /// Returns whether this node or a reachable one runs an evaluation.
    pub(crate) fn has_evaluation(&self) -> bool {
        self.roles().into_values().chain([self.role()]).any(|role| matches!(role, Role::Preparing | Role::Evaluating))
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
            sleep(duration(TICK_MS)).await;
        }
    }

    pub(crate) fn has_unasked_peers(&self) -> bool {
        let reachable = self.view().reachable_peers;
        let has_paused = self.has_paused();
        let state = self.state.lock();
        reachable.iter().any(|node| has_paused || !state.asked.contains_key(node))
    }

    /// Returns whether the process may have missed an outage since the last round of requests.
    fn has_paused(&self) -> bool {
        let last_round = self.state.lock().last_round;
        self.gaps.lock().timeline().has_woken_since(last_round, self.clock.now_ms())
    }

    /// Fetches the reports of the reachable peers that `is_due` selects.
    async fn ask(&self, is_due: impl Fn(Option<KnownPeer>) -> bool) {
        let _round = self.round.lock().await;
        let reachable = self.view().reachable_peers;
        let requests: Vec<_> = {
            let has_paused = self.has_paused();
            let mut state = self.state.lock();
            state.last_round = self.clock.now_ms();
            state.asked.retain(|node, _| !has_paused && reachable.contains(node));
            let known = reachable.iter().map(|node| (*node, state.asked.get(node).copied()));
            let due = known.filter(|(_, peer)| is_due(*peer));
            due.map(|(node, peer)| self.ask_peer(node, peer.unwrap_or_default())).collect()
        };
        join_all(requests).await;
    }

    async fn ask_peer(&self, node: NodeId, mut peer: KnownPeer) {
        if let Ok(Some(report)) = timeout(duration(RESPONSE_MS), self.peers.request(node, peer.version)).await {
            peer.role = report.role;
            let led_for = report.led_for_ms.map(duration);
            peer.led_since = led_for.map(|time| self.clock.monotonic().saturating_sub(time));
            // The witness of a running evaluation is newer than a node's last check of the leaders.
            let is_evaluated = report.role == Role::Evaluating || self.has_evaluation();
            let led_for_ms = report.led_for_ms.max(self.led_for_ms()).filter(|_| !is_evaluated);
            let mut own = self.ledger.lock();
            if let Some(ledger) = report.ledger {
                peer.version = Some(ledger.version);
                own.merge(ledger, self.clock.now_ms());
            }
            own.supersede(led_for_ms.unwrap_or(0));
        } else {
            // A peer that does not respond is no witness, and the evaluation is not left to it.
            peer = KnownPeer::default();
        }
        self.state.lock().asked.insert(node, peer);
    }
}
