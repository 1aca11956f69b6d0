use std::collections::BTreeMap;

use pharos_model::SpreadTarget;

use super::*;
use crate::meta::command::Command;
use crate::meta::recovery_test_topology as topology;
use crate::meta::state::State;

fn era(from_ms: TimestampMs, partitions: u16) -> Era {
    Era { from_ms, partitions, spread: BTreeMap::new() }
}

fn plan(number: usize, era: Era) -> EraChange {
    EraChange::Plan { number, era, is_exact: false, founders: vec![NodeId(1), NodeId(4)] }
}

/// Returns a cluster of two partitions that is growing to five from time 100 on.
fn growing() -> Topology {
    let mut topology = topology(&[&[1, 2, 3], &[1, 2, 3]], &[]);
    topology.change_eras(plan(1, era(100, 5))).unwrap();
    topology
}

fn fence(topology: &mut Topology, from_ms: TimestampMs) -> Result<(), String> {
    topology.change_eras(EraChange::Fence { number: 1, from_ms, restarts: topology.restarts() })
}

fn activate(topology: &mut Topology, from_ms: TimestampMs) -> Result<(), String> {
    topology.change_eras(EraChange::Activate { number: 1, from_ms })
}

#[test]
fn new_partitions_are_placed_at_once_and_used_only_after_the_fences() {
    let mut topology = growing();
    let founders: Vec<u64> = topology.placement[2..].iter().map(|placed| placed.replicas[0].0).collect();
    assert_eq!((founders, topology.partitions_in_use(), topology.check()), (vec![1, 4, 1], 2, None));
    assert!(activate(&mut topology, 100).is_err());
    fence(&mut topology, 100).unwrap();
    for _ in 0..2 {
        assert_eq!((activate(&mut topology, 100), topology.change_eras(plan(1, era(100, 5)))), (Ok(()), Ok(())));
        assert_eq!((topology.partitions_in_use(), &topology.next_era, topology.check()), (5, &None, None));
    }
    assert!(topology.change_eras(EraChange::Postpone { number: 1, from_ms: 200 }).is_err());
}

#[test]
fn a_deposed_leader_cannot_activate_an_era_that_was_postponed() {
    let mut topology = growing();
    fence(&mut topology, 100).unwrap();
    topology.change_eras(EraChange::Postpone { number: 1, from_ms: 200 }).unwrap();
    topology.change_eras(EraChange::Postpone { number: 1, from_ms: 100 }).unwrap();
    assert!(fence(&mut topology, 100).is_err() && activate(&mut topology, 100).is_err());
    assert!(activate(&mut topology, 200).is_err());
    assert_eq!((fence(&mut topology, 200), activate(&mut topology, 200)), (Ok(()), Ok(())));
}

#[test]
fn the_restart_of_a_partition_voids_the_fences() {
    let mut topology = growing();
    let restarts = topology.restarts();
    fence(&mut topology, 100).unwrap();
    [2, 3].into_iter().for_each(|node| topology.remove(NodeId(node), true, 0).unwrap());
    topology.restart_partition(0, 4, NodeId(1)).unwrap();
    assert!(activate(&mut topology, 100).is_err());
    assert!(topology.change_eras(EraChange::Fence { number: 1, from_ms: 100, restarts }).is_err());
}

#[test]
fn invalid_eras_are_rejected_and_change_nothing() {
    let spread = |job: String, count| {
        let targets = vec![SpreadTarget { job, instance: None }; count];
        Era { spread: BTreeMap::from([("a".to_owned(), targets.into())]), ..era(200, 5) }
    };
    let mut topology = growing();
    assert!(topology.change_eras(plan(1, era(100, 6))).unwrap_err().contains("in progress"));
    fence(&mut topology, 100).and_then(|()| activate(&mut topology, 100)).unwrap();
    let before = topology.clone();
    for (change, reason) in [
        (plan(2, era(200, 4)), "between 5 and 1024"),
        (plan(2, era(200, 1025)), "between 5 and 1024"),
        (plan(2, era(100, 6)), "after the previous"),
        (plan(3, era(200, 6)), "in progress"),
        (plan(2, spread("j".into(), 65)), "at most 64"),
        (plan(2, spread("j".repeat(512), 1)), "512 bytes"),
        (EraChange::Plan { number: 2, era: era(200, 6), is_exact: false, founders: vec![NodeId(7)] }, "hold replicas"),
        (EraChange::Restore { eras: [era(50, 5), era(200, 6)].into(), founder: NodeId(1) }, "other eras"),
    ] {
        assert!(topology.change_eras(change).unwrap_err().contains(reason), "{reason}");
        assert_eq!(topology, before);
    }
}

#[test]
fn the_commands_of_protocol_7_apply_and_survive_a_checkpoint() {
    let mut state = State {
        topology: Arc::new(Topology { raised_to: Some(7), ..topology(&[&[1], &[1]], &[]) }),
        ..State::default()
    };
    for line in include_str!("protocol-7.jsonl").lines() {
        let command: Command = serde_json::from_str(line).unwrap();
        assert_eq!(serde_json::to_string(&command).unwrap(), line);
        assert!(!state.apply_command(command).is_rejection(), "{line}");
        assert_eq!(State::from_json(&state.to_json()).unwrap(), state);
    }
    assert_eq!((state.topology.partitions_in_use(), state.topology.placement.len()), (5, 6));
}

#[test]
fn an_era_that_is_cancelled_during_its_preparation_changes_nothing() {
    let mut topology = growing();
    fence(&mut topology, 100).unwrap();
    for _ in 0..2 {
        topology.change_eras(EraChange::Cancel { number: 1 }).unwrap();
    }
    assert!(fence(&mut topology, 100).is_err() && activate(&mut topology, 100).is_err(), "these steps are outdated");
    fence(&mut topology, 101).and_then(|()| activate(&mut topology, 101)).unwrap();
    assert_eq!((topology.partitions_in_use(), topology.schedule().newest_change(), topology.check()), (2, 0, None));
    assert_eq!((topology.change_eras(plan(2, era(50, 3))), topology.check()), (Ok(()), None));
}

#[test]
fn an_active_era_is_cancelled_from_its_start_or_not_at_all() {
    let mut topology = growing();
    fence(&mut topology, 100).and_then(|()| activate(&mut topology, 100)).unwrap();
    for _ in 0..2 {
        topology.change_eras(serde_json::from_str(r#"{"cancel":{"number":1}}"#).unwrap()).unwrap();
    }
    let next = |topology: &Topology| topology.next_era.clone().unwrap().era;
    assert_eq!((next(&topology), topology.is_voiding(), topology.check()), (era(100, 2), true, None));
    topology.change_eras(EraChange::Postpone { number: 2, from_ms: 200 }).unwrap();
    assert_eq!((next(&topology), topology.has_placeholder(), topology.check()), (era(200, 5), true, None));
}
