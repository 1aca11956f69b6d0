mod scrapes;

use std::path::Path;

use pharos_cluster::meta::TenantDeletion;
use pharos_fs::Disk;
use pharos_model::{LabelSet, TenantId};
use pharos_remote_write::position::{Change as SentChange, Position, Recipient, Record as SentRecord};
use pharos_rules::record::{Change, Command, GroupKey, Part, Record, RecordId, RuleIdentity};
use pharos_rules::snapshot::ApplyResult;
use pharos_storage::partition::PartitionOptions;
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, seal_floor};
use prometheus::Registry;

use super::*;
use crate::fence::{self, EraEnd, Refusal};

fn open(dir: &Path) -> (Arc<PartitionStateMachine>, Option<Bytes>) {
    let metrics = partition::Metrics::register(&Registry::new()).unwrap();
    let opened = Partition::open(dir, Arc::new(Disk), PartitionOptions::default(), &metrics).unwrap();
    let (machine, raft_state) =
        PartitionStateMachine::open(Arc::new(opened.partition), opened.raft_state, ExemplarRoom::default()).unwrap();
    (Arc::new(machine), raft_state)
}

fn key() -> GroupKey {
    GroupKey { tenant: "anonymous".to_owned(), file: "my.rules".to_owned(), name: "g".to_owned() }
}

fn evaluated(before: Option<RecordId>, slot: i64) -> Bytes {
    let identity = RuleIdentity {
        is_alerting: true,
        name: "A".to_owned(),
        expression: "up == 0".to_owned(),
        labels: Default::default(),
    };
    let changes = vec![Change::Rules, Change::Rule { identity, from: None }];
    Command { group: key(), record: Record { before, slot, part: Part::Whole, changes } }.encode().into()
}

fn newest(machine: &PartitionStateMachine) -> Option<RecordId> {
    machine.auxiliary.rules.get(&key()).map(|group| group.record_id)
}

#[test]
fn commands_go_where_their_first_byte_says() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let commands = [evaluated(None, 10), seal_floor(&TenantId::default(), 5), evaluated(None, 20)];
    assert!(machine.applies_at_once(&commands[1..2]) && !machine.applies_at_once(&commands));
    let responses = machine.apply(&commands);
    let verdicts: Vec<_> = responses.iter().map(|response| ApplyResult::decode(response)).collect();
    assert_eq!(verdicts, [Some(ApplyResult::Applied), None, Some(ApplyResult::Rejected)]);
    assert_eq!(newest(&machine), Some(RecordId { slot: 10, number: 10 }));
}

#[test]
fn checkpoints_have_rule_groups_and_the_position_in_the_log_together() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, nothing) = open(dir.path());
    assert_eq!(nothing, None);
    // This is the checkpoint of an older release, which has no rule group state.
    machine.partition.checkpoint(b"\x01before").unwrap();
    let (machine, raft_state) = open(dir.path());
    assert_eq!((newest(&machine), raft_state.as_deref()), (None, Some(&b"\x01before"[..])));

    machine.apply(&[evaluated(None, 10)]);
    let finish = machine.begin_checkpoint(Bytes::from_static(b"\x01after")).unwrap();
    machine.apply(&[evaluated(newest(&machine), 20)]);
    let (machine, raft_state) = open(dir.path());
    assert_eq!((newest(&machine), raft_state.as_deref()), (None, Some(&b"\x01before"[..])), "none is half written");
    finish().unwrap();
    drop(machine);
    let (machine, raft_state) = open(dir.path());
    assert_eq!(newest(&machine), Some(RecordId { slot: 10, number: 10 }), "what came after it is in the log");
    assert_eq!(raft_state.as_deref(), Some(&b"\x01after"[..]));
}

#[test]
fn a_deletion_drops_a_tenant_once_and_refuses_it_until_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let tenant = TenantId::anonymous();
    let append = || {
        let mut record = AppendRecordBuilder::new(
            tenant.clone(),
            AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: 100, series_max: 10 },
        );
        record.push_fresh(&LabelSet::from_pairs([("__name__", "m")]), 1, 1.0);
        record.finish()
    };
    let series = |machine: &PartitionStateMachine| machine.partition.extent(&tenant).unwrap().series;
    let begin = Bytes::from_static(include_bytes!("deletion-7.bin"));
    let finish = dropped_tenants::command(tenant.as_str(), TenantDeletion { id: 5000, is_finished: true });
    let (machine, _) = open(dir.path());
    machine.apply(&[append(), seal_floor(&tenant, 50), evaluated(None, 10), begin.clone()]);
    machine.begin_checkpoint(Bytes::from_static(b"\x01")).unwrap()().unwrap();
    drop(machine);

    let (machine, _) = open(dir.path());
    assert_eq!(machine.apply(&[append()])[0], dropped_tenants::REFUSED);
    assert_eq!((series(&machine), newest(&machine)), (0, None));
    machine.apply(&[finish.clone(), append(), begin, finish]);
    assert_eq!(series(&machine), 1);
}

#[test]
fn a_copy_brings_rule_groups_with_it_wherever_it_is_cut() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let (source, _) = open(from.path());
    let without = copy(&*source.export().unwrap());
    source.apply(&[evaluated(None, 10)]);
    let with = copy(&*source.export().unwrap());
    assert!(with.ends_with(&without), "older nodes read a copy without groups");
    for (copy, cut, expected) in [(&with, 1, newest(&source)), (&with, 7777, newest(&source)), (&without, 3, None)] {
        let (target, _) = open(to.path());
        let mut import = Arc::clone(&target).import().unwrap();
        copy.chunks(cut).for_each(|bytes| import.write(bytes).unwrap());
        import.finish().unwrap();
        import.install(Bytes::from_static(b"\x01theirs")).unwrap();
        assert_eq!(newest(&target), expected);
        drop(target);
        let (target, raft_state) = open(to.path());
        assert_eq!((newest(&target), raft_state.as_deref()), (expected, Some(&b"\x01theirs"[..])));
    }
    let mut import = open(to.path()).0.import().unwrap();
    import.write(&with[..20]).unwrap();
    assert!(import.finish().unwrap_err().to_string().contains("ends before its samples"));
}

fn recipient() -> Recipient {
    Recipient { tenant: TenantId::default(), destination: "d".to_owned() }
}

fn sent(change: SentChange) -> Bytes {
    SentRecord { recipient: recipient(), change }.encode().into()
}

fn sample(ts: i64) -> Bytes {
    let limits = AppendLimits { out_of_order_window_ms: 1000, max_timestamp_ms: 1000, series_max: 10 };
    let mut record = AppendRecordBuilder::new(TenantId::default(), limits);
    record.push_fresh(&LabelSet::from_pairs([("__name__", "m")]), ts, 1.0);
    record.finish()
}

#[test]
fn late_samples_for_destinations_are_noted_and_travel_with_the_samples() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let (source, _) = open(from.path());
    source.apply(&[sample(10), sent(SentChange::Begin { watermark_ms: 100 }), sample(200), sample(50), sample(60)]);
    let position = |machine: &PartitionStateMachine| -> Position { machine.sent().get(&recipient()).unwrap() };
    let range = position(&source).behind.range().unwrap();
    assert_eq!((range.start_ms, range.end_ms), (50, 60));

    for with_rules in [false, true] {
        if with_rules {
            source.apply(&[evaluated(None, 10)]);
        }
        let copy = copy(&*source.export().unwrap());
        for cut in [1, 7777] {
            let (target, _) = open(to.path());
            let mut import = Arc::clone(&target).import().unwrap();
            copy.chunks(cut).for_each(|bytes| import.write(bytes).unwrap());
            import.finish().unwrap();
            import.install(Bytes::from_static(b"\x01theirs")).unwrap();
            assert_eq!(position(&target), position(&source));
            drop(target);
            let (target, raft_state) = open(to.path());
            assert_eq!((position(&target), newest(&target)), (position(&source), newest(&source)));
            assert_eq!(raft_state.as_deref(), Some(&b"\x01theirs"[..]));
        }
    }
}

#[test]
fn ha_elections_travel_with_a_snapshot_and_survive_a_restart() {
    let from = tempfile::tempdir().unwrap();
    let to = tempfile::tempdir().unwrap();
    let (source, _) = open(from.path());
    let (target, _) = open(to.path());
    source.apply(&[Bytes::from_static(include_bytes!("../../../../ingest/src/ha/tests/record-7.bin"))]);
    let expected = source.auxiliary.elections.encode();
    assert!(!expected.is_empty());
    let mut import = Arc::clone(&target).import().unwrap();
    copy(&*source.export().unwrap()).chunks(3).for_each(|bytes| import.write(bytes).unwrap());
    import.finish().unwrap();
    import.install(Bytes::from_static(b"\x01theirs")).unwrap();
    assert_eq!(target.auxiliary.elections.encode(), expected);
    drop(target);
    assert_eq!(open(to.path()).0.auxiliary.elections.encode(), expected);
}

#[test]
fn the_auxiliary_state_keeps_its_stored_layout() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let deletion = dropped_tenants::command("t", TenantDeletion { id: 3, is_finished: true });
    let election = Bytes::from_static(include_bytes!("../../../../ingest/src/ha/tests/record-7.bin"));
    machine.apply(&[
        deletion,
        fence::census(2),
        election,
        sent(SentChange::Begin { watermark_ms: 1 }),
        evaluated(None, 10),
    ]);
    let part = |magic: &str, bytes: &[u8]| [magic.as_bytes(), &(bytes.len() as u64).to_le_bytes(), bytes].concat();
    machine.apply(&[pharos_storage::shipping::DeletionMark::raise(100)]);
    let state = &machine.auxiliary;
    let expected = [
        part("PHRULE01", &state.rules.encode()),
        part("PHSENT01", &state.sent.encode()),
        part("PHELEC01", &state.elections.encode()),
        part("PHFENC01", &2_u64.to_le_bytes()),
        part("PHDROP01", b"\x01t\x03\x01"),
        part("PHDELM01", b"\xc8\x01"),
    ];
    assert_eq!(state.encode(), expected.concat());
}

#[test]
fn a_snapshot_with_a_malformed_part_is_rejected_and_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    machine.apply(&[evaluated(None, 10)]);
    let snapshot = [&b"PHFENC01"[..], &1_u64.to_le_bytes(), b"\x00PHMOVE01"].concat();
    let error = Arc::clone(&machine).import().unwrap().write(&snapshot).unwrap_err();
    assert!(matches!(error, CheckpointError::Damaged { .. }), "{error}");
    assert_eq!(newest(&machine), Some(RecordId { slot: 10, number: 10 }));
}

fn copy(export: &dyn Export) -> Vec<u8> {
    (0..).map_while(|number| export.piece(number).unwrap()).collect::<Vec<_>>().concat()
}

#[test]
fn a_fence_refuses_outdated_appends_after_a_restart_and_on_a_new_replica() {
    let append = |tenant: &str, epoch| {
        let limits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: 1, series_max: 1 };
        let mut record = AppendRecordBuilder::new(TenantId::new(tenant).unwrap(), limits);
        record.push_fresh(&LabelSet::from_pairs([("__name__", "m")]), 1, 1.0);
        fence::routed(epoch, 0, record.finish())
    };
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (machine, _) = open(dirs[0].path());
    assert_eq!(machine.apply(&[append("old", 0), Bytes::from_static(b"\x8d\x02")])[1], &b"\xfc\x01\x03old"[..]);
    machine.begin_checkpoint(Bytes::from_static(b"\x01")).unwrap()().unwrap();
    let copy = open(dirs[1].path()).0;
    let export = machine.export().unwrap();
    let mut import = Arc::clone(&copy).import().unwrap();
    (0..).map_while(|number| export.piece(number).unwrap()).for_each(|piece| import.write(&piece).unwrap());
    import.finish().unwrap();
    import.install(Bytes::from_static(b"\x01")).unwrap();

    for machine in [open(dirs[0].path()).0, copy] {
        let responses = machine.apply(&[append("a", 0), append("b", 1), append("c", 2), fence::census(1)]);
        let outdated = Some(Refusal::Epoch(2));
        assert_eq!([0, 1, 2].map(|at| fence::refusal(&responses[at])), [outdated, outdated, None]);
        assert_eq!(fence::decode_tenants(&responses[3]).unwrap(), ["c", "old"]);
        assert_eq!(machine.fence().epoch(), 2);
    }
}

#[test]
fn the_end_of_an_era_refuses_later_samples_unless_their_router_knows_the_next_era() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    // This is the kind that was written before protocol version 8.
    let end = |era, at_ms| {
        let current = fence::end_era(EraEnd { era, at_ms });
        Bytes::from([&[RecordKind::EndEra as u8][..], &current[1..]].concat())
    };
    let responses = machine.apply(&[sample(100), end(0, 100), end(0, 200), end(0, 150)]);
    assert_eq!(
        [1, 2, 3].map(|at| responses[at].is_empty()),
        [false, true, true],
        "a sample is in the way of the first"
    );
    assert_eq!(end(0, 200), &b"\x90\x00\x90\x03"[..]);
    machine.begin_checkpoint(Bytes::from_static(b"\x01")).unwrap()().unwrap();

    let (machine, _) = open(dir.path());
    let is_refused = |era, ts| fence::refusal(&machine.apply(&[fence::routed(0, era, sample(ts))])[0]).is_some();
    assert_eq!([is_refused(0, 199), is_refused(0, 200), is_refused(1, 200)], [false, true, false]);
    machine.apply(&[end(1, 300)]);
    assert_eq!([is_refused(0, 250), is_refused(1, 250), is_refused(1, 300)], [true, false, true]);
    assert!(!is_refused(1, 1001), "a sample that is too far ahead is left to the head");
    assert_eq!(fence::refusal(&machine.apply(&[fence::exempt(sample(400))])[0]), None);
    machine.apply(&[fence::forget_end()]);
    assert!(!is_refused(0, 500));
}

#[test]
fn only_samples_that_are_not_deleted_are_beyond_the_end_of_an_era() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let end = fence::end_era(EraEnd { era: 0, at_ms: 200 });
    assert_eq!(end, &b"\x97\x00\x90\x03"[..]);
    let matchers = [pharos_model::Matcher::equal("__name__", "m")];
    let range = TimeRange::new(800, 1000);
    let deletion = record::delete_and_remove_series(&TenantId::anonymous(), &matchers, range).unwrap();
    let responses = machine.apply(&[sample(100), sample(900), end.clone(), deletion, end]);
    assert_eq!([2, 4].map(|at| fence::tenant_beyond_end(&responses[at])), [Some("anonymous".to_owned()), None]);
}
