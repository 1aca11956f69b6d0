//! Tests of samples with future timestamps, as left behind by a clock that was ahead.

use super::*;
use crate::record::RecordTime;

const DAY_MS: i64 = 24 * HOUR_MS;
const NOW_MS: i64 = 100 * HOUR_MS;

/// Appends samples at the proposer time `now_ms`, with an out-of-order window of 0.
fn append_at(partition: &Partition, now_ms: Option<i64>, samples: &[(usize, i64, f64)]) -> AppendResponse {
    let mut builder = AppendRecordBuilder::new(tenant(), limits(0));
    now_ms.into_iter().for_each(|now_ms| builder.set_time(RecordTime::of(now_ms, now_ms)));
    samples.iter().for_each(|&(series, ts, value)| builder.push_fresh(&labels(series), ts, value));
    AppendResponse::decode(&partition.apply(&builder.finish())).unwrap()
}

fn rejections(response: &AppendResponse) -> Vec<RejectReason> {
    response.rejected.iter().map(|rejected| rejected.reason).collect()
}

#[test]
fn samples_of_the_future_keep_none_of_now_out() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_at(&partition, None, &[(0, NOW_MS, 1.0), (0, NOW_MS + DAY_MS, 2.0)]);
    let now = NOW_MS + 15_000;
    assert_eq!(
        rejections(&append_at(&partition, None, &[(0, now, 3.0), (1, now, 3.0)])),
        [RejectReason::OutOfBounds; 2]
    );
    let samples = [(0, now, 3.0), (0, now + 15_000, 4.0), (1, now, 3.0)];
    assert_eq!(rejections(&append_at(&partition, Some(now + 15_000), &samples)), []);
    let again = append_at(&partition, Some(now + 15_000), &samples);
    assert_eq!((again.duplicates, rejections(&again)), (3, vec![]), "a sender may say it twice");
    let other = append_at(&partition, Some(now), &[(0, now, 9.0)]);
    assert_eq!(rejections(&other), [RejectReason::DuplicateTimestamp]);
    let expected = [(NOW_MS, 1.0), (now, 3.0), (now + 15_000, 4.0), (NOW_MS + DAY_MS, 2.0)];
    let read = dump(&partition).into_iter().find(|(series, _)| *series == labels(0));
    assert_eq!(read.unwrap().1, expected.map(|(ts, value): (i64, f64)| (ts, value.to_bits())));
}

#[test]
fn the_time_of_a_record_takes_nothing_that_is_late_today() {
    let dir = tempfile::tempdir().unwrap();
    let partition = open(dir.path()).partition;
    append_at(&partition, Some(NOW_MS), &[(0, NOW_MS, 1.0), (1, NOW_MS + 9_000, 1.0)]);
    let late = append_at(&partition, Some(NOW_MS), &[(0, NOW_MS - 1, 1.0), (1, NOW_MS, 1.0)]);
    assert_eq!(rejections(&late), [RejectReason::OutOfOrder; 2]);
    let old = append_at(&partition, Some(NOW_MS + DAY_MS), &[(2, NOW_MS - 2 * HOUR_MS, 1.0)]);
    assert_eq!(rejections(&old), [RejectReason::OutOfBounds]);
}
