use pharos_model::{Matcher, TimeRange};

use crate::read::SampleColumns;
use crate::record::{self, AppendLimits, AppendRecordBuilder, AppendResponse, StartTimestampMode};
use crate::test_histograms::{counter, packed};
use crate::test_node::{TestNode, labels, request, tenant};

/// Appends samples with start timestamps, and returns how many were rejected. Every third hundred are histograms.
fn append(node: &TestNode, times: impl IntoIterator<Item = i64>, value: u32, has_version_7_rules: bool) -> usize {
    let limits = AppendLimits { out_of_order_window_ms: 10_000, max_timestamp_ms: i64::MAX, series_max: 1 };
    let mut record = AppendRecordBuilder::new(tenant(), limits);
    let series = labels(&[("a", "b")]);
    record.use_version_7_rules(has_version_7_rules);
    record.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
    for ts in times {
        match ts / 100 % 3 {
            0 => record.push_fresh_histogram(&series, ts, &packed(&counter(value))),
            _ => record.push_fresh(&series, ts, value.into()),
        }
        record.start_fresh(ts - 1);
    }
    AppendResponse::decode(&node.partition.apply(&record.finish())).unwrap().rejected.len()
}

fn delete(node: &TestNode, start_ms: i64, end_ms: i64) {
    let command = record::delete_series(&tenant(), &[Matcher::equal("a", "b")], TimeRange::new(start_ms, end_ms));
    node.partition.apply(&command.unwrap());
}

/// Returns the timestamp, the value or count, and the start timestamp of each sample.
async fn read(node: &TestNode) -> Vec<(i64, f64, i64)> {
    let mut selection = node.reader().select(&request(Vec::new(), TimeRange::ALL)).await.unwrap();
    let batch = selection.next_batch().await.unwrap().unwrap();
    let mut scratch = SampleColumns::default();
    let read = batch.samples(0, &mut scratch).unwrap();
    let floats = (0..read.ts.len()).map(|i| (read.ts[i], read.values[i], read.start_ts[i]));
    let histograms = (0..read.histogram_ts.len())
        .map(|i| (read.histogram_ts[i], read.histograms[i].count, read.histogram_start_ts[i]));
    let mut samples: Vec<_> = floats.chain(histograms).collect();
    samples.sort_by_key(|(ts, ..)| *ts);
    samples
}

#[tokio::test]
async fn a_series_reads_as_if_its_deleted_samples_had_never_been_written() {
    for (start_ms, end_ms) in [(0, 2_000), (150, 620), (700, 2_000)] {
        let mut node = TestNode::new();
        let expected = TestNode::new();
        // The odd timestamps arrive out of order.
        let times = || (2..1_000).step_by(2).chain((3..1_000).step_by(14));
        let is_deleted = |ts: &i64| (start_ms..=end_ms).contains(ts);
        let again = || (2..1_000).rev().step_by(11).filter(is_deleted);
        assert_eq!(append(&node, times(), 1, true), 0);
        delete(&node, start_ms, end_ms);
        assert_eq!(append(&node, again(), 2, true), 0);

        append(&expected, times().filter(|ts| !is_deleted(ts)), 1, true);
        append(&expected, again(), 2, true);
        assert_eq!(read(&node).await, read(&expected).await);
        node.reopen_partition();
        assert_eq!(read(&node).await, read(&expected).await);
    }
}

#[tokio::test]
async fn a_record_of_an_older_release_is_applied_as_that_release_applied_it() {
    let node = TestNode::new();
    append(&node, [110, 120, 130], 1, false);
    delete(&node, 115, 125);
    assert_eq!(append(&node, [120], 2, false), 1);
    assert_eq!(read(&node).await, [(110, 1.0, 109), (130, 1.0, 129)]);
}
