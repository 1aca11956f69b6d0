//! Tests of nodes that have a notification due, on a network without delay. Nodes are named by their position in the
//! lease order, so A claims first.

use std::collections::{BTreeMap, VecDeque};

use super::*;

const STEP_MS: u64 = 100;

struct Cluster {
    now_ms: u64,
    /// The node ids in lease order.
    names: Vec<NodeId>,
    leases: BTreeMap<NodeId, Lease>,
    /// Nodes that count as alive but neither make progress nor respond.
    hung: BTreeSet<NodeId>,
    ending: BTreeSet<NodeId>,
    post: VecDeque<(NodeId, NodeId, LeaseMessage)>,
    /// The duration and outcome of each upcoming attempt. If this is empty, attempts succeed immediately.
    responses: VecDeque<(u64, Outcome)>,
    in_flight: Vec<(u64, NodeId, Outcome)>,
    /// The attempts made, each as `TIME NODE ATTEMPT` with the time in seconds.
    attempts: Vec<String>,
    messages: usize,
}

impl Cluster {
    fn new(nodes: u64) -> Self {
        let key = LogKey("{}:{}".into());
        let names = order(&key, 1..=nodes);
        Self {
            now_ms: 0,
            leases: names.iter().map(|node| (*node, Lease::new(key.clone(), *node))).collect(),
            names,
            hung: BTreeSet::new(),
            ending: BTreeSet::new(),
            post: VecDeque::new(),
            responses: VecDeque::new(),
            in_flight: Vec::new(),
            attempts: Vec::new(),
            messages: 0,
        }
    }

    fn responding(nodes: u64, responses: impl IntoIterator<Item = (u64, Outcome)>) -> Self {
        Self {
            responses: responses.into_iter().map(|(seconds, it)| (seconds * 1000, it)).collect(),
            ..Self::new(nodes)
        }
    }

    fn node(&self, name: char) -> NodeId {
        self.names[name as usize - 'A' as usize]
    }

    fn give(&mut self, node: NodeId, event: Event) {
        if self.hung.contains(&node) || !self.leases.contains_key(&node) {
            return;
        }
        let alive_peers: BTreeSet<_> = self.leases.keys().copied().filter(|other| *other != node).collect();
        let now = Duration::from_millis(self.now_ms);
        let acquires_leases = !self.ending.contains(&node);
        let ctx = LeaseContext { now, alive_peers: &alive_peers, config_version: 1, acquires_leases };
        for command in self.leases.get_mut(&node).unwrap().handle(event, ctx) {
            match command {
                Command::Send { to, message } => self.post.push_back((node, to, message)),
                Command::Save => self.in_flight.push((self.now_ms, node, Outcome::Notified)),
                Command::Attempt(claim) => {
                    let name = self.names.iter().position(|it| *it == node).unwrap() as u8 + b'A';
                    self.attempts.push(format!("{} {}{}", self.now_ms as f64 / 1000.0, name as char, claim.attempt));
                    let (takes_ms, outcome) = self.responses.pop_front().unwrap_or((0, Outcome::Notified));
                    self.in_flight.push((self.now_ms + takes_ms, node, outcome));
                }
            }
        }
    }

    fn flush(&mut self, number: FlushNumber) {
        for node in self.names.clone() {
            self.give(node, Event::Flush { number, is_due: true });
        }
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 1000 / STEP_MS {
            self.now_ms += STEP_MS;
            while let Some((from, to, message)) = self.post.pop_front() {
                self.messages += 1;
                self.give(to, Event::Message { from, message });
            }
            let (due, later): (Vec<_>, Vec<_>) = self.in_flight.drain(..).partition(|(at, ..)| *at < self.now_ms);
            self.in_flight = later;
            for (_, node, outcome) in due {
                let saves = matches!(
                    &self.leases.get(&node),
                    Some(Lease { state: State::Held { step: Step::Saving { .. }, .. }, .. })
                );
                self.give(node, if saves { Event::Saved } else { Event::Attempted(outcome) });
            }
            for node in self.names.clone() {
                self.give(node, Event::Tick);
            }
        }
    }

    fn attempts(&self) -> String {
        self.attempts.join(", ")
    }

    fn is_idle(&self) -> bool {
        self.leases.values().all(Lease::is_idle)
    }
}

#[test]
fn a_node_alone_notifies_at_once_without_messages() {
    let mut cluster = Cluster::new(1);
    cluster.flush(1);
    cluster.run(5);
    assert_eq!((cluster.attempts().as_str(), cluster.messages), ("0 A1", 0));
    assert!(cluster.is_idle());
}

#[test]
fn of_several_nodes_the_first_one_sends() {
    for nodes in 2..=5 {
        let mut cluster = Cluster::new(nodes);
        cluster.flush(1);
        cluster.run(30);
        assert_eq!(cluster.attempts(), "0.1 A1");
        assert!(cluster.is_idle());
    }
}

#[test]
fn nobody_begins_while_another_sends_and_no_flush_cuts_it() {
    let mut cluster = Cluster::responding(3, [(25, Outcome::Notified)]);
    cluster.flush(1);
    cluster.run(10);
    cluster.flush(2);
    cluster.run(14);
    assert_eq!(cluster.attempts(), "0.1 A1");
    cluster.run(10);
    assert_eq!(cluster.attempts(), "0.1 A1, 25.4 A1", "what the later flush owes is decided then");
}

#[test]
fn a_failed_attempt_transfers_the_lease_and_all_wait_for_it() {
    let later = |seconds| (0, Outcome::Later(Duration::from_secs(seconds)));
    let mut cluster = Cluster::responding(3, [later(1), later(30), later(1)]);
    cluster.flush(1);
    cluster.run(60);
    assert_eq!(cluster.attempts(), "0.1 A1, 1.4 B2, 31.7 C3, 33 A4");
    assert!(cluster.is_idle());
}

#[test]
fn a_node_alone_tries_again_itself() {
    let mut cluster = Cluster::responding(1, [(0, Outcome::Later(Duration::from_secs(2)))]);
    cluster.flush(1);
    cluster.run(10);
    assert_eq!(cluster.attempts(), "0 A1, 2.1 A2");
}

#[test]
fn a_rejection_ends_the_flush_on_all_nodes_and_the_next_flush_retries() {
    let mut cluster = Cluster::responding(3, [(0, Outcome::Rejected)]);
    cluster.flush(1);
    cluster.run(30);
    assert_eq!(cluster.attempts(), "0.1 A1");
    cluster.flush(2);
    cluster.run(30);
    assert_eq!(cluster.attempts(), "0.1 A1, 30.1 A1");
}

#[test]
fn after_the_sender_has_died_the_next_one_waits_for_three_seconds_of_silence() {
    let mut cluster = Cluster::responding(3, [(20, Outcome::Notified)]);
    cluster.flush(1);
    cluster.run(10);
    let sender = cluster.node('A');
    cluster.leases.remove(&sender);
    cluster.run(10);
    assert_eq!(cluster.attempts(), "0.1 A1, 12.4 B1");
}

#[test]
fn a_peer_that_stays_alive_and_never_responds_only_delays_notifications() {
    let mut cluster = Cluster::new(2);
    let second = cluster.node('B');
    cluster.hung.insert(second);
    for flush in 1..=2 {
        cluster.flush(flush);
        cluster.run(40);
    }
    assert_eq!(cluster.attempts, ["15.1 A1", "55.1 A1"]);
}

#[test]
fn a_peer_that_does_not_respond_is_waited_for_until_it_is_known_to_be_down() {
    let mut cluster = Cluster::new(3);
    let first = cluster.node('A');
    cluster.hung.insert(first);
    cluster.flush(1);
    cluster.run(6);
    assert_eq!(cluster.attempts(), "", "it may be sending");
    cluster.leases.remove(&first);
    cluster.run(2);
    assert_eq!(cluster.attempts(), "6.1 B1");
}

#[test]
fn of_two_claims_at_once_one_sends() {
    let mut cluster = Cluster::new(3);
    // Each of the two nodes believes that it is its turn.
    for name in ['B', 'A'] {
        let node = cluster.node(name);
        let lease = cluster.leases.get_mut(&node).unwrap();
        (lease.flush, lease.is_due) = (1, true);
        lease.state = State::Waiting { since: Duration::ZERO, attempt: 1, without: None };
        let nobody_before = BTreeSet::new();
        let ctx =
            LeaseContext { now: Duration::ZERO, alive_peers: &nobody_before, config_version: 1, acquires_leases: true };
        assert_eq!(lease.starts_at(Duration::ZERO, None, ctx), Duration::ZERO);
        let alive_peers: BTreeSet<_> = cluster.names.iter().copied().filter(|other| *other != node).collect();
        let ctx = LeaseContext { alive_peers: &alive_peers, ..ctx };
        let mut commands = Vec::new();
        lease.claim(1, ctx, &mut commands);
        for command in commands {
            let Command::Send { to, message } = command else { panic!("it asks first") };
            cluster.post.push_back((node, to, message));
        }
    }
    cluster.run(20);
    assert_eq!(cluster.attempts(), "0.1 A1");
    assert!(cluster.is_idle());
}

#[test]
fn a_node_that_shuts_down_finishes_sending_and_transfers_its_lease() {
    let later = (0, Outcome::Later(Duration::from_secs(8)));
    let mut cluster = Cluster::responding(2, [(3, Outcome::Notified), later]);
    let first = cluster.node('A');
    cluster.flush(1);
    cluster.run(1);
    cluster.ending.insert(first);
    assert!(!cluster.leases[&first].is_idle());
    cluster.run(4);
    assert!(cluster.is_idle());
    cluster.flush(2);
    cluster.run(10);
    assert_eq!(cluster.attempts(), "0.1 A1, 7.1 B1", "it begins nothing more");
}

#[test]
fn a_lease_that_backs_off_is_transferred_at_shutdown_with_its_wait() {
    let later = |seconds| (0, Outcome::Later(Duration::from_secs(seconds)));
    let mut cluster = Cluster::responding(2, [later(0), later(20), (0, Outcome::Notified)]);
    cluster.flush(1);
    cluster.run(5);
    let resting = cluster.node('A');
    assert!(matches!(cluster.leases[&resting].state, State::Held { step: Step::BackingOff { .. }, .. }));
    cluster.ending.insert(resting);
    cluster.run(30);
    assert_eq!(cluster.attempts(), "0.1 A1, 0.3 B2, 20.7 B4");
}

#[test]
fn nobody_denies_a_lease_that_was_transferred() {
    let later = (0, Outcome::Later(Duration::from_secs(20)));
    let mut cluster = Cluster::responding(3, [later]);
    cluster.flush(1);
    cluster.run(5);
    let resting = cluster.node('B');
    cluster.ending.insert(resting);
    cluster.run(30);
    assert_eq!(cluster.attempts(), "0.1 A1, 20.5 C3");
}
