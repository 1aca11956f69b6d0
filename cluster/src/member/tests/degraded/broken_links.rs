//! Tests of links that are half-broken, and of links that are only slow or overloaded.

use super::super::slow_link::{Impairment, SharedDirection};
use super::*;

const STARVED: Impairment = Impairment::Starved { bytes_per_second: 4 << 10 };

impl Scene {
    /// Writes `bytes` to each partition through `port`, four times per second at most, until `end`.
    async fn write_until(&self, port: u16, bytes: usize, end: Instant) {
        while Instant::now() < end {
            self.write(port, Bytes::from(vec![7; bytes])).await.unwrap();
            sleep(SECOND / 4).await;
        }
    }

    /// Impairs `directions` of the sick node's link under load, and then repairs them.
    async fn check_exclusion(&self, directions: &[&SharedDirection], impairment: Impairment) {
        assert!(self.leaderships(SICK) > 0);
        directions.iter().for_each(|direction| direction.lock().impairment = Some(impairment));
        let began = Instant::now();
        let end = began + 9 * SECOND;
        tokio::join!(self.write_until(1, 16 << 10, end), self.write_until(2, 16 << 10, end));
        assert!(began.elapsed() < 10 * SECOND, "writes were blocked for {:?}", began.elapsed());
        // Without load, the link carries little more than heartbeats. That must not pass for a recovery.
        let terms = self.terms(1);
        while began.elapsed() < 35 * SECOND {
            assert_eq!(self.leaderships(1) + self.leaderships(2), usize::from(self.partitions) + 1);
            for port in [1, 2] {
                assert!(self.write_small(port).await.unwrap() < SECOND / 2);
                let reads = self.node(port).read_indexes((0..self.partitions).map(PartitionId), SECOND / 2).await;
                assert!(reads.values().all(Result::is_ok), "{reads:?}");
            }
            let problems = self.problems(1).await;
            assert!(problems.contains("has a slow or lossy network") || problems.contains("unreachable"), "{problems}");
            sleep(2 * SECOND).await;
        }
        assert_eq!(self.terms(1), terms);
        directions.iter().for_each(|direction| direction.lock().impairment = None);
        self.wait_until_well().await;
        assert!(self.leaderships(SICK) > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_receives_almost_nothing_leads_nothing_until_it_has_recovered() {
    let scene = Scene::start(3).await;
    scene.check_exclusion(&[&scene.link.inbound], STARVED).await;
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_sends_almost_nothing_leads_nothing_until_it_has_recovered() {
    let scene = Scene::start(3).await;
    scene.check_exclusion(&[&scene.link.outbound], STARVED).await;
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_very_lossy_link_leads_nothing_until_it_has_recovered() {
    let scene = Scene::start(3).await;
    scene.check_exclusion(&[&scene.link.inbound, &scene.link.outbound], Impairment::Lossy { percent: 30 }).await;
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_excluded_node_counts_again_when_the_quorum_needs_it() {
    let mut scene = Scene::start(3).await;
    scene.link.inbound.lock().impairment = Some(STARVED);
    scene.write_until(1, 16 << 10, Instant::now() + 9 * SECOND).await;
    scene.link.inbound.lock().impairment = None;
    scene.cluster.kill(2).await;
    let took = scene.write_small(1).await.unwrap();
    assert!(took < 8 * SECOND, "{took:?}");
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_leader_behind_a_slow_link_keeps_its_leaderships() {
    let scene = Scene::start(6).await;
    let terms = scene.terms(1);
    for direction in [&scene.link.inbound, &scene.link.outbound] {
        direction.lock().limit = Some((BITS_PER_SECOND, ROUND_TRIP / 2));
    }
    let end = Instant::now() + 10 * SECOND;
    tokio::join!(scene.write_until(1, 128 << 10, end), scene.write_until(2, 128 << 10, end));
    assert_eq!(PORTS.map(|port| scene.terms(port)), [terms.clone(), terms.clone(), terms]);
    assert_eq!(scene.node(1).links().lock().degraded().count(), 0);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_heartbeats_queue_for_an_election_timeout_keeps_its_leaderships() {
    let scene = Scene::start(6).await;
    let terms = scene.terms(1);
    scene.link.outbound.lock().impairment = Some(STARVED);
    let recover = async {
        sleep(3 * SECOND).await;
        scene.link.outbound.lock().impairment = None;
    };
    tokio::join!(recover, scene.write_until(SICK, 16 << 10, Instant::now() + 8 * SECOND));
    assert_eq!(scene.terms(1), terms);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_link_does_not_keep_a_leader_whose_disk_hangs() {
    let scene = Scene::start(6).await;
    // The last round trip is just too short for the node to be excluded.
    for delay_ms in [200, 400, 650, 650] {
        for direction in [&scene.link.inbound, &scene.link.outbound] {
            direction.lock().limit = Some((BITS_PER_SECOND, Duration::from_millis(delay_ms)));
        }
        sleep(2 * SECOND).await;
    }
    assert!(scene.leaderships(SICK) > 0);
    scene.set_disk_latency(SICK, 30 * SECOND);
    let blocked = scene.write_small(1).await.unwrap();
    assert!(blocked < 10 * SECOND, "writes were blocked for {blocked:?}");
    scene.set_disk_latency(SICK, Duration::ZERO);
    scene.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_links_are_all_overloaded_keeps_its_leaders() {
    let others = [1, 2].map(|port| SlowLink { address: address(port), ..SlowLink::default() });
    let scene = Scene::with_links(3, others.to_vec()).await;
    let terms = scene.terms(1);
    let set_limits = |limit| others.iter().chain([&scene.link]).for_each(|link| link.inbound.lock().limit = limit);
    // Queues grow gradually. A sudden delay would be a gap in the heartbeats, which starts elections in any case.
    for delay_ms in [200, 400, 600, 800, 1000, 1000, 1000, 1000] {
        set_limits(Some((BITS_PER_SECOND, Duration::from_millis(delay_ms))));
        sleep(2 * SECOND).await;
    }
    for port in PORTS {
        let links = scene.node(port).links().lock();
        assert_eq!((links.degraded().count(), links.has_suspects()), (2, false));
    }
    set_limits(None);
    scene.write_until(1, 1, Instant::now() + 15 * SECOND).await;
    assert_eq!(PORTS.map(|port| scene.terms(port)), [terms.clone(), terms.clone(), terms]);
    scene.cluster.stop().await;
}
