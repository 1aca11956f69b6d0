//! Tests of the settings for S3: a private certificate authority, the addressing style and encryption.

use pharos_test_server::TestServer;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::pki_types::PrivateKeyDer;

use super::clouds::build_response;
use super::*;

/// Starts a service with a certificate like that of `openssl req -x509`, and returns it with the certificate in PEM.
pub(super) async fn self_signed_service() -> (TestServer, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(pharos_http_client::crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::Pkcs8(key.serialize_der().into()));
    let server =
        TestServer::start_tls(tls.unwrap(), |_| build_response(200, Bytes::from_static(b"<Page></Page>"))).await;
    (server, certificate.pem())
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_through_the_variable_or_the_profile() {
    let (server, certificate) = self_signed_service().await;
    let folder = tempfile::tempdir().unwrap();
    let [bundle, config] = ["ca.pem", "config"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&bundle, certificate).unwrap();
    std::fs::write(&config, format!("[default]\nca_bundle = {bundle}\n")).unwrap();
    let endpoint = server.url("/").to_string();

    for variable in [("AWS_CA_BUNDLE", &*bundle), ("AWS_CONFIG_FILE", &*config), ("SSL_CERT_FILE", &*bundle)] {
        let bucket = open_s3(&endpoint, &[variable]).unwrap();
        bucket.put("a", Bytes::new()).await.unwrap();
        bucket.get("a").await.unwrap();
        bucket.abort_abandoned_uploads(0).await;
        assert_eq!(bucket.metrics.operations("list_multipart", "ok"), 1);
    }
    let error = with_causes(&open_s3(&endpoint, &[]).unwrap().get("a").await.unwrap_err());
    assert!(error.contains("invalid peer certificate") && !error.contains("retries"), "{error}");
    let error = with_causes(&open_s3(&endpoint, &[("AWS_CA_BUNDLE", &config)]).unwrap_err());
    assert!(error.contains("no PEM certificate"), "{error}");
}

#[tokio::test]
async fn virtual_hosted_style_puts_the_bucket_in_front_of_the_endpoint() {
    // The mock acts as a proxy, so that the host name is not resolved.
    let proxy = TestServer::start(|_| build_response(200, Bytes::new())).await;
    let url = proxy.url("/");
    let variables = [("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"), ("AWS_PROXY_URL", url.as_str())];
    open_s3("http://store.invalid", &variables).unwrap().get("a").await.unwrap();
    assert_eq!(proxy.requests()[0].uri, "http://bucket.store.invalid/a");
}

#[tokio::test]
async fn every_kind_of_write_requests_server_side_encryption() {
    let server = TestServer::start(|_| build_response(200, "<R><UploadId>1</UploadId><ETag>1</ETag></R>".into())).await;
    let variables = [("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"), ("AWS_SSE_KMS_KEY_ID", "alias/metrics")];
    let bucket = open_s3(server.url("/").as_str(), &variables).unwrap();
    bucket.put("a", Bytes::new()).await.unwrap();
    bucket.create("b", Bytes::new()).await.unwrap();
    bucket.put("c", vec![0; UPLOAD_PART_BYTES + 1].into()).await.unwrap();
    for request in &server.requests()[..3] {
        assert_eq!(request.headers["x-amz-server-side-encryption"], "aws:kms");
        assert_eq!(request.headers["x-amz-server-side-encryption-aws-kms-key-id"], "alias/metrics");
    }
    open_s3(server.url("/").as_str(), &[("AWS_SERVER_SIDE_ENCRYPTION", "yes")]).unwrap_err();
}
