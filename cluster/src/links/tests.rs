//! Tests of the decisions about links, as node 1 makes them in a group with nodes 2 and 3.

use super::*;

const WITNESS: NodeId = NodeId(2);
const SUSPECT: NodeId = NodeId(3);

/// How a node responds to probes.
#[derive(Clone, Copy, PartialEq)]
enum Peer {
    RoundTripMs(u64),
    /// It responds at once, but reports that its own probes are slow.
    SlowInReturn,
    /// Its data arrives, but no response does.
    Deaf,
    Down,
}

use Peer::{Deaf, Down, RoundTripMs, SlowInReturn};
const QUICK: Peer = RoundTripMs(0);

struct Scene {
    links: Links,
    now: Duration,
    probes: BTreeMap<NodeId, Duration>,
    /// Whether the witness reports that its link to the suspect is degraded.
    witness_agrees: bool,
    suspect_grace_ms: u64,
}

impl Scene {
    fn new() -> Self {
        let links = Links::new(NodeId(1));
        let mut scene =
            Self { links, now: Duration::ZERO, probes: BTreeMap::new(), witness_agrees: true, suspect_grace_ms: 0 };
        assert!(!scene.excludes_after(5, QUICK, QUICK));
        scene
    }

    /// Lets time pass, and returns whether the suspect is then excluded.
    fn excludes_after(&mut self, seconds: u64, witness: Peer, suspect: Peer) -> bool {
        let peer = |node| if node == WITNESS { witness } else { suspect };
        let until = self.now + Duration::from_secs(seconds);
        while self.now < until {
            self.now += SAMPLE_INTERVAL;
            self.links.watch([WITNESS, SUSPECT]);
            self.links.sample(self.now, |node| peer(node) != Down);
            // Each scene starts with a sample that has probes, and the next has none.
            if self.now.as_millis() % PROBE_INTERVAL.as_millis() == SAMPLE_INTERVAL.as_millis() {
                self.probes.extend(self.links.begin_probes(self.now).into_iter().map(|node| (node, self.now)));
            }
            self.probes.retain(|node, began| {
                let degraded = (*node == WITNESS && self.witness_agrees).then_some(SUSPECT).into_iter().collect();
                let grace_ms = if *node == SUSPECT { self.suspect_grace_ms } else { 0 };
                let report = match peer(*node) {
                    RoundTripMs(ms) if self.now - *began < Duration::from_millis(ms) => return true,
                    Deaf | Down => None,
                    responds => {
                        Some(LinkReport { slow: responds == SlowInReturn, degraded, grace_ms, ..LinkReport::default() })
                    }
                };
                self.links.finish_probe(*node, report, self.now);
                false
            });
        }
        self.excluded_among(&[1, 2, 3]).contains(&SUSPECT)
    }

    fn excluded_among(&self, voters: &[u64]) -> BTreeSet<NodeId> {
        self.links.excluded(&[voters.iter().copied().map(NodeId).collect()])
    }
}

#[test]
fn a_node_that_is_heard_but_responds_slowly_is_excluded_within_four_seconds() {
    for suspect in [Deaf, RoundTripMs(2000), SlowInReturn] {
        assert!(Scene::new().excludes_after(4, QUICK, suspect));
    }
}

#[test]
fn a_distant_node_a_dead_node_and_a_short_stall_exclude_nobody() {
    assert!(!Scene::new().excludes_after(60, QUICK, RoundTripMs(1200)));
    assert!(!Scene::new().excludes_after(60, QUICK, Down));
    assert!(!Scene::new().excludes_after(3, QUICK, Deaf));
}

#[test]
fn a_shortage_of_cpu_excuses_slow_responses_but_only_up_to_a_limit() {
    let excludes = |own_grace_ms, suspect_grace_ms, suspect| {
        let mut scene = Scene { suspect_grace_ms, ..Scene::new() };
        scene.links.set_grace(Duration::from_millis(own_grace_ms));
        assert!(!scene.excludes_after(1, QUICK, QUICK));
        scene.excludes_after(20, QUICK, suspect)
    };
    assert!(!excludes(0, 4000, RoundTripMs(3000)));
    assert!(excludes(0, 4000, RoundTripMs(4000)));
    assert!(!excludes(1000, 4000, RoundTripMs(4000)));
    assert!(excludes(4000, 4000, Deaf));
}

#[test]
fn a_peer_needs_cpu_only_on_its_machine_and_while_it_keeps_saying_so() {
    let mut peer = Links::new(SUSPECT);
    peer.set_needs_cpu_on(Some("a".to_owned()));
    let mut scene = Scene::new();
    assert!(!scene.links.peer_needs_cpu_on("a"));

    scene.links.finish_probe(SUSPECT, Some(peer.report_for(NodeId(1), false)), scene.now);
    assert!(scene.links.peer_needs_cpu_on("a") && !scene.links.peer_needs_cpu_on("b"));
    assert!(!scene.excludes_after(3, QUICK, Down));
    assert!(!scene.links.peer_needs_cpu_on("a"));
}

#[test]
fn repeated_short_stalls_add_up() {
    let mut scene = Scene::new();
    assert!(!scene.excludes_after(3, QUICK, Deaf) && !scene.excludes_after(2, QUICK, QUICK));
    assert!(scene.excludes_after(3, QUICK, Deaf));
}

#[test]
fn only_a_quorum_that_agrees_and_is_well_connected_excludes_a_node() {
    assert!(!Scene::new().excludes_after(60, RoundTripMs(1000), RoundTripMs(2000)), "all links are overloaded");
    let mut scene = Scene { witness_agrees: false, ..Scene::new() };
    assert!(!scene.excludes_after(60, QUICK, Deaf), "only this link is broken");
    scene.witness_agrees = true;
    assert!(scene.excludes_after(1, QUICK, Deaf));
    assert_eq!(scene.excluded_among(&[2, 3, 4]), BTreeSet::new());
    assert_eq!(scene.excluded_among(&[1, 3]), BTreeSet::new());
}

#[test]
fn an_exclusion_outlasts_load_on_the_witness_but_ends_when_the_quorum_needs_the_node() {
    let mut scene = Scene::new();
    assert!(scene.excludes_after(4, QUICK, Deaf) && scene.excludes_after(60, RoundTripMs(1000), Deaf));
    assert!(!scene.excludes_after(2, Down, Deaf));
}

#[test]
fn each_relapse_doubles_the_time_to_recover_up_to_a_limit() {
    let mut scene = Scene::new();
    for (healthy_before, recovery) in [(0, 10), (5, 20), (5, 40), (5, 80), (5, 80), (40, 10)] {
        assert!(!scene.excludes_after(healthy_before, QUICK, QUICK) && scene.excludes_after(5, QUICK, Deaf));
        assert!(scene.excludes_after(recovery - 1, QUICK, QUICK), "{recovery}");
        assert!(!scene.excludes_after(2, QUICK, QUICK), "{recovery}");
    }
}

#[test]
fn a_link_that_is_no_longer_watched_is_not_probed_for_ever() {
    let Scene { mut links, mut now, .. } = Scene::new();
    for _ in 0..500 {
        now += SAMPLE_INTERVAL;
        links.sample(now, |_| true);
        links.begin_probes(now).into_iter().for_each(|node| links.finish_probe(node, None, now));
    }
    assert!(links.links.is_empty());
}

#[test]
fn a_slow_round_trip_is_forgotten_gradually() {
    let mut scene = Scene::new();
    let mut delay_ms_after = |seconds, peer| {
        scene.excludes_after(seconds, QUICK, peer);
        scene.links.heartbeat_delay(SUSPECT).round_trip.as_millis()
    };
    assert_eq!(delay_ms_after(3, RoundTripMs(1000)), 1000);
    assert!((400..600).contains(&delay_ms_after(6, QUICK)));
    assert_eq!(delay_ms_after(60, QUICK), 0);
}
