//! Tests of the state machine's rules for members, placement and documents, and of reading it back from disk.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pharos_fs::FileSystem;
use pharos_fs::sim::Sim;
use pharos_model::{NodeId, PartitionId};
use pharos_watch::{Latest, TakeLatest};
use prometheus::Registry;
use proptest::prelude::*;

use super::command::{Bootstrap, Command, CommandResult, PartitionMove};
use super::state::State;
use super::state_machine::MetaStateMachine;
use super::*;
use crate::metrics::Metrics;
use crate::state_machine::StateMachine;

fn open(fs: &Arc<Sim>) -> (MetaStateMachine, Option<Bytes>) {
    let metrics = Metrics::register(&Registry::new()).unwrap().meta;
    MetaStateMachine::open(fs.clone(), Path::new("/meta"), metrics).unwrap()
}

fn spec(id: NodeId) -> NodeSpec {
    let name = format!("node-{}", id.0);
    NodeSpec { id, peer: format!("{name}:9095"), http: format!("{name}:9090"), zone: String::new() }
}

fn cluster(partitions: u16) -> Cluster {
    Cluster { id: "ab".repeat(16), name: "one".to_owned(), partitions }
}

fn bootstrap(partitions: u16, first_member: Option<NodeId>) -> Command {
    let first_member = first_member.map(|id| FirstMember { node: spec(id), at_ms: 1 });
    Command::Bootstrap(Bootstrap { cluster: cluster(partitions), first_member })
}

fn put(id: NodeId) -> Command {
    Command::PutNode { node: spec(id), replaces: None, force: false, at_ms: 2 }
}

fn replace(id: NodeId, old: NodeId, force: bool) -> Command {
    let node = NodeSpec { peer: spec(old).peer, http: spec(old).http, ..spec(id) };
    Command::PutNode { node, replaces: Some(old), force, at_ms: 3 }
}

fn remove(node: NodeId, force: bool) -> Command {
    Command::RemoveNode { node, force, at_ms: 4 }
}

fn placing(epoch: u64, add: impl Into<Option<NodeId>>, remove: impl Into<Option<NodeId>>) -> PartitionMove {
    PartitionMove { partition: 0, epoch, moving: ReplicaMove { add: add.into(), remove: remove.into() } }
}

/// Returns a cluster with one partition on `replicas`, and `others` as further members.
fn state(replicas: &[NodeId], others: &[NodeId]) -> State {
    let mut state = State::default();
    state.apply_command(bootstrap(1, Some(replicas[0])));
    for id in replicas[1..].iter().chain(others) {
        assert_eq!(state.apply_command(put(*id)), CommandResult::Done);
    }
    for (at, id) in replicas.iter().enumerate().skip(1) {
        let placing = placing(at as u64, *id, None);
        assert!(matches!(state.apply_command(Command::BeginMove(placing.clone())), CommandResult::Placed(_)));
        assert!(matches!(state.apply_command(Command::FinishMove(placing)), CommandResult::Placed(_)));
    }
    assert_eq!(state.topology.placement[0].replicas, replicas);
    state
}

/// Applies a command twice, and asserts that the second time changes nothing and returns the same result.
fn twice(state: &mut State, command: Command) -> CommandResult {
    let first = state.apply_command(command.clone());
    let after = state.clone();
    assert_eq!(state.apply_command(command), first);
    assert_eq!(*state, after);
    first
}

fn reason(result: CommandResult) -> String {
    match result {
        CommandResult::Refused(reason) => reason,
        other => panic!("expected a refusal, not {other:?}"),
    }
}

#[test]
fn who_founds_is_the_only_member_and_holds_everything() {
    let mut state = State::default();
    assert_eq!(twice(&mut state, bootstrap(3, Some(NodeId(7)))), CommandResult::Cluster(cluster(3)));
    assert!(state.topology.placement.iter().all(|placed| placed.replicas == [NodeId(7)] && placed.epoch == 1));
    assert_eq!(
        state.apply_command(bootstrap(5, Some(NodeId(8)))),
        CommandResult::Cluster(cluster(3)),
        "a second one learns what there is"
    );
    assert_eq!(state.topology.current_members().count(), 1);
}

/// The format that a standalone node wrote before the metadata had members.
const FIRST_FORMAT: &[u8] = br#"{"cluster":{"id":"ab","partitions":2},
    "manifests":[{"partition":0,"tenant":"anonymous","version":3,"object":"x"}]}"#;

#[test]
fn a_checkpoint_from_before_members_opens_and_founds_with_who_opened_it() {
    let fs = Arc::new(Sim::new());
    fs.create_dir_all(Path::new("/meta")).unwrap();
    checkpoint_file::write(&*fs, Path::new("/meta/checkpoint"), b"position", FIRST_FORMAT).unwrap();
    let (machine, raft_state) = open(&fs);
    assert_eq!(raft_state, Some(Bytes::from("position")));
    machine.apply(&[Bytes::from(serde_json::to_vec(&bootstrap(2, Some(NodeId(7)))).unwrap())]);
    machine.begin_checkpoint(Bytes::from("next")).unwrap()().unwrap();
    let (machine, _) = open(&fs);
    let pointers = machine.manifests_of("anonymous", &[PartitionId(0)]);
    assert_eq!(pointers[0].as_ref().unwrap().version, 3);
    let topology = machine.topology().latest();
    assert!(topology.is_active(NodeId(7)) && topology.placement.iter().all(|placed| placed.replicas == [NodeId(7)]));
}

#[test]
fn a_cluster_from_before_members_gets_its_first_and_a_name() {
    let mut state = State::from_json(FIRST_FORMAT).unwrap();
    assert_eq!(state.topology.current_members().count(), 0);
    let bootstrapped = Cluster { id: "ab".to_owned(), name: "one".to_owned(), partitions: 2 };
    assert_eq!(twice(&mut state, bootstrap(9, Some(NodeId(7)))), CommandResult::Cluster(bootstrapped));
    assert_eq!(state.topology.placement.len(), 2);
    let reread = State::from_json(&state.to_json()).unwrap();
    assert_eq!(reread, state);
}

#[test]
fn a_command_of_before_members_is_still_understood() {
    let command: Command = serde_json::from_str(r#"{"found":{"id":"ab","partitions":2}}"#).unwrap();
    let cluster = Cluster { id: "ab".to_owned(), name: String::new(), partitions: 2 };
    assert_eq!(command, Command::Bootstrap(Bootstrap { cluster, first_member: None }));
}

#[test]
fn a_newer_document_is_refused_by_its_version() {
    let error = State::from_json(br#"{"version":3,"cluster":null,"manifests":[]}"#).unwrap_err();
    assert!(error.to_string().contains("version 3, this program knows those up to 2"), "{error}");
}

#[test]
fn the_active_protocol_rises_only_if_all_members_support_it_and_never_falls() {
    let mut state = state(&[1, 2].map(NodeId), &[NodeId(3)]);
    let raise = |to, speakers: &[NodeId]| Command::RaiseProtocol { to, speakers: speakers.iter().copied().collect() };
    assert!(
        reason(state.apply_command(raise(2, &[1, 2].map(NodeId)))).contains("0000000000000003"),
        "it came since they were asked"
    );
    assert_eq!(state.topology.protocol(), 1);
    assert_eq!(twice(&mut state, raise(2, &[1, 2, 3].map(NodeId))), CommandResult::Done);
    assert_eq!(state.apply_command(raise(1, &[1, 2, 3].map(NodeId))), CommandResult::Done);
    assert_eq!(state.topology.protocol(), 2);
    assert_eq!(State::from_json(&state.to_json()).unwrap(), state);
}

#[test]
fn metadata_of_a_protocol_that_this_program_does_not_speak_is_refused() {
    let mut state = state(&[NodeId(1)], &[]);
    state.apply_command(Command::RaiseProtocol { to: 99, speakers: BTreeSet::from([1].map(NodeId)) });
    let refused = State::from_json(&state.to_json()).unwrap_err().to_string();
    assert!(refused.contains("version 99") && refused.contains("start the newer release"), "{refused}");
}

#[test]
fn a_node_may_update_its_spec_but_not_take_the_address_of_another() {
    let mut state = state(&[NodeId(1)], &[NodeId(2)]);
    let moved = NodeSpec { zone: "b".to_owned(), peer: "elsewhere:1".to_owned(), ..spec(NodeId(2)) };
    let command = Command::PutNode { node: moved.clone(), replaces: None, force: false, at_ms: 9 };
    assert_eq!(twice(&mut state, command), CommandResult::Done);
    assert_eq!(state.topology.members[&NodeId(2)], Member { spec: moved, state: MemberState::Active, since_ms: 2 });
    let taken = NodeSpec { peer: spec(NodeId(1)).peer, ..spec(NodeId(3)) };
    let taken = Command::PutNode { node: taken, replaces: None, force: false, at_ms: 9 };
    assert!(reason(twice(&mut state, taken)).contains("address node-1:9095 is that of node 0000000000000001"));
    let long = NodeSpec { zone: "z".repeat(65), ..spec(NodeId(3)) };
    let long = Command::PutNode { node: long, replaces: None, force: false, at_ms: 9 };
    assert!(reason(state.apply_command(long)).contains("zone of 65 bytes, the limit is 64"));
}

#[test]
fn a_removed_node_never_comes_back() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[NodeId(4)]);
    assert_eq!(twice(&mut state, remove(NodeId(4), false)), CommandResult::Done);
    for again in [
        put(NodeId(4)),
        Command::DrainNode { node: NodeId(4), at_ms: 5 },
        Command::UndrainNode { node: NodeId(4), at_ms: 5 },
    ] {
        assert!(reason(twice(&mut state, again)).contains("never admitted again"));
    }
    assert!(reason(state.apply_command(remove(NodeId(5), false))).contains("not a member"));
    let fresh = NodeSpec { id: NodeId(5), ..spec(NodeId(4)) };
    let fresh = Command::PutNode { node: fresh, replaces: None, force: false, at_ms: 6 };
    assert_eq!(twice(&mut state, fresh), CommandResult::Done, "its address is free");
}

#[test]
fn a_node_at_the_address_of_another_takes_its_place() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[]);
    assert_eq!(twice(&mut state, replace(NodeId(4), NodeId(3), false)), CommandResult::Done);
    assert_eq!(state.topology.state(NodeId(3)), Some(MemberState::Removed));
    assert!(state.topology.is_active(NodeId(4)));
    let before = state.clone();
    assert!(reason(twice(&mut state, replace(NodeId(5), NodeId(2), false))).contains("without a majority"));
    assert_eq!(state, before, "nor was the new one taken in");
    assert_eq!(twice(&mut state, replace(NodeId(5), NodeId(2), true)), CommandResult::Done);
    assert_eq!(state.topology.partitions_without_quorum(), [0]);
}

#[test]
fn no_node_is_removed_while_its_replicas_make_the_majority() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[NodeId(4)]);
    assert_eq!(state.apply_command(remove(NodeId(1), false)), CommandResult::Done);
    assert!(reason(twice(&mut state, remove(NodeId(2), false))).contains("partitions, 0 the first, would be left"));
    assert!(state.topology.partitions_without_quorum().is_empty());
    assert_eq!(twice(&mut state, remove(NodeId(2), true)), CommandResult::Done);
    assert_eq!(state.topology.partitions_without_quorum(), [0]);
}

#[test]
fn who_is_coming_counts_as_if_it_were_there() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[NodeId(4)]);
    state.apply_command(Command::BeginMove(placing(3, NodeId(4), NodeId(3))));
    assert_eq!(state.apply_command(remove(NodeId(1), false)), CommandResult::Done);
    assert!(
        reason(state.apply_command(remove(NodeId(4), false))).contains("majority"),
        "the group may have 1, 2, 4 as voters"
    );
    assert!(reason(state.apply_command(remove(NodeId(3), false))).contains("majority"));
}

#[test]
fn the_last_active_node_stays() {
    let mut state = state(&[NodeId(1)], &[NodeId(2)]);
    assert_eq!(twice(&mut state, Command::DrainNode { node: NodeId(2), at_ms: 7 }), CommandResult::Done);
    assert!(reason(state.apply_command(Command::DrainNode { node: NodeId(1), at_ms: 8 })).contains("last active"));
    assert!(reason(state.apply_command(remove(NodeId(1), true))).contains("last active"));
    assert_eq!(state.topology.members[&NodeId(2)].since_ms, 7);
    assert_eq!(twice(&mut state, Command::UndrainNode { node: NodeId(2), at_ms: 9 }), CommandResult::Done);
    assert!(reason(state.apply_command(remove(NodeId(1), false))).contains("drain node"));
}

#[test]
fn a_move_begins_and_ends_once() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[4, 5].map(NodeId));
    assert!(matches!(
        twice(&mut state, Command::BeginMove(placing(3, NodeId(4), NodeId(2)))),
        CommandResult::Placed(_)
    ));
    let conflict = |result: CommandResult| matches!(result, CommandResult::PlacedElsewhere(_));
    assert!(conflict(twice(&mut state, Command::BeginMove(placing(3, NodeId(5), NodeId(2))))), "one move at a time");
    assert!(
        conflict(twice(&mut state, Command::FinishMove(placing(3, NodeId(5), NodeId(2))))),
        "another one is under way"
    );
    assert!(matches!(
        twice(&mut state, Command::FinishMove(placing(3, NodeId(4), NodeId(2)))),
        CommandResult::Placed(_)
    ));
    let placed = &state.topology.placement[0];
    assert_eq!(
        (placed.epoch, placed.replicas.as_slice(), placed.replica_move),
        (4, [1, 4, 3].map(NodeId).as_slice(), None)
    );
    assert!(
        conflict(twice(&mut state, Command::CancelMove(placing(3, NodeId(4), NodeId(2))))),
        "it ended the other way"
    );
    assert!(
        conflict(twice(&mut state, Command::BeginMove(placing(3, NodeId(4), NodeId(2))))),
        "the epoch is another one"
    );
}

#[test]
fn a_cancelled_move_does_not_come_back() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[NodeId(4)]);
    state.apply_command(Command::BeginMove(placing(3, NodeId(4), NodeId(2))));
    assert!(matches!(
        twice(&mut state, Command::CancelMove(placing(3, NodeId(4), NodeId(2)))),
        CommandResult::Placed(_)
    ));
    assert!(matches!(
        state.apply_command(Command::BeginMove(placing(3, NodeId(4), NodeId(2)))),
        CommandResult::PlacedElsewhere(_)
    ));
    assert!(matches!(
        state.apply_command(Command::FinishMove(placing(3, NodeId(4), NodeId(2)))),
        CommandResult::PlacedElsewhere(_)
    ));
    assert_eq!(state.topology.placement[0].replicas, [1, 2, 3].map(NodeId));
}

#[test]
fn moves_that_make_no_sense_are_refused() {
    let mut state = state(&[NodeId(1)], &[2, 3].map(NodeId));
    state.apply_command(Command::DrainNode { node: NodeId(3), at_ms: 5 });
    for (add, remove) in
        [(None, None), (Some(1), None), (None, Some(2)), (None, Some(1)), (Some(3), None), (Some(9), None)]
    {
        reason(twice(&mut state, Command::BeginMove(placing(1, add.map(NodeId), remove.map(NodeId)))));
    }
    reason(twice(&mut state, Command::BeginMove(PartitionMove { partition: 1, ..placing(1, NodeId(2), None) })));
    reason(twice(&mut state, Command::PreferLeader { partition: 0, epoch: 1, leader: NodeId(2) }));
}

#[test]
fn the_preferred_leader_is_the_first_replica() {
    let mut state = state(&[1, 2, 3].map(NodeId), &[]);
    let prefer = Command::PreferLeader { partition: 0, epoch: 3, leader: NodeId(3) };
    assert!(matches!(twice(&mut state, prefer), CommandResult::Placed(_)));
    assert_eq!(state.topology.placement[0].replicas, [3, 1, 2].map(NodeId));
    assert_eq!(state.topology.placement[0].epoch, 4);
}

fn put_document(expected: u64, content: impl Into<String>) -> Command {
    Command::PutDocument { name: "scrape".to_owned(), expected, content: content.into(), at_ms: 5, author: None }
}

fn roll_back(expected: u64, to: u64) -> Command {
    Command::RollBackDocument { name: "scrape".to_owned(), expected, to, at_ms: 6, author: None }
}

fn written(result: CommandResult) -> (u64, String) {
    match result {
        CommandResult::Written(version) => (version.version, version.content),
        other => panic!("expected a version, not {other:?}"),
    }
}

#[test]
fn documents_are_written_once_and_roll_back() {
    let mut state = State::default();
    assert_eq!(twice(&mut state, roll_back(0, 1)), CommandResult::WrittenMeanwhile(0));
    assert_eq!(written(twice(&mut state, put_document(0, "a"))), (1, "a".to_owned()));
    assert_eq!(written(twice(&mut state, put_document(1, "b"))), (2, "b".to_owned()));
    assert_eq!(twice(&mut state, put_document(1, "c")), CommandResult::WrittenMeanwhile(2));
    assert_eq!(written(twice(&mut state, roll_back(2, 1))), (3, "a".to_owned()));
    assert_eq!(twice(&mut state, put_document(2, "a")), CommandResult::WrittenMeanwhile(3), "a way back is no write");
    assert!(reason(state.apply_command(roll_back(3, 4))).contains("1 to 3 are"));
    let document = state.documents.get("scrape").unwrap();
    assert_eq!(document.current().rolled_back_to, Some(1));
    assert_eq!(State::from_json(&state.to_json()).unwrap(), state);
}

#[test]
fn a_document_that_was_changed_since_does_not_make_a_repeated_write_a_refused_one() {
    let mut state = State::default();
    written(state.apply_command(put_document(0, "a")));
    written(state.apply_command(put_document(1, "b")));
    written(state.apply_command(roll_back(2, 1)));
    written(state.apply_command(put_document(3, "c")));
    assert_eq!(written(state.apply_command(put_document(1, "b"))), (2, "b".to_owned()));
    assert_eq!(written(state.apply_command(roll_back(2, 1))), (3, "a".to_owned()));
    assert_eq!(state.documents.get("scrape").unwrap().current().version, 4);
    // The same content from another caller at a later time is not a retry, so it is rejected.
    let later = Command::PutDocument {
        name: "scrape".to_owned(),
        expected: 1,
        content: "b".to_owned(),
        at_ms: 6,
        author: None,
    };
    assert_eq!(state.apply_command(later), CommandResult::WrittenMeanwhile(4));
}

#[test]
fn documents_are_bounded_in_number_size_and_history() {
    let mut state = State::default();
    for version in 0..20 {
        written(state.apply_command(put_document(version, format!("{version}"))));
    }
    let kept: Vec<u64> = state.documents.get("scrape").unwrap().versions().map(|version| version.version).collect();
    assert_eq!(kept, (11..=20).collect::<Vec<_>>());
    assert_eq!(
        state.apply_command(put_document(10, "x")),
        CommandResult::WrittenMeanwhile(20),
        "version 11 is another one"
    );
    assert_eq!(
        state.apply_command(put_document(9, "x")),
        CommandResult::Overtaken(20),
        "who knows what version 10 was"
    );
    assert_eq!(state.apply_command(roll_back(9, 12)), CommandResult::Overtaken(20));
    let big = "x".repeat(DOCUMENT_BYTES_MAX);
    assert!(reason(state.apply_command(put_document(20, big.clone() + "x"))).contains("the limit is 262144"));

    let named = |name: String, expected, content: &str| Command::PutDocument {
        name,
        expected,
        content: content.to_owned(),
        at_ms: 5,
        author: None,
    };
    for at in 0..31 {
        written(state.apply_command(named(format!("big/{at}"), 0, &big)));
    }
    written(state.apply_command(named("big/0".to_owned(), 1, "small")));
    assert!(state.documents.bytes() <= DOCUMENTS_BYTES_MAX);
    assert!(reason(state.apply_command(named("big/1".to_owned(), 1, &big))).contains("all documents would take more"));
    written(state.apply_command(named("big/0".to_owned(), 2, "smaller")));
    written(state.apply_command(named("big/0".to_owned(), 3, &big)));
    let oldest = state.documents.get("big/0").unwrap().versions().next().unwrap().version;
    assert_eq!(oldest, 2, "the first version made room");

    for at in 32..DOCUMENTS_MAX {
        written(state.apply_command(named(format!("d{at}"), 0, "")));
    }
    assert!(reason(state.apply_command(named("one.more".to_owned(), 0, ""))).contains("documents, which is the limit"));
    for name in ["", "a b", "ä", &"n".repeat(65)] {
        assert!(reason(state.apply_command(named(name.to_owned(), 0, ""))).contains("document names"));
    }
}

#[test]
fn readers_see_applied_state_and_are_notified_only_of_changes() {
    let fs = Arc::new(Sim::new());
    let (machine, _) = open(&fs);
    let apply = |command: &Command| machine.apply(&[Bytes::from(serde_json::to_vec(command).unwrap())]);
    let mut topology = machine.topology();
    let mut documents = machine.documents();
    apply(&bootstrap(1, Some(NodeId(1))));
    assert!(topology.has_changed().unwrap() && !documents.has_changed().unwrap());
    assert!(topology.take_latest().is_active(NodeId(1)));
    apply(&put_document(0, "a"));
    apply(&bootstrap(1, Some(NodeId(1))));
    assert!(!topology.has_changed().unwrap() && documents.has_changed().unwrap());
    assert_eq!(documents.take_latest().get("scrape").unwrap().current().content, "a");
}

#[test]
fn stored_items_and_rejected_commands_are_counted() {
    let fs = Arc::new(Sim::new());
    let (machine, _) = open(&fs);
    let apply = |command: &Command| machine.apply(&[Bytes::from(serde_json::to_vec(command).unwrap())]);
    for command in [
        bootstrap(1, Some(NodeId(1))),
        put(NodeId(2)),
        remove(NodeId(2), false),
        put(NodeId(2)),
        put_document(0, "ab"),
        put_document(3, "c"),
    ] {
        apply(&command);
    }
    machine.apply(&[Bytes::from("no command")]);
    let metrics = machine.metrics();
    assert_eq!((metrics.members.get(), metrics.tombstones.get()), (1, 1));
    assert_eq!((metrics.documents.get(), metrics.document_bytes.get()), (1, 2));
    assert_eq!((metrics.commands.get(), metrics.commands_rejected.get()), (7, 3));
    machine.begin_checkpoint(Bytes::new()).unwrap()().unwrap();
    assert_eq!(open(&fs).0.metrics().tombstones.get(), 1, "also of what was opened");
}

#[test]
fn states_that_no_commands_lead_to_are_damage() {
    let good = String::from_utf8(state(&[1, 2, 3].map(NodeId), &[]).to_json().to_vec()).unwrap();
    assert!(State::from_json(good.as_bytes()).is_ok());
    for (from, to) in [
        (r#""replicas":[1,2,3]"#, r#""replicas":[]"#),
        (r#""replicas":[1,2,3]"#, r#""replicas":[1,2,2]"#),
        (r#""replicas":[1,2,3]"#, r#""replicas":[1,2,4]"#),
        (r#""replicas":[1,2,3]"#, r#""replicas":[1,2,3],"move":{}"#),
        (r#""replicas":[1,2,3]"#, r#""replicas":[1,2,3],"move":{"add":3}"#),
        (r#""partitions":1"#, r#""partitions":2"#),
        (r#""epoch":3"#, r#""epoch":18446744073709551615"#),
    ] {
        assert!(good.contains(from), "{good}");
        assert!(State::from_json(good.replace(from, to).as_bytes()).is_err(), "{to}");
    }
}

/// Generates plausible commands for a few nodes and one or two partitions.
fn any_command() -> impl Strategy<Value = Command> {
    let node = || (1..6u64).prop_map(NodeId);
    let placing = || {
        (0..3u16, 0..8u64, proptest::option::of(node()), proptest::option::of(node())).prop_map(
            |(partition, epoch, add, remove)| PartitionMove { partition, epoch, moving: ReplicaMove { add, remove } },
        )
    };
    prop_oneof![
        node().prop_map(|id| bootstrap(2, Some(id))),
        (node(), proptest::option::of(node()), any::<bool>()).prop_map(|(id, replaces, force)| Command::PutNode {
            node: spec(id),
            replaces,
            force,
            at_ms: 1
        }),
        node().prop_map(|node| Command::DrainNode { node, at_ms: 2 }),
        node().prop_map(|node| Command::UndrainNode { node, at_ms: 3 }),
        (node(), any::<bool>()).prop_map(|(node, force)| remove(node, force)),
        placing().prop_map(Command::BeginMove),
        placing().prop_map(Command::FinishMove),
        placing().prop_map(Command::CancelMove),
        (0..3u16, 0..8u64, node()).prop_map(|(partition, epoch, leader)| Command::PreferLeader {
            partition,
            epoch,
            leader,
        }),
        (0..4u64, "[ab]{0,2}").prop_map(|(expected, content)| put_document(expected, content)),
        (0..4u64, 0..4u64).prop_map(|(expected, to)| roll_back(expected, to)),
    ]
}

proptest! {
    /// After any commands, the state can be read back, epochs and revisions have only increased, and an immediate retry
    /// returns the same result.
    #[test]
    fn any_commands_keep_the_invariants(commands in proptest::collection::vec(any_command(), 0..60)) {
        let mut state = State::default();
        for command in commands {
            let before = Arc::clone(&state.topology);
            twice(&mut state, command);
            prop_assert!(state.topology.revision >= before.revision);
            prop_assert_eq!(state.topology.revision == before.revision, before.placement == state.topology.placement
                && before.members == state.topology.members);
            for (old, new) in before.placement.iter().zip(&state.topology.placement) {
                prop_assert!(new.epoch >= old.epoch);
                prop_assert!(new.epoch > old.epoch || new.replicas == old.replicas);
            }
            prop_assert_eq!(State::from_json(&state.to_json()).unwrap(), state.clone());
        }
    }

    #[test]
    fn any_bytes_decode_or_are_refused(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = State::from_json(&bytes);
        let _ = serde_json::from_slice::<Command>(&bytes);
    }

    /// Numbers at the end of their range are rejected or conflict, and nothing overflows.
    #[test]
    fn the_largest_numbers_do_no_harm(partition in any::<u16>(), node in any::<u64>()) {
        let mut state = state(&[1, 2].map(NodeId), &[NodeId(3)]);
        for epoch in [0, u64::MAX - 1, u64::MAX] {
            let placing = PartitionMove { partition, epoch, moving: ReplicaMove { add: Some(NodeId(node)), remove: Some(NodeId(1)) } };
            for command in [
                Command::BeginMove(placing.clone()),
                Command::FinishMove(placing.clone()),
                Command::CancelMove(placing),
                Command::PreferLeader { partition, epoch, leader: NodeId(node) },
                put_document(epoch, "x"),
                roll_back(epoch, node),
                Command::SwapManifest { partition: 0, tenant: "t".to_owned(), expected: epoch, object: "o".to_owned() },
            ] {
                twice(&mut state, command);
            }
        }
    }
}

#[test]
fn an_adopted_manifest_skips_versions_but_never_goes_back() {
    let mut state = state(&[NodeId(1)], &[]);
    let tenant = || "t".to_owned();
    let object = || "o".to_owned();
    let adopt = |expected, version| Command::AdoptManifest {
        partition: 0,
        tenant: tenant(),
        expected,
        version,
        object: object(),
    };
    let at = |version| ManifestPointer { version, object: object() };
    for _ in 0..2 {
        assert_eq!(state.apply_command(adopt(0, 107)), CommandResult::Swapped(at(107)));
    }
    assert_eq!(state.apply_command(adopt(0, 200)), CommandResult::Conflict(Some(at(107))));
    assert!(state.apply_command(adopt(107, 5)).is_rejection());
    let swap = Command::SwapManifest { partition: 0, tenant: tenant(), expected: 107, object: object() };
    assert_eq!(state.apply_command(swap), CommandResult::Swapped(at(108)));
}

#[test]
fn the_first_mark_of_a_store_stays() {
    let mut state = State::default();
    let mark = |mark: &str| Command::MarkStore { mark: mark.to_owned() };
    assert_eq!(state.apply_command(mark("a")), CommandResult::Store("a".to_owned()));
    assert_eq!(state.apply_command(mark("b")), CommandResult::Store("a".to_owned()));
    assert!(state.apply_command(mark(&"x".repeat(65))).is_rejection());
    let mut back = State::from_json(&state.to_json()).unwrap();
    assert_eq!(back.apply_command(mark("c")), CommandResult::Store("a".to_owned()));
}
