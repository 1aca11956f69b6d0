mod clouds;
mod conflict;
mod credentials;
mod multipart;
mod retries;
mod s3_settings;
mod seaweed;

use std::sync::Arc;

use object_store::memory::InMemory;
use pharos_fs::Disk;
use prometheus::Registry;

use super::faults::{Faults, FaultyStore, Operation};
use super::*;
use crate::test_node::memory_bucket;

fn metrics() -> ObjectMetrics {
    ObjectMetrics::register(&Registry::new()).unwrap()
}

fn open(url: &str, environment: &[(&str, &str)]) -> Result<Bucket, UrlError> {
    // Tests must never query the instance metadata service for credentials.
    let environment = environment
        .iter()
        .chain(&[("AWS_EC2_METADATA_DISABLED", "true")])
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Bucket::open(url, environment, Arc::new(Disk), metrics())
}

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "k"), ("AWS_SECRET_ACCESS_KEY", "s")];

/// Opens `s3://bucket` with static keys.
fn open_s3(endpoint: &str, variables: &[(&str, &str)]) -> Result<Bucket, UrlError> {
    open("s3://bucket", &[&[("AWS_ENDPOINT_URL", endpoint)], &KEYS[..], variables].concat())
}

/// Checks the behavior that every kind of store must have.
async fn conforms(bucket: &Bucket) {
    bucket.put("a/b.x", Bytes::from_static(b"one")).await.unwrap();
    bucket.put("a/b.x", Bytes::from_static(b"three")).await.unwrap();
    assert_eq!(bucket.get("a/b.x").await.unwrap(), "three");
    assert_eq!(bucket.size("a/b.x").await.unwrap(), 5);
    assert_eq!(bucket.get_ranges("a/b.x", &[0..2, 3..5]).await.unwrap(), ["th", "ee"]);
    assert_eq!(bucket.create("a/c.x", Bytes::from_static(b"first")).await.unwrap(), PutOutcome::New);
    assert_eq!(bucket.create("a/c.x", Bytes::from_static(b"second")).await.unwrap(), PutOutcome::Existed);
    assert_eq!(bucket.get("a/c.x").await.unwrap(), "first");
    let mut upload = bucket.upload("a/d.x");
    let piece = vec![7_u8; UPLOAD_PART_BYTES / 3];
    for _ in 0..7 {
        upload.write(&piece).await.unwrap();
    }
    upload.finish().await.unwrap();
    assert_eq!(bucket.size("a/d.x").await.unwrap(), piece.len() as u64 * 7);
    assert_eq!(bucket.get_range("a/d.x", 8_388_600..8_388_620).await.unwrap(), vec![7; 20]);
    assert_eq!(bucket.list("a").await.unwrap(), ["a/b.x", "a/c.x", "a/d.x"]);
    bucket.delete("a/b.x").await.unwrap();
    bucket.delete("a/b.x").await.unwrap();
    assert!(matches!(bucket.get("a/b.x").await, Err(ObjectError::NotFound { .. })));
}

#[tokio::test]
async fn a_directory_conforms() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = open(&format!("file://{}/made/on/demand", dir.path().display()), &[]).unwrap();
    conforms(&bucket).await;
}

#[tokio::test]
async fn an_object_that_is_read_at_once_is_one_operation() {
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    bucket.put("a", Bytes::from_static(b"one")).await.unwrap();
    bucket.get("a").await.unwrap();
    assert_eq!(bucket.metrics.operations("get", "ok"), 1);
}

#[tokio::test]
async fn a_node_removes_its_own_uploads_that_were_cut_off_and_others_when_they_are_old() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = open(&format!("file://{}", dir.path().display()), &[]).unwrap();
    bucket.put("v1/t/data/x-n1-t1.parquet", Bytes::from_static(b"whole")).await.unwrap();
    let folder = dir.path().join("v1/t/data");
    for name in ["y-n1-t3.parquet#1", "y-n2-t3.parquet#1", "x-n1-t1.parquet#12"] {
        std::fs::write(folder.join(name), b"part").unwrap();
    }
    std::fs::write(dir.path().join("another's-n1-t1.x#1"), b"").unwrap();
    let now_ms = Disk.modified_ms(&folder.join("y-n2-t3.parquet#1")).unwrap() + 60_000;
    bucket.remove_abandoned_uploads(1, now_ms);
    assert_eq!(Disk.list(&folder).unwrap(), ["x-n1-t1.parquet", "y-n2-t3.parquet#1"]);
    bucket.remove_abandoned_uploads(1, now_ms + 24 * 3_600_000);
    assert_eq!(Disk.list(&folder).unwrap(), ["x-n1-t1.parquet"]);
    assert_eq!(Disk.list(dir.path()).unwrap(), ["another's-n1-t1.x#1", "v1"]);
}

#[tokio::test]
async fn memory_conforms() {
    conforms(&Bucket::new(Arc::new(InMemory::new()), "some/prefix", metrics())).await;
}

#[tokio::test]
async fn a_large_object_is_written_and_read_in_parts_each_with_its_own_time() {
    let bucket = Bucket::new(Arc::new(InMemory::new()), "", metrics());
    let bytes: Bytes = (0..2 * UPLOAD_PART_BYTES + 5).map(|i| (i / 4096) as u8).collect();
    bucket.put("index", bytes.clone()).await.unwrap();
    assert_eq!(bucket.get("index").await.unwrap(), bytes);
    let requests = |operation| bucket.metrics.operations(operation, "ok");
    assert_eq!((requests("put"), requests("put_part"), requests("get_range")), (0, 3, 3));
}

#[tokio::test]
async fn an_upload_that_cannot_be_completed_leaves_no_parts() {
    let faults = Faults::default();
    let bucket = memory_bucket(Arc::new(FaultyStore { inner: Arc::new(InMemory::new()), faults: faults.clone() }));
    faults.reject(Operation::Write, "index");
    bucket.put("index", Bytes::from(vec![0; UPLOAD_PART_BYTES + 1])).await.unwrap_err();
    assert_eq!(bucket.metrics.operations("abort_multipart", "ok"), 1);
}

#[test]
fn urls_that_name_no_store_are_refused() {
    for url in ["", "data", "file:relative", "file://relative", "s3://", "gs://", "ftp://bucket/x", "http://host/x"] {
        assert!(matches!(open(url, &[]), Err(UrlError::Unknown(_))), "{url}");
    }
}

#[test]
fn an_endpoint_with_http_is_taken_from_the_environment() {
    for name in ["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"] {
        let environment = [
            (name, "http://127.0.0.1:9"),
            ("AWS_ACCESS_KEY_ID", "k"),
            ("AWS_SECRET_ACCESS_KEY", "s"),
            ("AWS_PAGER", ""),
        ];
        let bucket = open("s3://bucket/some/prefix", &environment).unwrap();
        assert_eq!(bucket.path("a/b").unwrap().as_ref(), "some/prefix/a/b");
    }
}

#[test]
fn the_text_of_an_error_names_object_and_cause() {
    let error = ObjectError::Sync { key: "a/b".to_owned(), source: std::io::Error::other("disk is gone") };
    assert_eq!(ReadError::from(error).to_string(), "object store: object a/b cannot be made durable: disk is gone");
}

#[tokio::test]
async fn keys_with_the_special_characters_of_a_tenant_id_are_listed_as_written() {
    let dir = tempfile::tempdir().unwrap();
    let bucket = open(&format!("file://{}", dir.path().display()), &[]).unwrap();
    let key = "v1/a!-_.*'()/00000/data/0-1-l0-n1-t1.idx";
    bucket.put(key, Bytes::from_static(b"x")).await.unwrap();
    assert_eq!(bucket.directories("v1").await.unwrap(), ["a!-_.*'()"]);
    assert_eq!(bucket.list("v1").await.unwrap(), [key]);
    assert_eq!(bucket.get(key).await.unwrap(), "x");
}
