//! Tests of the Google and Azure stores: their endpoints, their authentication and their conditional writes.

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Response, header};
use parking_lot::Mutex;
use pharos_test_server::{Body, TestServer, respond};

use super::open;
use super::s3_settings::self_signed_service;
use crate::object::{Bucket, ClaimError, PutOutcome};

/// Starts a mock service that holds at most one object and refuses to overwrite it if a request has the `condition`
/// header.
async fn service(condition: (&'static str, &'static str), exists: u16) -> TestServer {
    let object = Arc::new(Mutex::new(None::<Bytes>));
    TestServer::start_reading(move |request: &Parts, body: &Bytes| {
        let mut object = object.lock();
        let is_conditional = request.headers.get(condition.0).is_some_and(|value| value == condition.1);
        match (&request.method, object.clone()) {
            (&Method::PUT, Some(_)) if is_conditional => build_response(exists, Bytes::new()),
            (&Method::PUT, _) => {
                *object = Some(body.clone());
                build_response(200, Bytes::new())
            }
            (_, Some(bytes)) => build_response(200, bytes),
            (_, None) => build_response(404, Bytes::new()),
        }
    })
    .await
}

pub(super) fn build_response(status: u16, bytes: Bytes) -> Response<Body> {
    let length = bytes.len();
    let mut response = respond(status, "application/octet-stream", bytes);
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_LENGTH, length.into());
    headers.insert(header::ETAG, HeaderValue::from_static("\"1\""));
    headers.insert(header::LAST_MODIFIED, HeaderValue::from_static("Mon, 02 Jan 2006 15:04:05 GMT"));
    response
}

async fn creates_once(bucket: &Bucket) {
    assert_eq!(bucket.create("a", Bytes::from_static(b"first")).await.unwrap(), PutOutcome::New);
    assert_eq!(bucket.create("a", Bytes::from_static(b"second")).await.unwrap(), PutOutcome::Existed);
    assert_eq!(bucket.get("a").await.unwrap(), "first");
}

#[tokio::test]
async fn google_writes_are_conditional_on_the_generation() {
    let server = service(("x-goog-if-generation-match", "0"), 412).await;
    // This account needs no token, so no token service is contacted.
    let account = serde_json::json!({
        "gcs_base_url": format!("http://{}", server.address),
        "disable_oauth": true,
        "client_email": "",
        "private_key": "",
        "private_key_id": "",
    });
    let environment = [("GOOGLE_SERVICE_ACCOUNT_KEY", &*account.to_string()), ("GOOGLE_ALLOW_HTTP", "true")];
    creates_once(&open("gs://metrics/prod", &environment).unwrap()).await;
    assert_eq!(server.requests()[0].uri.path(), "/metrics/prod%2Fa");
}

#[tokio::test]
async fn azure_requests_are_signed_with_the_account_key() {
    let server = service(("if-none-match", "*"), 409).await;
    let endpoint = format!("http://{}/team", server.address);
    let environment =
        [("AZURE_STORAGE_ACCOUNT", "team"), ("AZURE_STORAGE_KEY", "a2V5"), ("AZURE_STORAGE_ENDPOINT", &endpoint)];
    creates_once(&open("az://metrics/prod", &environment).unwrap()).await;
    assert_eq!(server.requests()[0].uri.path(), "/team/metrics/prod/a");
    assert!(server.last_header("authorization").starts_with("SharedKey team:"));
}

#[tokio::test]
async fn a_bucket_that_is_not_there_is_named_as_the_reason() {
    let server = TestServer::start(|_| build_response(404, Bytes::new())).await;
    let endpoint = format!("http://{}/team", server.address);
    let environment =
        [("AZURE_STORAGE_ACCOUNT", "team"), ("AZURE_STORAGE_KEY", "a2V5"), ("AZURE_STORAGE_ENDPOINT", &endpoint)];
    let refused = open("az://metrics", &environment).unwrap().claim("aa", "m").await.unwrap_err();
    assert!(matches!(refused, ClaimError::NoBucket), "{refused}");
}

#[tokio::test]
async fn google_and_azure_trust_a_self_signed_certificate_in_ssl_cert_file() {
    let (server, certificate) = self_signed_service().await;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("ca.pem").display().to_string();
    std::fs::write(&file, certificate).unwrap();
    let endpoint = format!("https://{}", server.address);
    // Neither account needs a token, so no token service is contacted.
    let account = serde_json::json!({
        "gcs_base_url": endpoint,
        "disable_oauth": true,
        "client_email": "",
        "private_key": "",
        "private_key_id": "",
    })
    .to_string();
    let environment = [
        ("SSL_CERT_FILE", file.as_str()),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", account.as_str()),
        ("AZURE_STORAGE_ACCOUNT", "team"),
        ("AZURE_STORAGE_KEY", "a2V5"),
        ("AZURE_STORAGE_ENDPOINT", endpoint.as_str()),
    ];
    for url in ["gs://metrics", "az://metrics"] {
        open(url, &environment).unwrap().get("a").await.unwrap();
    }
}
