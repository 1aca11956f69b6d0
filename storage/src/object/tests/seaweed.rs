//! Tests against a real S3 service: conformance under normal and adverse conditions, and unfinished uploads.

use std::net::SocketAddr;

use pharos_model::Clock;
use pharos_model::clock::SystemClock;
use pharos_test_server::faulty_proxy::FaultyProxy;
use pharos_test_server::seaweed::{Seaweed, environment};

use super::{Bucket, UPLOAD_PART_BYTES, conforms, open};

fn open_at(address: SocketAddr, prefix: &str) -> Bucket {
    let environment = environment(address);
    let environment = environment.each_ref().map(|(name, value)| (*name, value.as_str()));
    open(&format!("s3://test/{prefix}"), &environment).unwrap()
}

async fn conforms_at(address: SocketAddr, prefix: &str) {
    conforms(&open_at(address, prefix)).await;
}

#[tokio::test]
async fn a_real_s3_service_conforms() {
    let folder = tempfile::tempdir().unwrap();
    let Some(service) = Seaweed::start(folder.path()) else { return };
    conforms_at(service.address, "some/prefix").await;
    let proxy = FaultyProxy::start(service.address);
    for round in 0..5 {
        conforms_at(proxy.address, &format!("faulty/{round}")).await;
    }
    assert!(proxy.faults().iter().map(|(_, count)| count).sum::<u64>() > 10, "{:?}", proxy.faults());
}

#[tokio::test]
async fn a_real_s3_service_lists_and_aborts_unfinished_uploads() {
    let folder = tempfile::tempdir().unwrap();
    let Some(service) = Seaweed::start(folder.path()) else { return };
    let bucket = open_at(service.address, "some/prefix");
    let mut upload = bucket.upload("v1/a/00001/data/x.parquet");
    upload.write(&vec![7; UPLOAD_PART_BYTES + 1]).await.unwrap();
    let config = bucket.multipart.as_ref().unwrap();
    let client = config.connect().unwrap();
    let unfinished = async || client.list("some/prefix/v1/", None).await.unwrap().uploads;
    let [listed] = &unfinished().await[..] else { panic!("the service does not list exactly one upload") };
    assert_eq!(listed.key, "some/prefix/v1/a/00001/data/x.parquet");

    // Older versions of SeaweedFS report no start time. Such an upload may be in progress, so it must be left alone.
    let is_dated = listed.initiated_ms().is_some();
    let now_ms = SystemClock::default().now_ms();
    for (hours, is_aborted) in [(23, false), (25, is_dated), (26, is_dated)] {
        bucket.abort_abandoned_uploads(now_ms + hours * 3_600_000).await;
        assert_eq!(bucket.metrics.operations("list_multipart", "error"), 0);
        assert_eq!(bucket.metrics.operations("abort_multipart", "ok"), u64::from(is_aborted), "after {hours} hours");
    }
    if !is_dated {
        client.abort(listed).await.unwrap();
    }
    assert!(unfinished().await.is_empty());
}
