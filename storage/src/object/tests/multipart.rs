//! Tests of unfinished uploads against a mock of Amazon S3.

use http::Method;
use pharos_test_server::{TestServer, respond};

use super::*;

/// 2026-01-02T00:00:00Z.
const NOW_MS: i64 = 1_767_312_000_000;
const DAY_AGO: &str = "<Initiated>2026-01-01T00:00:00.000Z</Initiated>";

fn upload(key: &str, id: &str, initiated: &str) -> String {
    format!("<Upload><Key>{key}</Key><UploadId>{id}</UploadId><Owner><ID>o</ID></Owner>{initiated}</Upload>")
}

fn page(uploads: &[String], next: Option<(&str, &str)>) -> String {
    let is_truncated = next.is_some();
    let (key, id) = next.unwrap_or_default();
    let uploads = uploads.concat();
    format!(
        r#"<?xml version="1.0" encoding="UTF-8"?>
        <ListMultipartUploadsResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/">
          <Bucket>bucket</Bucket><NextKeyMarker>{key}</NextKeyMarker><NextUploadIdMarker>{id}</NextUploadIdMarker>
          <IsTruncated>{is_truncated}</IsTruncated>{uploads}
        </ListMultipartUploadsResult>"#
    )
}

/// Runs one search and returns the requests that the service received.
async fn search(server: &TestServer) -> (Bucket, Vec<String>) {
    let endpoint = format!("http://{}", server.address);
    let environment = [
        ("AWS_ENDPOINT_URL_S3", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "k"),
        ("AWS_SECRET_ACCESS_KEY", "s"),
        ("AWS_REGION", "eu-west-1"),
        ("AWS_USER_AGENT", "configured"),
    ];
    let bucket = open("s3://bucket/p", &environment).unwrap();
    bucket.abort_abandoned_uploads(NOW_MS).await;
    (bucket, server.requests().iter().map(|request| format!("{} {}", request.method, request.uri)).collect())
}

#[tokio::test]
async fn own_uploads_of_a_day_ago_are_aborted_on_all_pages() {
    let first = [
        upload("p/v1/a", "taken", DAY_AGO),
        upload("p/v1/b", "young", "<Initiated>2026-01-01T00:00:00.001Z</Initiated>"),
    ];
    let second =
        [upload("p/v1/c", "ageless", ""), upload("p/v1/d", "old", DAY_AGO), upload("q/v1/e", "other", DAY_AGO)];
    let server = TestServer::start(move |request| match (&request.method, request.uri.query().unwrap()) {
        (&Method::GET, query) if query.contains("marker") => respond(200, "text/xml", page(&second, None)),
        (&Method::GET, _) => respond(200, "text/xml", page(&first, Some(("p/v1/b", "young")))),
        (_, "uploadId=taken") => respond(404, "text/xml", ""),
        _ => respond(204, "text/xml", ""),
    })
    .await;
    let (bucket, requests) = search(&server).await;
    let expected = [
        "GET /bucket/?uploads&prefix=p%2Fv1%2F",
        "DELETE /bucket/p/v1/a?uploadId=taken",
        "GET /bucket/?uploads&prefix=p%2Fv1%2F&key-marker=p%2Fv1%2Fb&upload-id-marker=young",
        "DELETE /bucket/p/v1/d?uploadId=old",
    ];
    assert_eq!(requests, expected);
    let counted = [("list_multipart", "ok"), ("abort_multipart", "ok"), ("abort_multipart", "not_found")];
    assert_eq!(counted.map(|(operation, outcome)| bucket.metrics.operations(operation, outcome)), [2, 1, 1]);
}

#[tokio::test]
async fn a_listing_has_the_region_and_the_options_of_the_store_and_is_not_repeated_when_denied() {
    let server = TestServer::start(|_| respond(403, "text/xml", "<Error><Code>AccessDenied</Code></Error>")).await;
    let (bucket, requests) = search(&server).await;
    assert_eq!((requests.len(), bucket.metrics.operations("list_multipart", "error")), (1, 1));
    assert!(server.last_header("authorization").contains("/eu-west-1/s3/aws4_request"));
    assert_eq!(server.last_header("user-agent"), "configured");
}

#[tokio::test]
async fn a_listing_without_end_is_given_up() {
    let same = TestServer::start(|_| respond(200, "text/xml", page(&[], Some(("a", "1"))))).await;
    assert_eq!(search(&same).await.1.len(), 2);
    let endless = TestServer::start(|request| {
        respond(200, "text/xml", page(&[], Some((&"a".repeat(request.uri.to_string().len()), "1"))))
    })
    .await;
    assert_eq!(search(&endless).await.1.len(), 100);
}

#[tokio::test]
async fn other_stores_are_not_searched() {
    let bucket = memory_bucket(Arc::new(InMemory::new()));
    bucket.abort_abandoned_uploads(NOW_MS).await;
    assert_eq!(["ok", "error"].map(|outcome| bucket.metrics.operations("list_multipart", outcome)), [0, 0]);
}
