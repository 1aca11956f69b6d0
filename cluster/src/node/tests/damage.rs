//! Tests of a standalone node whose disk has lost data. It restarts with everything that is left.

use super::*;

const META: &str = "/node/meta/checkpoint";

/// Builds a node with one checkpoint after 10 commands, another after 20, and 10 more commands. Returns its disk and
/// the first checkpoint of partition 0.
async fn checkpointed_twice() -> (Sim, Vec<u8>) {
    let sim = Sim::new();
    let running = start(&sim).await;
    let mut first = None;
    for round in numbered(30).chunks(10) {
        for command in round {
            running.propose(0, command.clone()).await.unwrap();
        }
        if round[0] != numbered(30)[20] {
            running.node.partition(PartitionId(0)).checkpoint().await.unwrap();
            running.node.meta_group().checkpoint().await.unwrap();
            // Give the next metadata checkpoint something new to save.
            running.node.meta().mark_store("mark".to_owned()).await.unwrap();
            first = first.or_else(|| sim.content(&Journal::path(PartitionId(0))));
        }
    }
    let left = sim.kill();
    stop(running).await;
    (left, first.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_checkpoint_before_a_damaged_one_and_the_log_have_everything() {
    let (sim, before) = checkpointed_twice().await;
    // Simulate a store that skips the damaged checkpoint.
    sim.put(&Journal::path(PartitionId(0)), before);
    let again = start(&sim).await;
    assert_eq!(again.commands(0), numbered(30));
    again.propose(0, "after").await.unwrap();
    stop(again).await;
    assert_eq!(start(&sim.kill()).await.commands(0).len(), 31);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_lost_the_votes_of_its_last_starts_leads_in_a_later_term_than_its_data() {
    for restarts in [1, 2] {
        let sim = Sim::new();
        for _ in 0..restarts {
            stop(start(&sim).await).await;
        }
        let running = start(&sim).await;
        running.propose(0, "before").await.unwrap();
        running.node.partition(PartitionId(0)).checkpoint().await.unwrap();
        let term = running.node.partition(PartitionId(0)).term();
        stop(running).await;

        // Each election writes two votes.
        let path = segment::path(Path::new("/node/log"), 1);
        let mut bytes = sim.content(&path).unwrap();
        let records = segment::scan(&bytes, 1, segment::SegmentPosition::Last).records;
        let votes = records.iter().filter(|(_, record)| record.group == GroupId(1) && record.kind == Kind::Vote);
        let lost: Vec<usize> = votes.map(|(at, _)| *at as usize).rev().take(2 * restarts).collect();
        lost.into_iter().for_each(|at| bytes[at + 30] ^= 1);
        sim.put(&path, bytes);

        let again = start(&sim).await;
        assert!(again.node.partition(PartitionId(0)).term() > term);
        again.propose(0, "after").await.unwrap();
        stop(again).await;
        assert_eq!(start(&sim.kill()).await.commands(0), ["before", "after"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metadata_whose_newest_checkpoint_is_damaged_or_unreadable_is_whole() {
    let (sim, _) = checkpointed_twice().await;
    let damages: [fn(&Sim); 3] = [
        |sim| {
            let mut bytes = sim.content(Path::new(META)).unwrap();
            bytes[30] ^= 1;
            sim.put(Path::new(META), bytes);
        },
        |sim| sim.lose_sector(Path::new(META), 0),
        // Simulate a power loss between the two renames that replace a checkpoint.
        |sim| sim.delete(Path::new(META)),
    ];
    for damage in damages {
        let sim = sim.kill();
        damage(&sim);
        let again = start(&sim).await;
        assert_eq!(again.node.meta().store().as_deref(), Some("mark"));
        assert_eq!((again.node.node_id(), again.commands(0)), (NodeId(42), numbered(30)));
        stop(again).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_to_log_that_checkpoints_cover_costs_nothing() {
    let (sim, _) = checkpointed_twice().await;
    let path = segment::path(Path::new("/node/log"), 1);
    let mut bytes = sim.content(&path).unwrap();
    let covered = {
        let scan = segment::scan(&bytes, 1, segment::SegmentPosition::Last);
        let mut entries = scan.records.iter().filter(|(_, record)| record.kind == Kind::Entry && record.group.0 == 1);
        entries.nth(12).unwrap().0 as usize
    };
    bytes[covered + 40] ^= 1;
    sim.put(&path, bytes);
    let again = start(&sim).await;
    assert_eq!(again.commands(0), numbered(30));
    stop(again).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_name_when_the_file_with_it_is_damaged() {
    let name = Path::new("/node/node.json");
    let sim = Sim::new();
    let running = start(&sim).await;
    running.propose(0, "x").await.unwrap();
    stop(running).await;
    // Simulate a stale backup, as left by a binary that does not write one.
    let copy = Path::new("/node/node.copy.json");
    sim.put(copy, String::from_utf8(sim.content(name).unwrap()).unwrap().replace("42", "41").into_bytes());
    stop(start(&sim).await).await;
    assert_eq!(sim.content(copy), sim.content(name));
    let damages: [fn(&Sim, &Path); 3] = [
        |sim, name| sim.put(name, b"{\"version\":1,\"no".to_vec()),
        |sim, name| sim.lose_sector(name, 0),
        |sim, name| sim.delete(name),
    ];
    for damage in damages {
        let sim = sim.kill();
        let before = sim.content(name);
        damage(&sim, name);
        let again = start(&sim).await;
        assert_eq!((again.node.node_id(), again.commands(0)), (NodeId(42), vec![Bytes::from("x")]));
        stop(again).await;
        assert_eq!(sim.content(name), before);
    }
}
