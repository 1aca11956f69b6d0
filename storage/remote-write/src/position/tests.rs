use pharos_model::TimeRange;

use super::*;

fn recipient(destination: &str) -> Recipient {
    Recipient { tenant: TenantId::anonymous(), destination: destination.to_owned() }
}

fn apply(positions: &Positions, destination: &str, change: Change) -> Verdict {
    positions.apply(&Record { recipient: recipient(destination), change }.encode())
}

fn next(positions: &Positions, sent_round: u64, watermark_ms: i64) -> Verdict {
    apply(positions, "a", Change::Next { sent_round, watermark_ms })
}

/// Records samples as late where necessary, in the same way as a replica does when it appends them.
fn take(positions: &Positions, samples: &[(&str, i64)]) {
    let tenant = TenantId::anonymous();
    let Some(mut noting) = positions.noting() else { return };
    let watermark = noting.watermark(&tenant);
    let behind = samples.iter().filter(|(_, ts)| *ts <= watermark);
    let behind: Vec<_> = behind.map(|(labels, ts)| (labels.as_bytes().to_vec(), *ts)).collect();
    noting.note(&tenant, &behind);
}

fn range(start_ms: i64, end_ms: i64) -> TimeRange {
    TimeRange { start_ms, end_ms }
}

#[test]
fn a_round_sends_samples_that_missed_the_previous_round() {
    let positions = Positions::default();
    take(&positions, &[("x", 5)]);
    assert_eq!(next(&positions, 0, 10), Verdict::Outdated, "nobody gets anything yet");
    assert_eq!(apply(&positions, "a", Change::Begin { watermark_ms: 10 }), Verdict::Applied);
    assert_eq!(apply(&positions, "a", Change::Begin { watermark_ms: 99 }), Verdict::Outdated, "it goes on");
    assert!(positions.get(&recipient("a")).unwrap().is_empty());
    take(&positions, &[("x", 7), ("x", 9), ("y", 10), ("z", 11)]);
    assert_eq!(next(&positions, 0, 20), Verdict::Applied);
    let position = positions.get(&recipient("a")).unwrap();
    assert_eq!((position.sent_ms, position.watermark_ms), (10, 20));
    let of = |labels: &str| position.resend.of_series(labels.as_bytes());
    assert_eq!((of("x"), of("y"), of("z")), (Some(range(7, 9)), Some(range(10, 10)), None));
    take(&positions, &[("z", 20)]);
    assert_eq!(next(&positions, 0, 30), Verdict::Outdated, "another leader said so before");
    assert_eq!(next(&positions, 1, 5), Verdict::Applied);
    let position = positions.get(&recipient("a")).unwrap();
    assert_eq!((position.sent_ms, position.watermark_ms), (20, 20), "a watermark does not fall");
    assert_eq!(position.resend.of_series(b"z"), Some(range(20, 20)));
    assert_eq!(next(&positions, 2, 20), Verdict::Applied);
    assert!(positions.get(&recipient("a")).unwrap().is_empty());
    assert_eq!(apply(&positions, "a", Change::End), Verdict::Applied);
    assert_eq!((positions.get(&recipient("a")), positions.noting().is_none()), (None, true));
}

#[test]
fn more_late_series_than_are_noted_are_known_by_their_times() {
    let mut behind = Behind::default();
    let series = |i: i64| format!("{i:0>1000}").into_bytes();
    (0..900).for_each(|i| behind.add(&series(i), i));
    assert_eq!((behind.series_count(), behind.of_series(&series(7))), (900, Some(range(7, 7))));
    (900..2000).for_each(|i| behind.add(&series(i), i));
    assert!(behind.has_overflown() && behind.series_count() == 0);
    assert_eq!(behind.of_series(b"any"), Some(range(0, 1999)));
    assert_eq!(behind.range(), Some(range(0, 1999)));
}

#[test]
fn positions_come_back_from_their_bytes() {
    let positions = Positions::default();
    assert!(positions.encode().is_empty());
    apply(&positions, "a", Change::Begin { watermark_ms: i64::MAX });
    apply(&positions, "b", Change::Begin { watermark_ms: -5 });
    take(&positions, &[("x", i64::MIN), ("x", i64::MAX), ("y", -7)]);
    apply(&positions, "b", Change::Next { sent_round: 0, watermark_ms: 12 });
    take(&positions, &[("y", 3)]);
    let bytes = positions.encode();
    let back = Positions::decode(&bytes).unwrap();
    assert_eq!(back.encode(), bytes);
    for name in ["a", "b"] {
        assert_eq!(back.get(&recipient(name)), positions.get(&recipient(name)));
    }
    for length in 1..bytes.len() {
        // Input that is truncated exactly between the entries of two destinations is still valid.
        let Ok(part) = Positions::decode(&bytes[..length]) else { continue };
        assert!(part.recipients().len() < 2, "{length}");
    }
}

#[test]
fn a_damaged_record_changes_nothing() {
    let positions = Positions::default();
    let record = Record { recipient: recipient("a"), change: Change::Begin { watermark_ms: 1 } }.encode();
    for length in 0..record.len() {
        assert_eq!(positions.apply(&record[..length]), Verdict::Malformed);
    }
    assert_eq!(positions.apply(&[&record[..], b"x"].concat()), Verdict::Malformed);
    assert_eq!(positions.apply(&record), Verdict::Applied);
}

#[test]
fn a_partition_has_a_bounded_number_of_destinations() {
    let positions = Positions::default();
    let begin = |i: usize| apply(&positions, &i.to_string(), Change::Begin { watermark_ms: 1 });
    assert!((0..DESTINATIONS_MAX).all(|i| begin(i) == Verdict::Applied));
    assert_eq!(begin(DESTINATIONS_MAX), Verdict::TooManyDestinations);
    assert_eq!(begin(0), Verdict::Outdated);
}

#[test]
fn data_of_the_first_version_is_readable() {
    let record = include_bytes!("../../testdata/record.1");
    let change = Change::Next { sent_round: 3, watermark_ms: 1000 };
    assert_eq!(Record::decode(record), Ok(Record { recipient: recipient("a"), change }));
    let bytes = include_bytes!("../../testdata/positions.1");
    let positions = Positions::decode(bytes).unwrap();
    let position = positions.get(&recipient("a")).unwrap();
    assert_eq!((position.round, position.sent_ms, position.watermark_ms), (3, 500, 1000));
    assert_eq!(position.resend.of_series(b"\x01n\x01v"), Some(range(400, 500)));
    assert_eq!(position.behind.range(), Some(range(0, 0)));
    assert_eq!(positions.encode(), bytes);
}
