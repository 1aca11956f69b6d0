//! Tests of the commands that apply the records of a scrape together.

use pharos_model::{NodeId, TimeRange};
use pharos_storage::record::{AppendResponse, SeriesRef};
use pharos_storage::select::{SampleColumns, SelectRequest};

use super::*;
use crate::whole_scrapes::{INCOMPLETE, ScrapeCommands, ScrapeId, commands, decode_response};

const LIMITS: AppendLimits = AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: 1_000, series_max: 10 };
const ID: ScrapeId = ScrapeId { began_ms: 1, node: NodeId(2), number: 3 };
/// Creates the series `{a="b"}` for a sample at 1 ms, as protocol version 10 encodes it.
const CREATION: &[u8] = b"\x22\x09anonymous\x01\x00\xc8\x01\x0a\x00\x01\x00\x0e\xe0\x02\0\0\0\0\0\0\0\0\x04\x01a\x01b";

fn create(machine: &PartitionStateMachine) -> SeriesRef {
    AppendResponse::decode(&machine.apply(&[Bytes::from_static(CREATION)])[0]).unwrap().fresh[0].unwrap()
}

fn record(series: SeriesRef, ts: i64) -> Bytes {
    let mut record = AppendRecordBuilder::new(TenantId::anonymous(), LIMITS);
    record.push_known(series, ts, 1.0);
    record.finish()
}

/// Returns the commands of a scrape whose first record is held, although it is small.
fn two_commands(id: ScrapeId, first: &Bytes, last: &Bytes) -> [Bytes; 2] {
    let large = Bytes::from(vec![0; 1 << 20]);
    let part = commands(id, &[first.clone(), large.clone()], 2).parts.remove(0);
    [part, commands(id, &[large, last.clone()], 2).end]
}

fn timestamps(machine: &PartitionStateMachine) -> Vec<i64> {
    let selection = machine.partition.select(&SelectRequest {
        tenant: TenantId::anonymous(),
        matchers: Vec::new(),
        range: TimeRange::ALL,
        newest_only: false,
        totals_only: false,
        start_timestamps: false,
        downsampling: None,
    });
    let mut samples = SampleColumns::default();
    (0..selection.len()).for_each(|series| selection.read(series, TimeRange::ALL, &mut samples).unwrap());
    samples.ts
}

#[test]
fn the_commands_and_the_held_records_keep_the_layout_of_protocol_10() {
    let [part, end] = two_commands(ID, &Bytes::from_static(b"first"), &Bytes::from_static(b"last"));
    assert_eq!(&part[..], b"\x99\x02\x02\x03\x00first");
    assert_eq!(&end[..], b"\x9a\x02\x01\x02\x02\x03\x02\x04last");
    let ScrapeCommands { parts, end } = commands(ID, &[Bytes::from_static(b"a"), Bytes::from_static(b"b")], 1);
    assert!(parts.is_empty());
    assert_eq!(&end[..], b"\x9a\x02\x00\x01\x01a\x01b");

    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    machine.apply(&[part]);
    assert_eq!(machine.auxiliary.encode(), b"PHHELD01\x0a\0\0\0\0\0\0\0\x02\x02\x03\x00\x05first");
}

#[test]
fn a_scrape_is_stored_by_its_end_even_after_a_restart_or_on_a_new_replica() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let series = create(&machine);
    let [part, end] = two_commands(ID, &record(series, 10), &record(series, 20));
    machine.apply(&[part.clone(), part]);
    assert!(timestamps(&machine).is_empty());
    assert!(!machine.applies_at_once(std::slice::from_ref(&end)));

    let other_dir = tempfile::tempdir().unwrap();
    let (other, _) = open(other_dir.path());
    let mut import = Arc::clone(&other).import().unwrap();
    import.write(&copy(&*machine.export().unwrap())).unwrap();
    import.finish().unwrap();
    import.install(Bytes::from_static(b"\x01")).unwrap();
    machine.begin_checkpoint(Bytes::from_static(b"\x01")).unwrap()().unwrap();
    drop(machine);

    for replica in [open(dir.path()).0, other] {
        assert_eq!(replica.apply(&[end.clone(), end.clone()]), [&b""[..], INCOMPLETE]);
        assert_eq!(timestamps(&replica), [10, 20]);
        assert!(replica.auxiliary.encode().is_empty());
    }
}

#[test]
fn an_abandoned_scrape_expires_and_is_never_applied() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let series = create(&machine);
    let [part, end] = two_commands(ID, &record(series, 10), &record(series, 20));
    let later = commands(ScrapeId { began_ms: 200_000, ..ID }, &[record(series, 5)], 1).end;

    machine.apply(&[part, later]);
    assert!(machine.auxiliary.encode().is_empty());
    assert_eq!(machine.apply(&[end]), [INCOMPLETE]);
    assert_eq!(timestamps(&machine), [5]);
}

#[test]
fn a_stale_reference_of_a_sample_or_a_fence_refuses_the_whole_scrape() {
    let dir = tempfile::tempdir().unwrap();
    let (machine, _) = open(dir.path());
    let records = [record(create(&machine), 10), record(SeriesRef(77), 10)];
    let apply =
        |records: &[Bytes], sample_records| machine.apply(&[commands(ID, records, sample_records).end]).remove(0);

    let responses = decode_response(&apply(&records, 2), 2).unwrap();
    let unknown: Vec<_> = responses.iter().map(|it| AppendResponse::decode(it).unwrap().unknown_refs).collect();
    assert_eq!(unknown, [vec![], vec![0]]);
    machine.apply(&[fence::census(1)]);
    let routed = records.clone().map(|record| fence::routed(1, 0, record));
    assert_eq!(fence::refusal(&apply(&[routed[0].clone(), records[1].clone()], 1)), Some(Refusal::Epoch(1)));
    assert!(timestamps(&machine).is_empty());

    apply(&routed, 1);
    assert_eq!(timestamps(&machine), [10], "a marker may have a stale reference");
}
