//! Tests of the TLS handshake: the name that it sends, and the error when it cannot succeed.

use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::*;

const NAME: &str = "svc.example";

/// Has a certificate only for clients that ask for [`NAME`], like an ingress.
#[derive(Debug)]
struct ByName(Arc<CertifiedKey>);

impl ResolvesServerCert for ByName {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        (hello.server_name() == Some(NAME)).then(|| self.0.clone())
    }
}

async fn ingress(world: &World) -> TestServer {
    let authority = Authority::new();
    world.fs.write("/ca.pem", authority.pem());
    let (cert, key) = authority.issue(NAME);
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
    let certified = CertifiedKey::new(vec![CertificateDer::from_pem_slice(cert.as_bytes()).unwrap()], key);
    let mut config = server_config().with_no_client_auth().with_cert_resolver(Arc::new(ByName(Arc::new(certified))));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    TestServer::start_tls(config, |_| respond(200, "text/plain", "ok")).await
}

#[tokio::test]
async fn the_configured_server_name_is_sent_in_the_handshake() {
    let world = world();
    let server = ingress(&world).await;
    assert!(get(&world.client("{tls_config: {insecure_skip_verify: true}}"), &server.url("/")).await.is_err());
    for (tls, enable_http2, version) in [
        ("ca_file: /ca.pem", true, http::Version::HTTP_2),
        ("insecure_skip_verify: true", true, http::Version::HTTP_2),
        ("ca_file: /ca.pem", false, http::Version::HTTP_11),
    ] {
        let yaml = format!("{{tls_config: {{{tls}, server_name: {NAME}}}, enable_http2: {enable_http2}}}");
        assert_eq!(get(&world.client(&yaml), &server.url("/")).await, Ok(200), "{yaml}");
        assert_eq!(server.requests().last().unwrap().version, version);
    }
    assert_eq!(server.last_header("host"), server.address.to_string());
}

#[tokio::test]
async fn the_configured_server_name_is_sent_through_proxies() {
    let world = world();
    let server = ingress(&world).await;
    let url = Url::parse("https://somewhere.invalid/").unwrap();
    let client = |proxy: String| {
        world.client(&format!("{{proxy_url: '{proxy}', tls_config: {{ca_file: /ca.pem, server_name: {NAME}}}}}"))
    };
    let (socks, _, _serving) = socks_proxy(server.address).await;
    assert_eq!(get(&client(format!("socks5://{socks}")), &url).await, Ok(200));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(format!("http://u:p@{}", listener.local_addr().unwrap()));
    let proxy = async {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
        }
        assert!(head.starts_with("CONNECT somewhere.invalid:443 ") && head.contains("Basic dTpw"), "{head}");
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        tokio::io::copy_bidirectional(&mut stream, &mut TcpStream::connect(server.address).await.unwrap()).await
    };
    tokio::select! {
        status = get(&client, &url) => assert_eq!(status, Ok(200)),
        closed = proxy => panic!("the tunnel was closed: {closed:?}"),
    }
}

#[tokio::test]
async fn the_error_for_a_server_without_a_common_cipher_suite_lists_the_requirements() {
    const HANDSHAKE_FAILURE: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = Url::parse(&format!("https://{}/", listener.local_addr().unwrap())).unwrap();
    let server = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(&HANDSHAKE_FAILURE).await.unwrap();
        stream
    };
    let client = world().client("{}");
    let (outcome, _open) = tokio::join!(get(&client, &url), server);
    let error = outcome.unwrap_err();
    assert!(error.contains("HandshakeFailure (the server must support TLS 1.3, or TLS 1.2 with ECDHE"), "{error}");
}
