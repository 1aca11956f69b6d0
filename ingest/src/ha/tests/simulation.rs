//! Two servers send through three nodes in format 1, with lag, clock skew, crashes, an unreliable log and outdated caches.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Fate, MemoryLog, OldNode};

const STEP_MS: i64 = 1_000;
const FAULTY_STEPS: i64 = 900;
const STEPS: i64 = FAULTY_STEPS + 180;
const TIMEOUT_MS: i64 = 30_000;

/// A linear congruential generator, so that a seed means the same run for ever.
pub(super) struct Random(pub u64);

impl Random {
    pub(super) fn below(&mut self, end: i64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as i64 % end
    }
}

/// A Prometheus server, which sends its samples in order and retries them.
struct Server {
    name: &'static str,
    skew_ms: i64,
    queue: VecDeque<i64>,
    silent_until: i64,
}

/// Returns the server of each stored timestamp.
fn run(seed: u64, interval_ms: i64) -> BTreeMap<i64, &'static str> {
    let mut random = Random(seed);
    let log = Arc::new(MemoryLog::default());
    let nodes = [(); 3].map(|()| OldNode::new(&log, random.below(10_000)));
    let mut servers = ["a", "b"].map(|name| Server {
        name,
        skew_ms: random.below(20) * STEP_MS,
        queue: VecDeque::new(),
        silent_until: 0,
    });
    let crashing = random.below(2) as usize;
    let mut log_down_until = 0;
    let mut stored = BTreeMap::new();
    for step in 0..STEPS {
        let is_faulty = step < FAULTY_STEPS;
        if is_faulty && random.below(200) == 0 {
            log_down_until = step + random.below(60);
        }
        log.is_down.store(step < log_down_until, Ordering::Relaxed);
        log.loses_responses.store(is_faulty && random.below(10) == 0, Ordering::Relaxed);
        for node in &nodes {
            node.after(STEP_MS);
        }
        for (at, server) in servers.iter_mut().enumerate() {
            // The crashing server ends for good. Both use the same timestamps, so two owners would collide.
            if at == crashing && !is_faulty {
                continue;
            }
            server.queue.extend(Some(step * STEP_MS + server.skew_ms).filter(|ts| ts % interval_ms == 0));
            if is_faulty && random.below(120) == 0 {
                server.silent_until = step + random.below(90);
            }
            while let Some(ts) = server.queue.front().copied().filter(|_| step >= server.silent_until) {
                match nodes[random.below(3) as usize].send("c", server.name, ts) {
                    Fate::Kept => assert_eq!(stored.insert(ts, server.name), None, "seed {seed}: {ts} has two owners"),
                    Fate::Dropped => {}
                    Fate::Retried => break,
                    other => panic!("seed {seed}: {other:?}"),
                }
                server.queue.pop_front();
            }
        }
    }
    stored
}

#[test]
fn each_timestamp_has_one_owner_and_gaps_are_bounded() {
    let mut failovers = 0;
    for seed in 0..60 {
        let interval_ms = [1_000, 5_000, 15_000][seed as usize % 3];
        let stored: Vec<_> = run(seed, interval_ms).into_iter().collect();
        for ((before, old), (after, new)) in stored.iter().zip(&stored[1..]) {
            assert!(after - before <= TIMEOUT_MS + interval_ms, "seed {seed}: a gap from {before} to {after}");
            failovers += usize::from(old != new);
        }
        let newest = stored.last().unwrap().0;
        assert!(newest >= (STEPS - 1) * STEP_MS - interval_ms, "seed {seed}: nothing is stored after {newest}");
    }
    assert!(failovers > 100, "only {failovers} failovers were exercised");
}
