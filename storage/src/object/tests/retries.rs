//! Tests of which requests to S3 are retried, and for how long.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use pharos_test_server::TestServer;
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::clouds::build_response;
use super::conflict::request;
use super::*;

/// Starts a service that responds with 503 while `is_down` is set, and opens its bucket.
async fn service(is_down: &Arc<AtomicBool>) -> (TestServer, Bucket) {
    let is_down = Arc::clone(is_down);
    let status = move || if is_down.load(Ordering::SeqCst) { 503 } else { 200 };
    let server = TestServer::start(move |_| build_response(status(), Bytes::from_static(b"text"))).await;
    let bucket = open_s3(server.url("/").as_str(), &[]).unwrap();
    (server, bucket)
}

#[tokio::test]
async fn reads_and_writes_outlast_an_outage_that_a_health_check_reports() {
    let is_down = Arc::new(AtomicBool::new(false));
    let (_server, bucket) = service(&is_down).await;
    bucket.get("a").await.unwrap();
    is_down.store(true, Ordering::SeqCst);
    let outage = async {
        let error = with_causes(&bucket.for_health_checks().get("a").await.unwrap_err());
        assert!(error.contains("503"), "{error}");
        tokio::time::sleep(Duration::from_secs(3)).await;
        is_down.store(false, Ordering::SeqCst);
    };
    let (read, written, ()) = tokio::join!(bucket.get("a"), bucket.put("a", Bytes::new()), outage);
    assert_eq!(read.unwrap(), "text");
    written.unwrap();
}

#[tokio::test]
async fn an_outage_delays_neither_the_start_nor_the_shutdown() {
    let is_down = Arc::new(AtomicBool::new(false));
    let (_first, starting) = service(&is_down).await;
    let (_second, stopping) = service(&is_down).await;
    stopping.get("a").await.unwrap();
    is_down.store(true, Ordering::SeqCst);
    stopping.begin_shutdown();
    // A write would otherwise be retried for four minutes.
    let writes = async { tokio::join!(starting.put("a", Bytes::new()), stopping.put("a", Bytes::new())) };
    let (first, second) = tokio::time::timeout(Duration::from_secs(120), writes).await.unwrap();
    assert!(ClaimError::from(first.unwrap_err()).is_outage() && second.is_err());
}

#[tokio::test]
async fn cut_responses_are_retried_in_every_step_of_an_upload() {
    const DOCUMENT: &str = "<Result><UploadId>1</UploadId><ETag>1</ETag></Result>";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = open_s3(&format!("http://{}", listener.local_addr().unwrap()), &[]).unwrap();
    let mut documents = 0;
    let serve = async {
        loop {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let Some((method, _)) = request(&mut stream).await else { continue };
            documents += usize::from(method != "PUT");
            let sent = if method != "PUT" && documents % 2 == 1 { &DOCUMENT[..10] } else { DOCUMENT };
            let head = format!("HTTP/1.1 200 OK\r\nETag: 1\r\nConnection: close\r\nContent-Length: {}", DOCUMENT.len());
            // The client may close the connection without reading a body that it does not need.
            let _ = stream.write_all(format!("{head}\r\n\r\n{sent}").as_bytes()).await;
        }
    };
    let work = async {
        bucket.put("a", vec![0; UPLOAD_PART_BYTES + 1].into()).await.unwrap();
        assert!(bucket.list("a").await.unwrap().is_empty());
    };
    tokio::select! {
        () = serve => {}
        () = work => {}
    }
    assert_eq!(documents, 6, "the start, the completion and the listing are each sent twice");
}

/// Downloads an object whose first response is cut after two bytes. The next response is the given one.
async fn resumed_download(status_and_headers: &str, body: &str) -> Result<Bytes, ObjectError> {
    const HEADERS: &str = "ETag: 1\r\nLast-Modified: Mon, 02 Jan 2006 15:04:05 GMT\r\nConnection: close";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = open_s3(&format!("http://{}", listener.local_addr().unwrap()), &[]).unwrap();
    let responses = [
        format!("HTTP/1.1 200 OK\r\n{HEADERS}\r\nContent-Length: 4\r\n\r\nte"),
        format!("HTTP/1.1 {status_and_headers}\r\n{HEADERS}\r\nContent-Length: {}\r\n\r\n{body}", body.len()),
    ];
    let serve = async {
        for response in responses {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            request(&mut stream).await.unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    };
    let (read, ()) = tokio::join!(bucket.get("a"), serve);
    read
}

#[tokio::test]
async fn a_resumed_download_must_continue_where_it_was_cut() {
    let resumed = resumed_download("206 Partial Content\r\nContent-Range: bytes 2-3/4", "xt").await;
    assert_eq!(resumed.unwrap(), "text");
    for head in ["200 OK", "206 Partial Content\r\nContent-Range: bytes 0-3/4"] {
        let error = with_causes(&resumed_download(head, "text").await.unwrap_err());
        assert!(error.contains("starts at byte 2"), "{error}");
    }
}

#[tokio::test]
async fn a_deletion_that_is_throttled_inside_a_successful_response_is_retried() {
    let requests = AtomicUsize::new(0);
    let server = TestServer::start(move |_| {
        let result = match requests.fetch_add(1, Ordering::SeqCst) {
            0 => "<Error><Key>a</Key><Code>SlowDown</Code><Message>Slow down</Message></Error>",
            _ => "<Deleted><Key>a</Key></Deleted>",
        };
        build_response(200, format!("<DeleteResult>{result}</DeleteResult>").into())
    })
    .await;
    open_s3(server.url("/").as_str(), &[]).unwrap().delete("a").await.unwrap();
    assert_eq!(server.requests().len(), 2);
}

#[tokio::test]
async fn a_request_that_the_service_does_not_implement_is_not_retried() {
    let server = TestServer::start(|_| build_response(501, Bytes::new())).await;
    let error = with_causes(&open_s3(server.url("/").as_str(), &[]).unwrap().delete("a").await.unwrap_err());
    assert!(error.contains("501 Not Implemented"), "{error}");
    assert_eq!(server.requests().len(), 1);
}
