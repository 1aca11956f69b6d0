//! Tests of format 2, with the default failover timeout of 30 s.

use std::collections::VecDeque;

use super::simulation::Random;
use super::*;

const SECOND: i64 = 1_000;
const START: i64 = 3_600 * SECOND;
const SERVERS: [&str; 2] = ["a", "b"];

#[derive(Debug)]
struct Scenario {
    interval_s: i64,
    /// How far the timestamps of each target are ahead.
    skews_s: Vec<i64>,
    /// Whether each target gets requests of its own.
    is_sharded: bool,
    /// By how much the second server sends late.
    lag_s: i64,
    /// When the first server sends nothing.
    outage_s: std::ops::Range<i64>,
}

#[derive(Debug, Default)]
struct Outcome {
    /// The timestamps of each target in the order of their arrival, with their servers.
    stored: Vec<Vec<(i64, usize)>>,
    retries: usize,
}

fn run(scenario: &Scenario, random: &mut Random) -> Outcome {
    let Scenario { interval_s, skews_s, is_sharded, lag_s, outage_s } = scenario;
    let log = Arc::new(MemoryLog::default());
    let nodes = [(); 3].map(|()| Node::new(&log, START));
    let phases = SERVERS.map(|_| skews_s.iter().map(|_| random.below(*interval_s)).collect::<Vec<_>>());
    let mut queues = SERVERS.map(|_| vec![VecDeque::new(); skews_s.len()]);
    let mut outcome = Outcome { stored: vec![Vec::new(); skews_s.len()], retries: 0 };
    for second in 0..1_500 {
        for (server, queues) in queues.iter_mut().enumerate() {
            // The second server starts later, so that the first is elected.
            let scraped = second - server as i64 * lag_s;
            for (target, skew_s) in skews_s.iter().enumerate() {
                if scraped >= server as i64 * interval_s && scraped % interval_s == phases[server][target] {
                    let ts = START + (scraped + skew_s) * SECOND - server as i64;
                    queues[if *is_sharded { target } else { 0 }].push_back((target as u64, ts));
                }
            }
            for queue in queues.iter_mut().filter(|_| server == 1 || !outage_s.contains(&second)) {
                while !queue.is_empty() {
                    let request: Vec<_> = queue.iter().copied().take(4).collect();
                    let fates = nodes[random.below(3) as usize].send_all("c", SERVERS[server], &request);
                    if fates[0] == Retried {
                        outcome.retries += 1;
                        break;
                    }
                    for ((target, ts), fate) in queue.drain(..fates.len()).zip(fates) {
                        let stored = &mut outcome.stored[target as usize];
                        if fate == Kept || fate == KeptIfNewest && stored.iter().all(|(other, _)| *other < ts) {
                            stored.push((ts, server));
                        }
                    }
                }
            }
        }
        for node in &nodes {
            node.after(SECOND);
        }
    }
    outcome
}

#[test]
fn a_failover_costs_each_series_at_most_the_documented_gap_whatever_the_other_timestamps() {
    for seed in 0..200 {
        let mut random = Random(seed);
        let mut pick = |choices: &[i64]| choices[random.below(choices.len() as i64) as usize];
        let interval_s = pick(&[1, 5, 15, 120]);
        let fails_s = pick(&[130, 400, 707]);
        let skews_s = vec![0, pick(&[0, 3, 25, 250, 590]), pick(&[0, -3, -25, -250, -1_800])];
        let is_sharded = pick(&[0, 1]) == 1;
        let lag_s = pick(&[0, 0, 2, 40]).min(if interval_s > 15 { 2 } else { 40 });
        let scenario =
            Scenario { interval_s, skews_s, is_sharded, lag_s, outage_s: fails_s..fails_s + pick(&[400, 9_000]) };
        // In its first intervals, a pair has not yet shown that it is quiet.
        let gap_max_ms = (if fails_s < 3 * interval_s { interval_s } else { 15 } + 2 * interval_s) * SECOND;
        for stored in run(&scenario, &mut random).stored {
            let mut changes = 0;
            for ((before, old), (after, new)) in stored.iter().zip(&stored[1..]) {
                assert!((1..=gap_max_ms).contains(&(after - before)), "seed {seed}: {before} to {after}: {scenario:?}");
                changes += usize::from(old != new);
            }
            // A server that returns with several scrapes from the future looks ahead of a quiet one, and may be elected again.
            let may_fail_back = interval_s > 15 && scenario.skews_s[1] > interval_s && scenario.outage_s.end < 1_500;
            assert!(changes == 1 || changes == 2 && may_fail_back, "seed {seed}: {scenario:?}");
        }
    }
}

#[test]
fn a_quiet_pair_does_not_fail_over_and_never_has_to_retry() {
    for seed in 0..60 {
        let interval_s = [60, 120, 300][seed as usize % 3];
        let skews_s = vec![0; 1 + seed as usize % 2];
        let scenario = Scenario { interval_s, skews_s, is_sharded: false, lag_s: 0, outage_s: 0..0 };
        let outcome = run(&scenario, &mut Random(seed));
        assert_eq!(outcome.retries, 0, "seed {seed}");
        for stored in outcome.stored {
            assert!(stored.len() as i64 >= 1_500 / interval_s && stored.iter().all(|(_, server)| *server == 0));
        }
    }
}

#[test]
fn a_target_that_only_the_standby_still_scrapes_causes_no_failover() {
    let node = Node::new(&Arc::new(MemoryLog::default()), START);
    let send = |after_s: i64, replica: &str, target: u64| {
        let now_ms = node.after(after_s * SECOND).clock.now_ms();
        node.send_all("c", replica, &[(target, now_ms)])[0]
    };
    assert_eq!([send(0, "a", 1), send(20, "b", 1), send(20, "a", 2)], [Kept, Dropped, Kept]);
    assert_eq!(
        [send(100, "b", 1), node.after(19 * SECOND).send_all("c", "b", &[(1, START + 140 * SECOND)])[0]],
        [Retried; 2]
    );
    assert_eq!(send(1, "a", 2), Kept);
    assert_eq!([send(100, "b", 1), send(20, "a", 2), send(100, "b", 1)], [Dropped, Kept, Dropped]);
}

#[test]
fn only_series_that_are_ahead_continue_in_order_beyond_the_gap() {
    let node = Node::new(&Arc::new(MemoryLog::default()), START);
    assert_eq!(node.send_all("c", "a", &[(1, START), (2, START + 500 * SECOND)]), [Kept, Kept]);
    let backlog = [(1, START + 15 * SECOND), (1, START + 16 * SECOND), (2, START + 17 * SECOND)];
    assert_eq!(node.after(20 * SECOND).send_all("c", "b", &backlog), [Retried; 3]);
    assert_eq!(node.after(15 * SECOND).send_all("c", "b", &backlog), [KeptIfNewest, Kept, KeptIfNewest]);
}

#[test]
fn a_busy_pair_needs_few_records_and_outlasts_an_outage_of_the_log() {
    let log = Arc::new(MemoryLog::default());
    let node = Node::new(&log, 0);
    for ts in (100..=120_000).step_by(100) {
        assert_eq!([node.after(100).send("c", "a", ts), node.send("c", "b", ts)], [Kept, Dropped]);
        if ts == 60_000 {
            log.records.store(0, Ordering::Relaxed);
        }
    }
    assert_eq!(log.records.load(Ordering::Relaxed), 12);
    log.is_down.store(true, Ordering::Relaxed);
    assert_eq!([node.after(6_000).send("c", "a", 126_000), node.after(6_000).send("c", "a", 132_000)], [Kept, Retried]);
    log.is_down.store(false, Ordering::Relaxed);
    assert_eq!(node.after(600_000).send("c", "b", 120_100), Retried, "the standby happens to return first");
    assert_eq!([node.after(4_000).send("c", "a", 132_000), node.send("c", "b", 120_100)], [Kept, Dropped]);
}

#[test]
fn a_pair_of_protocol_7_keeps_its_server_and_fails_over_in_format_2() {
    let old = Arc::new(MemoryLog::default());
    assert_eq!(OldNode::new(&old, START).send("c", "a", START + 300 * SECOND), Kept);
    let elections = Elections::decode(&old.elections.encode()).unwrap();
    let node = Node::new(&Arc::new(MemoryLog { elections, ..MemoryLog::default() }), START);
    assert_eq!(node.after(10 * SECOND).send("c", "b", START + 10 * SECOND), Dropped);
    assert_eq!(node.after(10 * SECOND).send("c", "b", START + 20 * SECOND), Retried);
    assert_eq!(node.after(15 * SECOND).send("c", "b", START + 20 * SECOND), KeptIfNewest);
    assert_eq!(node.send("c", "a", START + SECOND), Dropped);
}

#[test]
fn the_record_and_the_state_of_protocol_8_are_read() {
    // The standby has sent a series at 60 s, and the record has its next scrape at 180 s.
    let elections = Elections::decode(include_bytes!("state-8.bin")).unwrap();
    elections.apply(include_bytes!("record-8.bin"));
    let node = Node::new(&Arc::new(MemoryLog { elections, ..MemoryLog::default() }), 194_999);
    assert_eq!([node.send("c", "b", 180_000), node.after(1).send("c", "b", 180_000)], [Retried, Kept]);
}
