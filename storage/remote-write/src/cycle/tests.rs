use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, respond};
use prometheus::Registry;

use super::*;
use crate::metadata_cache::KnownMetadata;
use crate::metrics::Metrics;
use crate::testing::{Memory, Receiver, destinations};

const START_MS: i64 = 1_700_000_000_000;

struct World {
    source: Arc<Memory>,
    clock: Arc<ManualClock>,
    receiver: Arc<Mutex<Receiver>>,
    server: TestServer,
    /// Status codes to return instead of handling requests, one per request.
    failures: Arc<Mutex<Vec<u16>>>,
}

impl World {
    async fn new(partitions: u16) -> Self {
        let receiver = Arc::<Mutex<Receiver>>::default();
        let failures = Arc::<Mutex<Vec<u16>>>::default();
        let taking = receiver.clone();
        let failing = failures.clone();
        let server = TestServer::start_reading(move |_, body| {
            let failure = failing.lock().pop();
            let status = failure.unwrap_or_else(|| taking.lock().take(body));
            respond(status, "text/plain", if failure.is_none() && status == 400 { "out of order sample" } else { "" })
        })
        .await;
        let source = Memory::new(partitions);
        let clock = Arc::new(ManualClock::at(START_MS));
        Self { source, clock, receiver, server, failures }
    }

    /// Returns a new sending task with no state, as on a node that has just become the leader.
    fn runner(&self, options: &str) -> Runner {
        let queue = "min_backoff: 1ms, max_backoff: 2ms, batch_send_deadline: 1s";
        let entry = format!("{{url: '{}', queue_config: {{{queue}{options}}}}}", self.server.url("/write"));
        let destination = destinations(&entry, &self.clock).remove(0);
        let metrics = Metrics::register(&Registry::new()).unwrap().of("a", "b");
        let sender = Arc::new(Sender::new(destination, metrics, KnownMetadata::new(Vec::new), self.clock.clone()));
        Runner::new(self.source.clone(), sender, self.clock.clone(), TenantId::anonymous())
    }

    fn pass(&self, secs: u64) {
        self.clock.advance(Duration::from_secs(secs));
    }

    fn assert_complete(&self) {
        let expected = self.source.all();
        let got = self.receiver.lock();
        for (labels, samples) in &expected {
            assert_eq!(got.samples.get(labels), Some(samples), "{}", String::from_utf8_lossy(labels));
        }
    }
}

/// Advances the clock and sends until the backlog is empty.
async fn settle(world: &World, runner: &mut Runner) {
    world.pass(120);
    for _ in 0..20 {
        runner.cycle().await;
    }
}

#[tokio::test]
async fn every_sample_arrives_though_leaders_change_and_requests_fail() {
    let world = World::new(3).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    let mut random = 7_u64;
    let mut draw = |below: u64| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (random >> 33) % below
    };
    for step in 0..150 {
        world.pass(1 + draw(9));
        for series in 0..12 {
            // Each series has its own delay. Some always arrive after their time range has been sent.
            let ts = world.clock.now_ms() - series * 700;
            world.source.take((series % 3) as u16, &format!("m{series}"), ts, step as f64);
        }
        if draw(4) == 0 {
            world.failures.lock().extend([500, 503]);
        }
        if draw(3) > 0 {
            runner.cycle().await;
        }
        if draw(10) == 0 {
            runner = world.runner("");
        }
    }
    settle(&world, &mut runner).await;
    world.assert_complete();
}

#[tokio::test]
async fn a_day_without_the_destination_is_caught_up() {
    let world = World::new(1).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    for minute in 0..24 * 60 {
        world.pass(60);
        world.source.take(0, "a", world.clock.now_ms(), f64::from(minute));
    }
    let mut cycles = 0;
    while runner.cycle().await {
        cycles += 1;
        // Simulate an occasional crash of the sending node.
        if cycles % 8 == 0 {
            runner = world.runner("");
        }
    }
    settle(&world, &mut runner).await;
    world.assert_complete();
}

#[tokio::test]
async fn a_round_ends_when_another_node_leads() {
    let world = World::new(2).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    world.pass(10);
    world.source.take(0, "a", world.clock.now_ms() - 5000, 1.0);
    world.failures.lock().extend([500; 100_000]);
    let requests = AtomicUsize::new(0);
    let losing = async {
        while world.server.requests().is_empty() {
            tokio::task::yield_now().await;
        }
        requests.store(world.server.requests().len(), Relaxed);
        world.source.led.lock().clear();
    };
    let (goes_on, ()) = tokio::join!(runner.cycle(), losing);
    assert!(goes_on && requests.load(Relaxed) > 0);
    let position = world.source.position(PartitionId(0), &runner.recipient).await.unwrap().unwrap();
    assert!(!position.is_empty(), "the next leader sends it");
    world.failures.lock().clear();
    world.source.led.lock().insert(PartitionId(0));
    settle(&world, &mut world.runner("")).await;
    world.assert_complete();
}

#[tokio::test]
async fn a_destination_that_rejects_everything_gets_no_request_per_sample() {
    let world = World::new(1).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    for second in 0..3000 {
        world.source.take(0, &format!("m{second}"), world.clock.now_ms() + second, 1.0);
    }
    world.pass(10);
    world.failures.lock().extend(vec![400; 1_000_000]);
    // The time range to send is already committed when another node becomes the leader.
    let recipient = runner.recipient.clone();
    let change = Change::Next { sent_round: 0, watermark_ms: world.clock.now_ms() };
    world.source.write(PartitionId(0), Record { recipient, change }).await.unwrap();
    world.runner(", max_samples_per_send: 50").cycle().await;
    let requests = world.server.requests().len();
    assert!((60..400).contains(&requests), "{requests} requests for 60 batches of 50 samples");
}

#[tokio::test]
async fn a_batch_is_resent_in_parts_after_413_but_not_after_400() {
    for (status, requests, stored) in [(400, 1, 0), (413, 3, 100)] {
        let world = World::new(1).await;
        let mut runner = world.runner(", max_shards: 1");
        runner.cycle().await;
        (0..100).for_each(|series| world.source.take(0, &format!("m{series}"), START_MS + 1000, 1.0));
        world.failures.lock().push(status);
        settle(&world, &mut runner).await;
        assert_eq!(
            (world.server.requests().len(), world.receiver.lock().samples.len()),
            (requests, stored),
            "{status}"
        );
    }
}

#[tokio::test]
async fn version_2_sends_the_metadata_of_a_new_metric_with_its_first_sample() {
    let bodies = Arc::<Mutex<Vec<String>>>::default();
    let noting = bodies.clone();
    let server = TestServer::start_reading(move |_, body| {
        noting.lock().push(String::from_utf8_lossy(&snap::raw::Decoder::new().decompress_vec(body).unwrap()).into());
        let mut response = respond(204, "text/plain", "");
        response.headers_mut().insert("x-prometheus-remote-write-samples-written", 1.into());
        response
    })
    .await;
    let known = Arc::<Mutex<Vec<_>>>::default();
    let listings = Arc::new(AtomicUsize::new(0));
    let listed = known.clone();
    let counted = listings.clone();
    let metadata = KnownMetadata::new(move || {
        counted.fetch_add(1, Relaxed);
        listed.lock().clone()
    });
    let world = World { server, ..World::new(1).await };
    let entry = format!("{{url: '{}', protobuf_message: io.prometheus.write.v2.Request}}", world.server.url("/"));
    let metrics = Metrics::register(&Registry::new()).unwrap().of("a", "b");
    let sender = Sender::new(destinations(&entry, &world.clock).remove(0), metrics, metadata, world.clock.clone());
    let mut runner = Runner::new(world.source.clone(), Arc::new(sender), world.clock.clone(), TenantId::anonymous());
    runner.cycle().await;
    for name in ["recorded", "scraped", "recorded", "scraped"] {
        if name == "scraped" {
            *known.lock() =
                vec![(name.to_owned(), pharos_model::Metadata { help: "Help.".into(), ..Default::default() })];
        }
        world.source.take(0, name, world.clock.now_ms() + 1000, 1.0);
        settle(&world, &mut runner).await;
    }
    let has_help: Vec<_> = bodies.lock().iter().map(|body| body.contains("Help.")).collect();
    assert_eq!((has_help, listings.load(Relaxed)), (vec![false, true, false, true], 2));
}

#[tokio::test]
async fn new_samples_of_a_repeated_round_arrive_despite_earlier_rejections() {
    let world = World::new(1).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    for ms in 0..200 {
        world.source.take(0, "a", START_MS + ms, 1.0);
    }
    world.pass(10);
    let change = Change::Next { sent_round: 0, watermark_ms: world.clock.now_ms() };
    world.source.write(PartitionId(0), Record { recipient: runner.recipient.clone(), change }).await.unwrap();
    // The previous leader has already sent as much as three and a half of this leader's batches.
    for (labels, mut samples) in world.source.all() {
        samples.retain(|ts, _| *ts < START_MS + 175);
        world.receiver.lock().samples.insert(labels, samples);
    }
    settle(&world, &mut world.runner(", max_samples_per_send: 50")).await;
    world.assert_complete();
}

#[tokio::test]
async fn the_position_is_committed_at_shutdown() {
    let world = World::new(1).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    world.source.take(0, "a", world.clock.now_ms(), 1.0);
    world.pass(10);
    runner.cycle().await;
    let recipient = runner.recipient.clone();
    let position = async || world.source.position(PartitionId(0), &recipient).await.unwrap().unwrap();
    assert!(!position().await.is_empty());
    let stop = CancellationToken::new();
    stop.cancel();
    runner.run(stop).await;
    assert!(position().await.is_empty(), "the next leader has nothing to repeat");
}

#[tokio::test]
async fn a_store_at_aws_gets_signed_requests() {
    let seen = Arc::<Mutex<Vec<String>>>::default();
    let noting = seen.clone();
    let server = TestServer::start_reading(move |request, _| {
        let text = |name: &str| request.headers[name].to_str().unwrap().to_owned();
        noting.lock().push(format!("{} {}", text("x-amz-date"), text("authorization")));
        respond(200, "text/plain", "")
    })
    .await;
    let source = Memory::new(1);
    let clock = Arc::new(ManualClock::at(START_MS));
    let sigv4 = "{region: eu-central-1, access_key: AKIDEXAMPLE, secret_key: s}";
    let destination = destinations(&format!("{{url: '{}', sigv4: {sigv4}}}", server.url("/write")), &clock).remove(0);
    let metrics = Metrics::register(&Registry::new()).unwrap().of("a", "b");
    let sender = Arc::new(Sender::new(destination, metrics, KnownMetadata::new(Vec::new), clock.clone()));
    let mut runner = Runner::new(source.clone(), sender, clock.clone(), TenantId::anonymous());
    runner.cycle().await;
    source.take(0, "up", START_MS + 1000, 1.0);
    clock.advance(Duration::from_secs(120));
    for _ in 0..20 {
        runner.cycle().await;
    }
    let signed = "20231114T221520Z AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20231114/eu-central-1/aps/aws4_request, \
                  SignedHeaders=content-type;host;x-amz-date, Signature=";
    let seen = seen.lock();
    assert!(!seen.is_empty() && seen.iter().all(|request| request.starts_with(signed)), "{seen:?}");
}

#[tokio::test]
async fn a_series_that_moves_to_another_partition_arrives_in_order() {
    let world = World::new(2).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    let moved_ms = START_MS + 3_600_000;
    world.source.era_starts.lock().push(moved_ms);
    for minute in 1..=90 {
        world.pass(60);
        let ts = world.clock.now_ms();
        world.source.take(u16::from(ts >= moved_ms), "moved", ts, f64::from(minute));
    }
    // The leader of the old partition is away, and the new partition must wait for it.
    world.source.led.lock().remove(&PartitionId(0));
    settle(&world, &mut runner).await;
    assert!(world.receiver.lock().samples.is_empty());
    world.source.led.lock().insert(PartitionId(0));
    for _ in 0..5 {
        settle(&world, &mut runner).await;
    }
    assert_eq!(world.receiver.lock().samples.values().map(|samples| samples.len()).collect::<Vec<_>>(), [90]);
}

#[tokio::test]
async fn a_stream_of_old_samples_does_not_hold_back_a_new_era() {
    let world = World::new(2).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    world.source.era_starts.lock().push(START_MS + 60_000);
    world.source.take(1, "current", START_MS + 61_000, 1.0);
    for step in 0..10 {
        world.pass(60);
        world.source.take(0, "backfilled", START_MS - 3_600_000 + step, 1.0);
        runner.cycle().await;
    }
    assert!(world.receiver.lock().samples.keys().any(|labels| labels.ends_with(b"current")));
}

#[tokio::test]
async fn series_of_lagging_senders_arrive_in_order_when_they_move() {
    const PARTITIONS: u64 = 3;
    for seed in 0..6_u64 {
        let world = World::new(PARTITIONS as u16).await;
        let mut runners = [(); PARTITIONS as usize].map(|()| world.runner(""));
        runners[0].cycle().await;
        let starts = [100_000, 130_000, 400_000].map(|after_ms| START_MS + after_ms);
        world.source.era_starts.lock().extend(starts);
        let mut random = seed;
        let mut draw = |below: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % below
        };
        let mut newest_ms = [START_MS; 6];
        for step in 0..160 {
            world.pass(5);
            // Each sender is rarely heard from, and then catches up at once. Its series moves in every era.
            for (series, ts) in newest_ms.iter_mut().enumerate().filter(|_| step < 110) {
                let until_ms = if draw(1 + 4 * series as u64) == 0 { world.clock.now_ms() } else { 0 };
                while *ts + 5_000 <= until_ms {
                    *ts += 5_000;
                    let era = starts.partition_point(|start_ms| start_ms <= ts) as u64;
                    let partition = (series as u64 + era * (series as u64 % 3)) % PARTITIONS;
                    world.source.take(partition as u16, &format!("m{series}"), *ts, f64::from(step));
                }
            }
            // Each partition has its own leader, and they run in any order.
            for _ in 0..PARTITIONS {
                let partition = draw(PARTITIONS);
                *world.source.led.lock() = [PartitionId(partition as u16)].into();
                runners[partition as usize].cycle().await;
            }
        }
        world.assert_complete();
        assert_eq!(world.receiver.lock().refused, 0, "seed {seed}");
    }
}

#[tokio::test]
async fn a_backfill_does_not_hold_back_the_late_samples_of_its_series() {
    let world = World::new(1).await;
    let mut runner = world.runner("");
    runner.cycle().await;
    world.source.era_starts.lock().push(START_MS + 60_000);
    world.source.take(0, "current", START_MS + 90_000, 1.0);
    settle(&world, &mut runner).await;
    world.source.take(0, "backfilled", START_MS + 61_000, 1.0);
    for step in 0..10 {
        world.source.take(0, "backfilled", START_MS - 3_000_000 + step, 1.0);
        runner.cycle().await;
    }
    assert!(world.receiver.lock().samples.values().any(|samples| samples.contains_key(&(START_MS + 61_000))));
}
