//! Tests against loopback servers: which hosts receive credentials, which certificates are accepted, and what errors
//! say.

mod behind_firewall;
mod server_name;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::HeaderMap;
use pharos_config::load::parse;
use pharos_fs::InMemory;
use pharos_model::clock::ManualClock;
use pharos_test_server::{TestServer, redirect, respond};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::*;

struct World {
    fs: Arc<InMemory>,
    clock: Arc<ManualClock>,
    context: ClientContext,
}

fn world() -> World {
    let fs = Arc::new(InMemory::default());
    let clock = Arc::new(ManualClock::at(1_000_000));
    let context = ClientContext {
        fs: fs.clone(),
        clock: clock.clone(),
        proxies: EnvironmentProxies::default(),
        user_agent: HeaderValue::from_static("Pharos/test"),
        servers: None,
    };
    World { fs, clock, context }
}

impl World {
    fn client(&self, yaml: &str) -> HttpClient {
        self.try_client(yaml).unwrap_or_else(|e| panic!("{yaml}: {e}"))
    }

    fn try_client(&self, yaml: &str) -> Result<HttpClient, ClientError> {
        let config = parse(yaml).unwrap_or_else(|e| panic!("{yaml}: {e}")).unwrap_or_default();
        HttpClient::new(config, self.context.clone())
    }
}

async fn get(client: &HttpClient, url: &Url) -> Result<u16, String> {
    client.get(url, &HeaderMap::new()).await.map(|response| response.status().as_u16()).map_err(|e| e.to_string())
}

async fn ok_server() -> TestServer {
    TestServer::start(|_| respond(200, "text/plain", "ok")).await
}

#[tokio::test]
async fn credentials_become_the_authorization_header() {
    let server = ok_server().await;
    for (yaml, header) in [
        ("{basic_auth: {username: Aladdin, password: open sesame}}", "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="),
        ("{basic_auth: {username: u}}", "Basic dTo="),
        ("{bearer_token: x}", "Bearer x"),
        ("{authorization: {credentials: y}}", "Bearer y"),
        ("{authorization: {type: Token, credentials: z}}", "Token z"),
        ("{}", ""),
    ] {
        assert_eq!(get(&world().client(yaml), &server.url("/")).await, Ok(200));
        assert_eq!(server.last_header("authorization"), header, "{yaml}");
    }
    assert_eq!(server.last_header("user-agent"), "Pharos/test");
}

#[tokio::test]
async fn credentials_of_the_request_go_before_configured_ones() {
    let server = ok_server().await;
    let client = world().client("{basic_auth: {username: u}}");
    let own = HeaderMap::from_iter([(AUTHORIZATION, HeaderValue::from_static("Bearer own"))]);
    client.send(Method::POST, &server.url("/"), &own, Bytes::new()).await.unwrap();
    let sent = server.requests().remove(0);
    assert_eq!(sent.headers.get_all(AUTHORIZATION).iter().collect::<Vec<_>>(), ["Bearer own"]);
}

#[tokio::test]
async fn a_secret_file_is_read_again_when_it_changes() {
    let world = world();
    let server = ok_server().await;
    world.fs.write("/pw", "one\n");
    world.fs.write("/key", " k1 ");
    let client = world.client("{authorization: {credentials_file: /pw}, http_headers: {X-Key: {files: [/key]}}}");
    get(&client, &server.url("/")).await.unwrap();
    assert_eq!((server.last_header("authorization"), server.last_header("x-key")), ("Bearer one".into(), "k1".into()));
    world.fs.write("/pw", "two\n");
    world.fs.write("/key", "k2");
    get(&client, &server.url("/")).await.unwrap();
    assert_eq!((server.last_header("authorization"), server.last_header("x-key")), ("Bearer two".into(), "k2".into()));
    world.fs.remove("/pw");
    let url = server.url("/");
    assert_eq!(
        get(&client, &url).await,
        Err(format!(
            "Get \"{url}\": unable to read authorization credentials: unable to read file /pw: open /pw: entity not found"
        ))
    );
}

#[tokio::test]
async fn configured_headers_are_sent_with_all_their_values() {
    let server = ok_server().await;
    let client = world().client("{http_headers: {X-A: {values: [one, two], secrets: [three]}}}");
    get(&client, &server.url("/")).await.unwrap();
    let sent = server.requests().remove(0);
    let values: Vec<_> = sent.headers.get_all("x-a").iter().map(|v| v.to_str().unwrap()).collect();
    assert_eq!(values, ["one", "two", "three"]);
}

#[tokio::test]
async fn credentials_may_hold_any_letter() {
    let world = world();
    let server = ok_server().await;
    world.fs.write("/pw", "p:\u{e4} ss\n");
    let client = world.client("{basic_auth: {username: u, password_file: /pw}}");
    assert_eq!(get(&client, &server.url("/")).await, Ok(200));
    assert_eq!(server.last_header("authorization"), "Basic dTpwOsOkIHNz");
    let client = world.client("{authorization: {type: Token, credentials_file: /pw}}");
    assert_eq!(get(&client, &server.url("/")).await, Ok(200));
    assert_eq!(server.requests()[1].headers["authorization"].as_bytes(), "Token p:\u{e4} ss".as_bytes());
}

#[tokio::test]
async fn redirects_take_credentials_to_the_same_host_only() {
    let other = ok_server().await;
    let port = other.address.port();
    let server = TestServer::start(move |request| match request.uri.path() {
        "/near" => redirect("/metrics"),
        "/port" => redirect(format!("http://127.0.0.1:{port}/metrics")),
        "/far" => redirect(format!("http://localhost:{port}/metrics")),
        _ => respond(200, "text/plain", "ok"),
    })
    .await;
    let headers = "http_headers: {X-Key: {secrets: [k]}, Cookie: {values: [a=b]}}";
    let client = world().client(&format!("{{basic_auth: {{username: u, password: p}}, {headers}}}"));
    for (path, last, sent) in [
        ("/near", &server, ["Basic dTpw", "k", "a=b"]),
        ("/port", &other, ["Basic dTpw", "k", "a=b"]),
        ("/far", &other, ["", "k", ""]),
    ] {
        assert_eq!(get(&client, &server.url(path)).await, Ok(200));
        assert_eq!(["authorization", "x-key", "cookie"].map(|name| last.last_header(name)), sent, "{path}");
    }
    assert_eq!(other.requests().len(), 2);
}

#[tokio::test]
async fn credentials_of_the_url_go_before_configured_ones() {
    let server = ok_server().await;
    let url = Url::parse(&format!("http://u:p@{}/", server.address)).unwrap();
    for (yaml, header) in [("{}", "Basic dTpw"), ("{bearer_token: x}", "Basic dTpw")] {
        assert_eq!(get(&world().client(yaml), &url).await, Ok(200));
        assert_eq!(server.last_header("authorization"), header);
    }
}

#[tokio::test]
async fn a_unix_socket_replaces_the_host() {
    let dir = tempfile::tempdir().unwrap();
    let a = dir.path().join("a");
    let b = dir.path().join("b");
    let _servers = [
        TestServer::start_unix(&a, |_| respond(200, "text/plain", "ok")),
        TestServer::start_unix(&b, |_| respond(404, "text/plain", "none")),
    ];
    let other = ok_server().await;
    let client = world().client("{}");
    let url = other.url("/metrics");
    assert_eq!(get(&client.over_socket(&a), &url).await, Ok(200));
    assert_eq!(get(&client.over_socket(&b), &url).await, Ok(404));
    assert!(get(&client.over_socket(&dir.path().join("c")), &url).await.is_err());
    assert!(other.requests().is_empty());
}

#[tokio::test]
async fn a_zone_selects_the_interface_by_name_or_by_index() {
    let server = ok_server().await;
    let url = server.url("/metrics");
    let fs = Arc::new(InMemory::new([("/proc/net/if_inet6", "fe800000000000000000000000000005 1a 40 20 80    lo\n")]));
    let config = parse("{}").unwrap().unwrap_or_default();
    let client = HttpClient::new(config, ClientContext { fs, ..world().context }).unwrap();
    for (zone, is_reached) in [("lo", true), ("26", true), ("27", false), ("no-such-link", false)] {
        assert_eq!(get(&client.in_zone(zone), &url).await.is_ok(), is_reached, "{zone}");
    }
}

#[tokio::test]
async fn redirects_can_be_left_alone_and_never_loop() {
    let server = TestServer::start(|_| redirect("/again")).await;
    assert_eq!(get(&world().client("{follow_redirects: false}"), &server.url("/")).await, Ok(302));
    let url = server.url("/loop");
    assert_eq!(get(&world().client("{}"), &url).await, Err(format!("Get \"{url}\": stopped after 10 redirects")));
    assert_eq!(server.requests().len(), 1 + 1 + REDIRECTS_MAX);
}

#[tokio::test]
async fn a_refused_connection_reads_as_in_go_and_hides_the_password() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    let url = Url::parse(&format!("http://u:hunter2@{address}/metrics")).unwrap();
    let error = get(&world().client("{}"), &url).await.unwrap_err();
    assert_eq!(
        error,
        format!("Get \"http://u:xxxxx@{address}/metrics\": dial tcp {address}: connect: connection refused")
    );
}

#[test]
fn a_client_is_printed_without_secrets() {
    let yaml = "{basic_auth: {username: u, password: hunter2}, http_headers: {X-Key: {secrets: [hunter2]}}, \
                proxy_url: 'http://u:hunter2@p', proxy_connect_header: {X: [hunter2]}}";
    let shown = format!("{:?}", world().client(yaml));
    assert!(!shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_key_that_is_none_is_not_repeated() {
    for yaml in ["{tls_config: {cert: hunter2, key: hunter2}}", "{tls_config: {ca: hunter2}}"] {
        let error = world().try_client(yaml).unwrap_err().to_string();
        assert!(error.starts_with("unable to load specified"), "{error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

fn form_of(body: &[u8]) -> BTreeMap<String, String> {
    let url = Url::parse(&format!("http://form/?{}", std::str::from_utf8(body).unwrap())).unwrap();
    url.query_pairs().into_owned().collect()
}

/// Starts a token server that counts its responses. It rejects credentials in the header unless `header_allowed` is
/// set.
async fn token_server(header_allowed: bool) -> (TestServer, Arc<AtomicUsize>) {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    let server = TestServer::start_reading(move |request, body| {
        let form = form_of(body);
        let in_header = request.headers.get("authorization").is_some_and(|v| v == "Basic aWQ6aHVudGVyMg==");
        let is = |name: &str, value: &str| form.get(name).is_some_and(|found| found == value);
        let in_form = is("client_id", "id") && is("client_secret", "hunter2");
        if !(is("grant_type", "client_credentials") && is("scope", "a b") && is("audience", "x")) {
            return respond(400, "application/json", "{}");
        }
        if !(in_header && header_allowed || in_form) {
            return respond(401, "application/json", "{\"error\": \"hunter2\"}");
        }
        let n = counter.fetch_add(1, Ordering::SeqCst) + 1;
        let body = format!("{{\"access_token\": \"t{n}\", \"token_type\": \"bearer\", \"expires_in\": 60}}");
        respond(200, "application/json", body)
    })
    .await;
    (server, count)
}

fn oauth2(url: &Url, secret: &str) -> String {
    format!(
        "{{oauth2: {{client_id: id, client_secret: {secret}, token_url: '{url}', scopes: [a, b], endpoint_params: {{audience: x}}}}}}"
    )
}

#[tokio::test]
async fn a_token_is_fetched_once_and_again_before_it_expires() {
    let world = world();
    let server = ok_server().await;
    let (tokens, fetched) = token_server(true).await;
    let client = world.client(&oauth2(&tokens.url("/token"), "hunter2"));
    let url = server.url("/");
    let (a, b) = tokio::join!(get(&client, &url), get(&client, &url));
    assert_eq!((a, b), (Ok(200), Ok(200)));
    assert_eq!((fetched.load(Ordering::SeqCst), server.last_header("authorization")), (1, "Bearer t1".into()));
    world.clock.advance(Duration::from_secs(49));
    get(&client, &url).await.unwrap();
    assert_eq!(fetched.load(Ordering::SeqCst), 1);
    world.clock.advance(Duration::from_secs(1));
    get(&client, &url).await.unwrap();
    assert_eq!((fetched.load(Ordering::SeqCst), server.last_header("authorization")), (2, "Bearer t2".into()));
}

#[tokio::test]
async fn token_servers_that_want_credentials_in_the_form_get_them() {
    let server = ok_server().await;
    let (tokens, _) = token_server(false).await;
    get(&world().client(&oauth2(&tokens.url("/token"), "hunter2")), &server.url("/")).await.unwrap();
    assert_eq!(server.last_header("authorization"), "Bearer t1");
}

#[tokio::test]
async fn a_signed_statement_gets_a_token_too() {
    let world = world();
    let server = ok_server().await;
    let tokens = TestServer::start_reading(|request, body| {
        let form = form_of(body);
        let claims = form["assertion"].split('.').nth(1).and_then(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
        let claims: serde_json::Value = serde_json::from_slice(&claims.unwrap()).unwrap();
        let is_for_us = claims["aud"] == format!("http://{}", request.headers["host"].to_str().unwrap());
        let is_right = is_for_us
            && form["grant_type"] == "own:name"
            && form["resource"] == "r"
            && !form.contains_key("client_secret")
            && !request.headers.contains_key("authorization");
        respond(if is_right { 200 } else { 400 }, "application/json", "{\"access_token\": \"t\"}")
    })
    .await;
    world.fs.write("/key.pem", include_str!("testdata/rsa.pem"));
    let oauth2 = |params: &str| {
        let grant = "grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer', client_certificate_key_file: /key.pem";
        let url = tokens.url("/");
        let url = url.as_str().trim_end_matches('/');
        format!("{{oauth2: {{client_id: id, token_url: '{url}', {grant}, endpoint_params: {{{params}}}}}}}")
    };
    let url = server.url("/");
    assert_eq!(get(&world.client(&oauth2("grant_type: 'own:name', resource: r")), &url).await, Ok(200));
    assert_eq!(server.last_header("authorization"), "Bearer t");
    let error = get(&world.client(&oauth2("assertion: mine")), &url).await.unwrap_err();
    assert!(error.ends_with("oauth2: cannot fetch token: cannot overwrite parameter \"assertion\""), "{error}");
}

#[tokio::test]
async fn the_error_of_a_rejected_token_request_omits_the_response_body() {
    let server = ok_server().await;
    let (tokens, _) = token_server(true).await;
    let url = server.url("/");
    let error = get(&world().client(&oauth2(&tokens.url("/token"), "wrong")), &url).await;
    assert_eq!(error, Err(format!("Get \"{url}\": oauth2: cannot fetch token: 401 Unauthorized")));
    assert!(server.requests().is_empty());
}

#[tokio::test]
async fn requests_go_through_the_proxy_unless_the_host_is_excepted() {
    let proxy = ok_server().await;
    let server = ok_server().await;
    let client = world().client(&format!("{{proxy_url: '{}'}}", proxy.url("/")));
    get(&client, &Url::parse("http://somewhere.invalid/metrics").unwrap()).await.unwrap();
    assert_eq!(proxy.requests()[0].uri, "http://somewhere.invalid/metrics");
    let client = world().client(&format!("{{proxy_url: '{}', no_proxy: '127.0.0.1'}}", proxy.url("/")));
    get(&client, &server.url("/")).await.unwrap();
    assert_eq!((proxy.requests().len(), server.requests().len()), (1, 1));
}

#[tokio::test]
async fn proxies_of_the_environment_are_used_only_if_configured() {
    let proxy = ok_server().await;
    let mut world = world();
    let url = proxy.url("/").to_string();
    world.context.proxies = EnvironmentProxies::from_lookup(|name| match name {
        "http_proxy" => Some(url.clone()),
        "NO_PROXY" => Some("other.invalid".into()),
        _ => None,
    });
    let target = Url::parse("http://somewhere.invalid/metrics").unwrap();
    get(&world.client("{proxy_from_environment: true}"), &target).await.unwrap();
    assert_eq!(proxy.requests().len(), 1);
    assert!(get(&world.client("{}"), &Url::parse("http://127.0.0.1:1/").unwrap()).await.is_err());
    assert_eq!(proxy.requests().len(), 1);
}

/// Starts a SOCKS5 proxy that forwards every connection to `server`. It records the credentials and the requested
/// destination of each connection.
async fn socks_proxy(server: SocketAddr) -> (SocketAddr, Arc<Mutex<Vec<String>>>, JoinSet<io::Result<()>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut serving = JoinSet::new();
    let requests = Arc::<Mutex<Vec<String>>>::default();
    let seen = requests.clone();
    serving.spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (mut client, _) = listener.accept().await?;
            let seen = seen.clone();
            connections.spawn(async move {
                let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
                let [_, _, method]: [u8; 3] = read_bytes(&mut client, 3).await?.try_into().unwrap();
                client.write_all(&[5, method]).await?;
                let mut user = String::new();
                if method == 2 {
                    let length = read_bytes(&mut client, 2).await?[1];
                    user = text(read_bytes(&mut client, length.into()).await?) + ":";
                    let length = client.read_u8().await?;
                    user += &(text(read_bytes(&mut client, length.into()).await?) + "@");
                    client.write_all(&[1, 0]).await?;
                }
                assert_eq!(read_bytes(&mut client, 4).await?, [5, 1, 0, 3], "a name is asked for");
                let length = client.read_u8().await?;
                let host = text(read_bytes(&mut client, length.into()).await?);
                let port = client.read_u16().await?;
                seen.lock().push(format!("{user}{host}:{port}"));
                client.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).await?;
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(server).await?).await
            });
        }
    });
    (address, requests, serving)
}

async fn read_bytes(from: &mut TcpStream, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    from.read_exact(&mut bytes).await?;
    Ok(bytes)
}

#[tokio::test]
async fn a_socks_proxy_receives_unresolved_host_names() {
    let server = ok_server().await;
    let (proxy, requests, _serving) = socks_proxy(server.address).await;
    let url = |url: &str| Url::parse(url).unwrap();
    let client = world().client(&format!("{{proxy_url: 'socks5://u:p%20w@{proxy}', no_proxy: 'other.invalid'}}"));
    for _ in 0..2 {
        assert_eq!(get(&client, &url("http://u:p@somewhere.invalid/metrics?a=b")).await, Ok(200));
    }
    // Both requests shared one connection. Loopback addresses bypass the proxy once there is a list of exceptions.
    assert_eq!(get(&client, &server.url("/")).await, Ok(200));
    assert_eq!(*requests.lock(), ["u:p w@somewhere.invalid:80"]);
    let sent = server.requests().remove(0);
    assert_eq!(
        (sent.uri.to_string(), &sent.headers["host"]),
        ("/metrics?a=b".into(), &"somewhere.invalid".parse().unwrap())
    );
    assert_eq!(sent.headers["authorization"], "Basic dTpw");
}

#[tokio::test]
async fn tls_goes_through_a_socks_proxy_of_the_environment() {
    let mut world = world();
    let authority = Authority::new();
    world.fs.write("/ca.pem", authority.pem());
    let server = authority.server("somewhere.invalid", None).await;
    let (proxy, requests, _serving) = socks_proxy(server.address).await;
    let name = format!("socks5h://{proxy}");
    world.context.proxies =
        EnvironmentProxies::from_lookup(|variable| (variable == "HTTPS_PROXY").then(|| name.clone()));
    let client = world.client("{proxy_from_environment: true, tls_config: {ca_file: /ca.pem}}");
    assert_eq!(get(&client, &Url::parse("https://somewhere.invalid/").unwrap()).await, Ok(200));
    assert_eq!(*requests.lock(), ["somewhere.invalid:443"]);
    let error = get(&client, &Url::parse("https://elsewhere.invalid/").unwrap()).await.unwrap_err();
    assert!(error.contains("certificate"), "{error}");
}

#[tokio::test]
async fn a_socks_proxy_that_is_not_there_fails_requests_and_not_the_configuration() {
    let gone = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let client = world().client(&format!("{{proxy_url: 'socks5://{gone}'}}"));
    let error = get(&client, &Url::parse("http://somewhere.invalid/").unwrap()).await.unwrap_err();
    assert!(error.contains("SOCKS error"), "{error}");
}

#[tokio::test]
async fn a_socks_proxy_may_have_exceptions_for_all_hosts() {
    let proxy = ok_server().await;
    let server = ok_server().await;
    for exceptions in ["*", "any"] {
        let client = world().client(&format!("{{proxy_url: 'socks5://{}', no_proxy: '{exceptions}'}}", proxy.address));
        assert_eq!(get(&client, &server.url("/")).await, Ok(200), "{exceptions}");
    }
    assert_eq!(proxy.requests().len(), 0);
}

#[tokio::test]
async fn a_proxy_of_an_older_socks_fails_requests_with_its_name_and_not_the_configuration() {
    let proxy = ok_server().await;
    let server = ok_server().await;
    for scheme in ["socks4", "socks4a"] {
        let client = world().client(&format!("{{proxy_url: '{scheme}://{}'}}", proxy.address));
        let error = get(&client, &server.url("/")).await.unwrap_err();
        assert!(
            error.ends_with(&format!("the proxy speaks {scheme}, and only HTTP and SOCKS5 are supported")),
            "{error}"
        );
    }
    assert_eq!((proxy.requests().len(), server.requests().len()), (0, 0));
}

fn server_config() -> rustls::ConfigBuilder<rustls::ServerConfig, rustls::WantsVerifier> {
    let builder = rustls::ServerConfig::builder_with_provider(Arc::new(crypto_provider()));
    builder.with_safe_default_protocol_versions().unwrap()
}

/// Starts a server that presents the given certificate even if rustls considers it invalid.
async fn server_with(cert: &str, key: &str) -> TestServer {
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(cert.as_bytes()).unwrap()];
    let shown = rustls::sign::SingleCertAndKey::from(rustls::sign::CertifiedKey::new(chain, key));
    let config = server_config().with_no_client_auth().with_cert_resolver(Arc::new(shown));
    TestServer::start_tls(config, |_| respond(200, "text/plain", "ok")).await
}

/// A certificate authority that issues test certificates.
struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap() }
    }

    fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Returns a certificate and key for a name, in PEM format.
    fn issue(&self, name: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    async fn server(&self, name: &str, clients: Option<&Self>) -> TestServer {
        let (cert, key) = self.issue(name);
        let builder = server_config();
        let builder = match clients {
            None => builder.with_no_client_auth(),
            Some(clients) => {
                let mut roots = rustls::RootCertStore::empty();
                roots.add(CertificateDer::from_pem_slice(clients.pem().as_bytes()).unwrap()).unwrap();
                let provider = Arc::new(crypto_provider());
                let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
                builder.with_client_cert_verifier(verifier)
            }
        };
        let chain = vec![CertificateDer::from_pem_slice(cert.as_bytes()).unwrap()];
        let config = builder.with_single_cert(chain, PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap()).unwrap();
        TestServer::start_tls(config, |_| respond(200, "text/plain", "ok")).await
    }
}

#[tokio::test]
async fn a_server_is_trusted_by_its_authority_and_name() {
    let world = world();
    let authority = Authority::new();
    world.fs.write("/ca.pem", authority.pem());
    let by_address = authority.server("127.0.0.1", None).await;
    let by_name = authority.server("example.com", None).await;
    for (yaml, server, trusted) in [
        ("{tls_config: {ca_file: /ca.pem}}", &by_address, true),
        ("{tls_config: {ca_file: /ca.pem}, enable_http2: false}", &by_address, true),
        ("{tls_config: {ca_file: /ca.pem, min_version: TLS13}}", &by_address, true),
        ("{tls_config: {ca_file: /ca.pem, max_version: TLS12}}", &by_address, true),
        ("{}", &by_address, false),
        ("{tls_config: {ca_file: /ca.pem}}", &by_name, false),
        ("{tls_config: {ca_file: /ca.pem, server_name: example.com}}", &by_name, true),
        ("{tls_config: {ca_file: /ca.pem, server_name: example.org}}", &by_name, false),
        ("{tls_config: {insecure_skip_verify: true}}", &by_name, true),
    ] {
        let outcome = get(&world.client(yaml), &server.url("/")).await;
        assert_eq!(outcome.is_ok(), trusted, "{yaml}: {outcome:?}");
        if let Err(error) = outcome {
            assert!(error.contains("certificate"), "{error}");
        }
    }
}

#[tokio::test]
async fn a_client_shows_its_certificate() {
    let world = world();
    let authority = Authority::new();
    let server = authority.server("127.0.0.1", Some(&authority)).await;
    let (cert, key) = authority.issue("client");
    for (path, text) in [("/ca.pem", authority.pem()), ("/cert.pem", cert), ("/key.pem", key)] {
        world.fs.write(path, text);
    }
    let with = world.client("{tls_config: {ca_file: /ca.pem, cert_file: /cert.pem, key_file: /key.pem}}");
    assert_eq!(get(&with, &server.url("/")).await, Ok(200));
    assert!(get(&world.client("{tls_config: {ca_file: /ca.pem}}"), &server.url("/")).await.is_err());
}

#[tokio::test]
async fn a_changed_authority_is_noticed() {
    let world = world();
    let old = Authority::new();
    let new = Authority::new();
    let server = new.server("127.0.0.1", None).await;
    world.fs.write("/ca.pem", old.pem());
    let client = world.client("{tls_config: {ca_file: /ca.pem}}");
    assert!(get(&client, &server.url("/")).await.is_err());
    world.fs.write("/ca.pem", new.pem());
    assert_eq!(get(&client, &server.url("/")).await, Ok(200));
}

/// Returns a self-signed certificate and its key, like those that `openssl req -x509` creates.
fn self_signed(names: &[&str], is_ca: IsCa) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    params.is_ca = is_ca;
    (params.self_signed(&key).unwrap().pem(), key.serialize_pem())
}

#[tokio::test]
async fn a_certificate_may_be_its_own_authority() {
    let world = world();
    let authority = Authority::new();
    for (cert, key) in [
        self_signed(&["127.0.0.1"], IsCa::Ca(BasicConstraints::Unconstrained)),
        self_signed(&["127.0.0.1"], IsCa::NoCa),
        authority.issue("127.0.0.1"),
    ] {
        let server = server_with(&cert, &key).await;
        world.fs.write("/ca.pem", cert);
        assert_eq!(get(&world.client("{tls_config: {ca_file: /ca.pem}}"), &server.url("/")).await, Ok(200));
        world.fs.write("/ca.pem", self_signed(&["127.0.0.1"], IsCa::Ca(BasicConstraints::Unconstrained)).0);
        let other = get(&world.client("{tls_config: {ca_file: /ca.pem}}"), &server.url("/")).await;
        assert!(other.unwrap_err().contains("certificate"));
    }
}

#[tokio::test]
async fn a_certificate_that_is_its_own_authority_has_a_name_and_an_end() {
    let world = world();
    let mut past = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    past.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    past.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let key = KeyPair::generate().unwrap();
    let past = (past.self_signed(&key).unwrap().pem(), key.serialize_pem());
    for ((cert, key), problem) in [
        (self_signed(&["example.com"], IsCa::Ca(BasicConstraints::Unconstrained)), "not valid for name"),
        (past, "expired"),
    ] {
        let server = server_with(&cert, &key).await;
        world.fs.write("/ca.pem", cert);
        let error = get(&world.client("{tls_config: {ca_file: /ca.pem}}"), &server.url("/")).await.unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

/// A version 1 certificate, without extensions, as older versions of `openssl x509 -req` create.
const VERSION_1_CERT: &str = "\
-----BEGIN CERTIFICATE-----
MIIBJTCBywIUO+w1NXRTManyX3DucPhRJqAcn+wwCgYIKoZIzj0EAwIwFDESMBAG
A1UEAwwJMTI3LjAuMC4xMCAXDTI2MTIxOTE4MTQ0OVoYDzIxMjYxMTI1MTgxNDQ5
WjAUMRIwEAYDVQQDDAkxMjcuMC4wLjEwWTATBgcqhkjOPQIBBggqhkjOPQMBBwNC
AARuu5Rv1I4kP1zD9nKOBn9PBAbL9C0r2ou3Rb1gPp+yLW8Y9q8Oidvo7nVTF48g
RNp80EF2pVQFNbQcSWYPS9a6MAoGCCqGSM49BAMCA0kAMEYCIQCtEgkY6782FYz9
exPBhEFkxnCS7Voj8VIixNjGNZ5gxgIhAJBaZZt2pt5NWEU2h6YMlXh+OhULGmTw
UMFrNzoZ8rXg
-----END CERTIFICATE-----\n";

#[tokio::test]
async fn certificates_of_version_1_serve_where_nobody_looks_at_them() {
    let world = world();
    let key = KeyPair::generate().unwrap().serialize_pem();
    let server = server_with(VERSION_1_CERT, &key).await;
    world.fs.write("/cert.pem", VERSION_1_CERT);
    world.fs.write("/key.pem", key);
    for more in
        ["max_version: TLS12", "max_version: TLS10", "min_version: TLS13", "cert_file: /cert.pem, key_file: /key.pem"]
    {
        let yaml = format!("{{tls_config: {{insecure_skip_verify: true, {more}}}}}");
        assert_eq!(get(&world.client(&yaml), &server.url("/")).await, Ok(200), "{more}");
    }
    assert!(get(&world.client("{}"), &server.url("/")).await.unwrap_err().contains("certificate"));
}

#[test]
fn a_key_of_another_certificate_is_refused() {
    let world = world();
    let authority = Authority::new();
    world.fs.write("/cert.pem", authority.issue("a").0);
    world.fs.write("/key.pem", authority.issue("a").1);
    let error = world.try_client("{tls_config: {cert_file: /cert.pem, key_file: /key.pem}}").unwrap_err();
    assert_eq!(error.to_string(), "unable to load specified client key: private key does not match public key");
}
