//! Tests of clusters in which every node is slow, as it is when the nodes are short of CPU.

use super::super::slow_link::SharedDirection;
use super::*;
use crate::group::LeaderTransferError;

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

/// Stops all nodes for `stall` after each `pause`, as a CPU quota does.
async fn stall_repeatedly(stall: Duration, pause: Duration, count: u32) {
    for _ in 0..count {
        tokio::time::advance(stall).await;
        sleep(pause).await;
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

#[tokio::test(start_paused = true)]
async fn a_node_that_is_excluded_for_its_link_is_not_asked_to_campaign() {
    let scene = Scene::start(3).await;
    delay_gradually([&scene.link.inbound, &scene.link.outbound].into_iter(), SECOND).await;
    sleep(60 * SECOND).await;

    let sick = scene.node(SICK).node_id();
    let groups = scene.node(1).groups();
    let led = groups.iter().find(|group| group.status().is_leader).unwrap();
    let term = scene.terms(SICK)[&led.id()];
    let transferred = led.transfer(sick).await;
    assert_eq!(scene.terms(SICK)[&led.id()], term);
    assert_eq!(transferred, Err(LeaderTransferError::Excluded { node: sick }));
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_short_of_cpu_do_not_take_over_from_a_slower_one() {
    let scene = Scene::start(3).await;
    let terms = scene.terms(1);
    let slow_down = async {
        sleep(10 * SECOND).await;
        delay_gradually([&scene.link.inbound, &scene.link.outbound].into_iter(), SECOND).await;
    };
    tokio::join!(slow_down, stall_repeatedly(SECOND * 2 / 5, SECOND * 7 / 10, 50));
    assert_eq!(PORTS.map(|port| scene.terms(port)), [terms.clone(), terms.clone(), terms]);

    // Once they have CPU to spare, they do.
    sleep(50 * SECOND).await;
    assert_eq!(scene.leaderships(1) + scene.leaderships(2), usize::from(scene.partitions) + 1);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nodes_that_stall_for_seconds_keep_their_leaders_and_their_quorums() {
    let scene = Scene::start(3).await;
    let terms = scene.terms(1);
    stall_repeatedly(SECOND, SECOND, 6).await;
    let links = [&scene.link.inbound, &scene.link.outbound];
    for _ in 0..5 {
        // The sick node stalls by itself, so nothing arrives from it.
        links.iter().for_each(|direction| direction.lock().limit = Some((BITS_PER_SECOND, 7 * SECOND / 2)));
        let resume = async {
            sleep(SECOND / 2).await;
            links.iter().for_each(|direction| direction.lock().limit = None);
        };
        tokio::join!(resume, async { scene.write_small(SICK).await.unwrap() });
        stall_repeatedly(SECOND, SECOND, 3).await;
    }
    assert_eq!(scene.terms(1), terms);
    scene.cluster.stop().await;
}
