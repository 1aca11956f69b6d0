//! Tests of readers that leave out the scrapes which follow them.

use super::*;
use crate::record::{AppendLimits, AppendRecordBuilder, AppendResponse, SeriesRef};

fn create(node: &TestNode) -> Vec<SeriesRef> {
    let mut record = AppendRecordBuilder::new(tenant(), AppendLimits::NONE);
    record.create_series_only(true);
    for name in ["a", "b"] {
        record.push_fresh(&labels(&[("__name__", name)]), 1, 0.0);
    }
    AppendResponse::decode(&node.partition.apply(&record.finish())).unwrap().fresh.into_iter().flatten().collect()
}

fn scrape(node: &TestNode, series: &[SeriesRef], ts: i64) {
    let record = |series: &SeriesRef| {
        let mut record = AppendRecordBuilder::new(tenant(), AppendLimits::NONE);
        record.push_known(*series, ts, 1.0);
        record.finish()
    };
    let records: Vec<_> = series.iter().map(record).collect();
    node.partition.apply_scrape(&records, records.len(), |_| i64::MIN);
}

/// Returns the newest timestamp of each series that has samples, as an instant query finds it.
async fn newest(reader: &PartitionReader) -> Vec<i64> {
    let request = SelectRequest { newest_only: true, ..request(Vec::new(), TimeRange::ALL) };
    let mut selection = reader.select(&request).await.unwrap();
    let mut samples = SampleColumns::default();
    let mut found = Vec::new();
    while let Some(batch) = selection.next_batch().await.unwrap() {
        for i in 0..batch.len() {
            found.extend(batch.samples(i, &mut samples).unwrap().ts.last().copied());
        }
    }
    found
}

#[tokio::test]
async fn a_reader_sees_only_the_scrapes_that_preceded_it() {
    let node = TestNode::new();
    let series = create(&node);
    let before_all = node.reader().without_later_scrapes();
    scrape(&node, &series, 10);
    let after_first = node.reader().without_later_scrapes();
    // A retry must not hide the samples that it repeats.
    scrape(&node, &series, 10);
    scrape(&node, &series[1..], 20);

    assert!(newest(&before_all).await.is_empty());
    drop(before_all);
    assert_eq!(newest(&after_first).await, [10, 10]);
    assert_eq!(newest(&node.reader()).await, [10, 20]);
}

#[tokio::test]
async fn samples_whose_results_may_be_cached_are_not_hidden() {
    let node = TestNode::new();
    let series = create(&node);
    let reader = node.reader().without_later_scrapes();
    scrape(&node, &series, 10);
    scrape(&node, &series, 20);

    node.reader().changes_since(&tenant(), 15, None).await.unwrap();
    assert_eq!(newest(&reader).await, [10, 10]);
}
