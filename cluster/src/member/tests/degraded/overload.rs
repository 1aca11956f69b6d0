//! Tests of clusters in which every node is slow, as it is when the nodes are short of CPU.

use super::super::slow_link::SharedDirection;
use super::*;

/// A request for a vote then takes longer than the shortest election timeout.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(1200);

impl Scene {
    /// Starts a cluster in which all links have this round trip.
    async fn with_round_trip(round_trip: Duration) -> Self {
        let others = [1, 2].map(|port| SlowLink { address: address(port), ..SlowLink::default() });
        let scene = Self::with_links(3, others.to_vec()).await;
        // Each packet passes the link of its sender and that of its receiver.
        let links = others.iter().chain([&scene.link]);
        delay_gradually(links.map(|link| &link.inbound), round_trip / 2).await;
        scene
    }
}

/// Queues grow gradually. A sudden delay would be a gap in the heartbeats.
async fn delay_gradually(directions: impl Iterator<Item = &SharedDirection> + Clone, delay: Duration) {
    for step in 1..=5 {
        directions.clone().for_each(|direction| direction.lock().limit = Some((BITS_PER_SECOND, delay * step / 5)));
        sleep(2 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_whose_votes_are_slower_than_the_election_timeout_replace_a_dead_leader() {
    let mut scene = Scene::with_round_trip(SLOW_ROUND_TRIP).await;
    assert!(scene.leaderships(SICK) > 0);
    let terms = scene.terms(1);
    scene.cluster.kill(SICK).await;
    scene.write_small(1).await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(scene.leaderships(1) + scene.leaderships(2), usize::from(scene.partitions) + 1);
    for (group, term) in scene.terms(1) {
        assert!(term <= terms[&group] + 2, "{group} went from term {} to {term}", terms[&group]);
    }
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leadership_transfer_between_slow_nodes_takes_one_election() {
    let scene = Scene::with_round_trip(SLOW_ROUND_TRIP).await;
    let groups = scene.node(SICK).groups();
    let led = groups.iter().find(|group| group.status().is_leader).unwrap();
    let term = led.status().term;
    led.transfer(scene.node(1).node_id()).await.unwrap();
    assert_eq!(scene.terms(1)[&led.id()], term + 1);
    scene.cluster.stop().await;
}
