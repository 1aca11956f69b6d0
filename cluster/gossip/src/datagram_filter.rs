//! Which datagrams are opened, and what is said of those that are not.
//!
//! Cheap questions come first: an unknown node's datagram costs a look at a few bytes, a member's the check of its counter, and only what
//! could be new costs work with keys. That is bounded for each sender that a datagram names, so that whoever forges one member's name keeps
//! out no other's. Bounded memory: members only, each with a few processes.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::NodeId;
use pharos_rpc::identity::{Members, PeerMembership};
use ring::aead::LessSafeKey;
use tracing::warn;

use super::datagram::{self, Header, Malformed};
use super::keys::{KeyId, Keys};
use super::metrics::GossipMetrics;
use super::replay_window::ReplayWindow;

/// Datagrams in the name of one node that are opened in a second: a node sends another about six.
const OPENED_PER_SECOND_MAX: u32 = 100;
/// Processes of a node whose counters are remembered.
const PROCESSES_MAX: usize = 4;
const SECOND: Duration = Duration::from_secs(1);
/// Refusals that go on for so long are logged: nodes that come and go have some.
const LOG_AFTER: Duration = Duration::from_secs(10);
/// Between two lines of the log about the same.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// Why a datagram is not taken. The text says what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DropReason {
    Foreign,
    Version(u8),
    Own,
    UnknownNode(NodeId),
    Removed(NodeId),
    OtherSecret(NodeId),
    TooMany(NodeId),
    Repeated(NodeId),
    Forged(NodeId),
    Unreadable(NodeId),
}

impl DropReason {
    /// In metrics.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::Foreign => "foreign",
            Self::Version(_) => "version",
            Self::Own => "own",
            Self::UnknownNode(_) => "stranger",
            Self::Removed(_) => "removed",
            Self::OtherSecret(_) => "other_secret",
            Self::TooMany(_) => "too_many",
            Self::Repeated(_) => "repeated",
            Self::Forged(_) => "forged",
            Self::Unreadable(_) => "unreadable",
        }
    }

    /// The node in whose name the datagram came.
    fn node(self) -> Option<NodeId> {
        match self {
            Self::Foreign | Self::Version(_) | Self::Own => None,
            Self::UnknownNode(node)
            | Self::Removed(node)
            | Self::OtherSecret(node)
            | Self::TooMany(node)
            | Self::Repeated(node)
            | Self::Forged(node)
            | Self::Unreadable(node) => Some(node),
        }
    }
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Foreign => f.write_str("unknown packets on the gossip port. Allow only nodes of the cluster to reach it by UDP"),
            Self::Version(version) => write!(
                f,
                "a node sends version {version} of gossip, this one knows 1: upgrade the older one, one release at a time"
            ),
            Self::Own => f.write_str(
                "gossip with this node's own id: another node runs with a copy of its storage path. Stop that one and start it with another, \
                 empty path",
            ),
            Self::UnknownNode(node) => write!(
                f,
                "node {node} is no member of this cluster: check the addresses that it was given, and allow only nodes of the cluster to \
                 reach this port"
            ),
            Self::Removed(node) => write!(
                f,
                "node {node} was removed from the cluster: stop it, or start it with another, empty storage path to join as a new node"
            ),
            Self::OtherSecret(node) => write!(
                f,
                "node {node} gossips with another secret: give all nodes the same --cluster.gossip-secret-file, see \
                 docs/manual/cluster.md#gossip"
            ),
            Self::TooMany(node) => write!(
                f,
                "more packets with the id of node {node} than a node sends: two nodes run with copies of one storage path, or somebody \
                 floods the port. Allow only nodes of the cluster to reach it"
            ),
            Self::Repeated(node) => write!(
                f,
                "packets of node {node} come twice: harmless if the network doubles them. Allow only nodes of the cluster to reach the port"
            ),
            Self::Forged(node) => write!(
                f,
                "packets with the id of node {node} are forged or damaged, their key does not fit. Allow only nodes of the cluster to reach \
                 the port"
            ),
            Self::Unreadable(node) => write!(
                f,
                "node {node} sends gossip that this release cannot read: upgrade the older one, one release at a time"
            ),
        }
    }
}

/// The way in of one node's gossip.
pub struct DatagramFilter {
    own: NodeId,
    keys: Keys,
    members: Members,
    senders: BTreeMap<NodeId, Sender>,
    complaints: BTreeMap<&'static str, DropLog>,
    metrics: GossipMetrics,
}

impl fmt::Debug for DatagramFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DatagramFilter").field("own", &self.own).field("keys", &self.keys).finish_non_exhaustive()
    }
}

/// What came in the name of a node.
#[derive(Default)]
struct Sender {
    /// The one that was heard last is the first.
    processes: Vec<Process>,
    /// Opened in the second that began then.
    second: Duration,
    opened: u32,
    rejected: Option<(DropReason, Duration)>,
}

struct Process {
    process: u64,
    window: ReplayWindow,
    keys: Vec<(KeyId, Arc<LessSafeKey>)>,
}

/// Refusals for the same reason, as far as they were not told yet.
#[derive(Clone, Copy, Default)]
struct DropLog {
    datagrams: u64,
    /// Not before then.
    log_from: Duration,
    /// Of the last refusal: a reason that did not come up for long begins anew.
    last: Option<Duration>,
}

impl DropLog {
    /// One refusal more; how many there are to tell, when it is time.
    fn add(&mut self, now: Duration) -> Option<u64> {
        if self.last.is_none_or(|last| now.saturating_sub(last) >= LOGGED_EVERY) {
            *self = Self { datagrams: 0, log_from: now + LOG_AFTER, last: None };
        }
        self.datagrams += 1;
        self.last = Some(now);
        if now < self.log_from {
            return None;
        }
        self.log_from = now + LOGGED_EVERY;
        Some(std::mem::take(&mut self.datagrams))
    }
}

/// What a datagram says.
#[derive(Debug)]
pub struct OpenedDatagram<'a> {
    pub node: NodeId,
    pub message: Cow<'a, [u8]>,
}

impl DatagramFilter {
    pub fn new(own: NodeId, keys: Keys, members: Members, metrics: GossipMetrics) -> Self {
        Self { own, keys, members, senders: BTreeMap::new(), complaints: BTreeMap::new(), metrics }
    }

    /// From now on these open. What was seen stays seen.
    pub(super) fn replace_keys(&mut self, keys: Keys) {
        self.keys = keys;
        for sender in self.senders.values_mut() {
            sender.processes.iter_mut().for_each(|process| process.keys.clear());
            sender.rejected = None;
        }
    }

    /// Opens a datagram that came at `now`, by the monotonic clock. What it refuses it counts, and tells when that goes on.
    pub fn take<'a>(&mut self, datagram: &'a mut [u8], from: SocketAddr, now: Duration) -> Option<OpenedDatagram<'a>> {
        self.metrics.received_datagrams.inc();
        self.metrics.received_bytes.inc_by(datagram.len() as u64);
        match self.open(datagram, now) {
            Ok(opened) => Some(opened),
            Err(drop_reason) => {
                self.reject(drop_reason, from, now);
                None
            }
        }
    }

    fn open<'a>(&mut self, bytes: &'a mut [u8], now: Duration) -> Result<OpenedDatagram<'a>, DropReason> {
        let header = Header::decode(bytes).map_err(|malformed| match malformed {
            Malformed::Foreign => DropReason::Foreign,
            Malformed::Version(version) => DropReason::Version(version),
        })?;
        let node = header.node;
        if node == self.own {
            return Err(DropReason::Own);
        }
        match (self.members)(node) {
            PeerMembership::Member { .. } => {}
            PeerMembership::Removed => return Err(DropReason::Removed(node)),
            PeerMembership::Unknown => return Err(DropReason::UnknownNode(node)),
        }
        let root = self.keys.get(header.key).ok_or(DropReason::OtherSecret(node))?;
        let sender = self.senders.entry(node).or_default();
        let known = sender.processes.iter().position(|process| process.process == header.process);
        if known.is_some_and(|at| !sender.processes[at].window.is_new(header.counter)) {
            return Err(DropReason::Repeated(node));
        }
        if !sender.within_rate(now) {
            return Err(DropReason::TooMany(node));
        }
        let cached = known.and_then(|at| sender.processes[at].key(header.key));
        let key = cached.unwrap_or_else(|| Arc::new(root.of_process(node, header.process)));
        let opened = datagram::open(&key, &header, bytes).ok_or(DropReason::Forged(node))?;
        sender.take(known, &header, key);
        let message = datagram::unpack(opened).ok_or(DropReason::Unreadable(node))?;
        Ok(OpenedDatagram { node, message })
    }

    /// Counts a refusal and tells of it, once a minute.
    pub(super) fn reject(&mut self, drop_reason: DropReason, from: SocketAddr, now: Duration) {
        let reason = drop_reason.reason();
        self.metrics.rejected(reason).inc();
        if let Some(node) = drop_reason.node()
            && matches!((self.members)(node), PeerMembership::Member { .. })
        {
            self.senders.entry(node).or_default().rejected = Some((drop_reason, now));
        }
        let complaint = self.complaints.entry(reason).or_default();
        if let Some(datagrams) = complaint.add(now) {
            warn!(reason, datagrams, %from, "gossip rejected: {drop_reason}");
        }
    }

    /// Why the last datagram in the name of a member was refused, if that was within `age`.
    pub(super) fn rejected(&self, node: NodeId, now: Duration, age: Duration) -> Option<DropReason> {
        let (drop_reason, at) = self.senders.get(&node)?.rejected?;
        (now.saturating_sub(at) <= age).then_some(drop_reason)
    }

    /// What is kept of a node goes, for it is no member any more.
    pub(super) fn keep_members(&mut self) {
        let members = &self.members;
        self.senders.retain(|sender, _| matches!(members(*sender), PeerMembership::Member { .. }));
    }
}

impl Sender {
    fn within_rate(&mut self, now: Duration) -> bool {
        if now.saturating_sub(self.second) >= SECOND {
            (self.second, self.opened) = (now, 0);
        }
        self.opened += 1;
        self.opened <= OPENED_PER_SECOND_MAX
    }

    /// A datagram that is who it says.
    fn take(&mut self, known: Option<usize>, header: &Header, key: Arc<LessSafeKey>) {
        let mut process = match known {
            Some(at) => self.processes.remove(at),
            None => Process { process: header.process, window: ReplayWindow::default(), keys: Vec::new() },
        };
        process.window.mark_seen(header.counter);
        if process.key(header.key).is_none() {
            process.keys.push((header.key, key));
        }
        self.processes.insert(0, process);
        self.processes.truncate(PROCESSES_MAX);
    }
}

impl Process {
    fn key(&self, id: KeyId) -> Option<Arc<LessSafeKey>> {
        self.keys.iter().find(|(known, _)| *known == id).map(|(_, key)| Arc::clone(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_goes_on_is_told_once_a_minute_and_what_passes_is_not() {
        let mut complaint = DropLog::default();
        let mut warnings = Vec::new();
        let seconds = (5..8).chain(100..105).chain(200..350);
        for second in seconds {
            if let Some(datagrams) = complaint.add(Duration::from_secs(second)) {
                warnings.push((second, datagrams));
            }
        }
        assert_eq!(warnings, [(210, 11), (270, 60), (330, 60)]);
    }
}
