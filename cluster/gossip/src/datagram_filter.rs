//! Filters and decrypts incoming datagrams, and reports the ones that it drops.
//!
//! Cheap checks come first. A datagram from an unknown node costs only a header check, and a replayed one only a
//! counter check. Only datagrams that may be new are decrypted. Decryption is rate-limited per claimed sender, so
//! forging one member's id cannot crowd out the other members.
//!
//! Memory is bounded: the filter tracks only members, and only a few processes of each.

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

/// Maximum number of datagrams decrypted per second for one claimed sender. A node sends each peer about six per
/// second.
const OPENED_PER_SECOND_MAX: u32 = 100;
/// Maximum number of processes per node for which replay windows are kept.
const PROCESSES_MAX: usize = 4;
const SECOND: Duration = Duration::from_secs(1);
/// Drops are logged only once they have continued for this long, because a few are normal while nodes join or leave.
const LOG_AFTER: Duration = Duration::from_secs(10);
/// Minimum interval between two log lines for the same drop reason.
const LOGGED_EVERY: Duration = Duration::from_secs(60);

/// The reason why a datagram is dropped. The `Display` text tells the operator what to do.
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
    /// Returns the value of the `reason` metric label.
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

    /// Returns the node that the datagram claims to come from.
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
                "a node sends gossip version {version}, but this node supports version 1: upgrade the older one, one release at a time"
            ),
            Self::Own => f.write_str(
                "gossip with this node's own id: another node runs with a copy of its storage path. Stop that one and start it with another, \
                 empty path",
            ),
            Self::UnknownNode(node) => write!(
                f,
                "node {node} is not a member of this cluster: check the addresses that it was given, and allow only nodes of the cluster to \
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
                "too many packets with the id of node {node}: two nodes run with copies of one storage path, or the port is being flooded. Allow only nodes of the cluster to reach it"
            ),
            Self::Repeated(node) => write!(
                f,
                "duplicate packets from node {node}: harmless if the network duplicates them. Allow only nodes of the cluster to reach the port"
            ),
            Self::Forged(node) => write!(
                f,
                "packets with the id of node {node} fail authentication: they are forged or corrupt. Allow only nodes of the cluster to reach \
                 the port"
            ),
            Self::Unreadable(node) => write!(
                f,
                "node {node} sends gossip that this release cannot read: upgrade the older one, one release at a time"
            ),
        }
    }
}

/// Validates and decrypts the gossip datagrams that one node receives.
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

/// Replay and rate-limit state for one claimed sender.
#[derive(Default)]
struct Sender {
    /// The sender's processes, most recently seen first.
    processes: Vec<Process>,
    /// Start of the one-second window in which `opened` counts decryption attempts.
    second: Duration,
    opened: u32,
    rejected: Option<(DropReason, Duration)>,
}

struct Process {
    process: u64,
    window: ReplayWindow,
    keys: Vec<(KeyId, Arc<LessSafeKey>)>,
}

/// Rate-limits the log lines for one drop reason, and counts the drops that have not been logged yet.
#[derive(Clone, Copy, Default)]
struct DropLog {
    datagrams: u64,
    /// Earliest time of the next log line.
    log_from: Duration,
    /// Time of the last drop. The state is reset when a reason has not occurred for a long time.
    last: Option<Duration>,
}

impl DropLog {
    /// Counts one drop. Returns the number of drops to report if a log line is due.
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

/// A decrypted message and its authenticated sender.
#[derive(Debug)]
pub struct OpenedDatagram<'a> {
    pub node: NodeId,
    pub message: Cow<'a, [u8]>,
}

impl DatagramFilter {
    pub fn new(own: NodeId, keys: Keys, members: Members, metrics: GossipMetrics) -> Self {
        Self { own, keys, members, senders: BTreeMap::new(), complaints: BTreeMap::new(), metrics }
    }

    /// Replaces the decryption keys. The replay windows are kept.
    pub(super) fn replace_keys(&mut self, keys: Keys) {
        self.keys = keys;
        for sender in self.senders.values_mut() {
            sender.processes.iter_mut().for_each(|process| process.keys.clear());
            sender.rejected = None;
        }
    }

    /// Validates and decrypts a datagram that arrived at the monotonic time `now`. Dropped datagrams are counted, and
    /// logged if the drops persist.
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

    /// Counts a dropped datagram and logs it, at most once a minute per reason.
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

    /// Returns the reason for the last dropped datagram that claimed to come from `node`, if it was dropped within
    /// `age`.
    pub(super) fn rejected(&self, node: NodeId, now: Duration, age: Duration) -> Option<DropReason> {
        let (drop_reason, at) = self.senders.get(&node)?.rejected?;
        (now.saturating_sub(at) <= age).then_some(drop_reason)
    }

    /// Deletes the state of senders that are no longer members.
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

    /// Records an authenticated datagram in the replay window of its process, and caches the key.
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
    fn only_persistent_drops_are_logged_and_only_once_a_minute() {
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
