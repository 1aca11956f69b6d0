//! Black-box tests of `--web.config.file`: passwords and certificates.

use std::path::Path;

use pharos_test_skip::installed;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, binary, eventually, exchange, now_ms, send, write_request};
use crate::pages::rendered;

/// The `Authorization` header for `ann:one`.
const ANN: &str = "Basic YW5uOm9uZQ==";

fn users() -> String {
    format!("basic_auth_users: {{ann: '{}'}}\n", bcrypt::hash("one", 4).unwrap())
}

#[test]
fn a_password_protects_everything_but_the_health_checks_that_are_opened() {
    let folder = tempfile::tempdir().unwrap();
    let web = folder.path().join("web.yml");
    std::fs::write(&web, format!("{}http_server_config: {{headers: {{X-Frame-Options: deny}}}}\n", users())).unwrap();
    let config_file = format!("--web.config.file={}", web.display());
    let node =
        Node::start_in(folder.path(), NO_SCRAPES, &[&config_file, "--web.open-health-checks", "--web.cors.origin=.*"]);
    assert_eq!((node.get("/-/healthy").0, node.get("/-/ready").0), (200, 200));
    for path in
        ["/", "/metrics", "/api/v1/query?query=1", "/federate", "/version", "/assets/main.js", "/no/such", "/-/ready/"]
    {
        let (head, _) = exchange(&format!("GET {path} HTTP/1.1"), &node.address, &[], b"").unwrap();
        assert!(head.starts_with("http/1.1 401") && head.contains("\nwww-authenticate: basic"), "{path}: {head}");
        assert!(head.contains("\nx-frame-options: deny"), "{path}: {head}");
    }
    let body = write_request(&[(&[("__name__", "a")], &[(now_ms(), 1.0)])]);
    assert_eq!(node.post("/api/v1/write", &WRITE_HEADERS, &body).0, 401);
    let with_password = [WRITE_HEADERS.as_slice(), &[("authorization", ANN)]].concat();
    assert_eq!(node.post("/api/v1/write", &with_password, &body).0, 204);
    let wrong = [("authorization", "Basic YW5uOnR3bw==")];
    assert_eq!(send("GET /version HTTP/1.1", &node.address, &wrong, b"").unwrap().0, 401);

    // A browser sends the CORS preflight request without credentials.
    let preflight = [("origin", "https://pages.example"), ("access-control-request-method", "GET")];
    let options =
        |headers: &[(&str, &str)]| exchange("OPTIONS /api/v1/query HTTP/1.1", &node.address, headers, b"").unwrap().0;
    let allowed = options(&preflight);
    assert!(allowed.starts_with("http/1.1 204") && allowed.contains("\naccess-control-allow-headers: "), "{allowed}");
    assert!(options(&[]).starts_with("http/1.1 401"));

    // The command line reads credentials from a file, and the node rereads its own file.
    let client = folder.path().join("client.yml");
    std::fs::write(&client, "basic_auth: {username: ann, password: one}\n").unwrap();
    assert_eq!(query(&node.url(""), "a", &client), Ok("a 1".to_owned()));
    std::fs::write(&client, "basic_auth: {username: ann, password: two}\n").unwrap();
    let refused = query(&node.url(""), "a", &client).unwrap_err();
    assert!(refused.contains("401 Unauthorized: pass --http.config.file=FILE"), "{refused}");
    std::fs::write(&web, "").unwrap();
    assert_eq!(node.number("a", None), Some(1.0));
}

/// Returns the output of `pharos query instant` with whitespace collapsed, or its errors.
fn query(url: &str, expr: &str, client: &Path) -> Result<String, String> {
    let file = format!("--http.config.file={}", client.display());
    let output = binary().args(["query", "instant", &file, url, expr]).output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let last = printed.lines().last().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    if output.status.success() { Ok(last) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

/// A certificate authority that signs certificates for 127.0.0.1.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Writes `NAME.pem` and `NAME.key`.
    fn issue(&self, folder: &Path, name: &str) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
        std::fs::write(folder.join(format!("{name}.pem")), params.signed_by(&key, &self.0).unwrap().pem()).unwrap();
        std::fs::write(folder.join(format!("{name}.key")), key.serialize_pem()).unwrap();
    }

    fn publish(&self, folder: &Path, name: &str) {
        std::fs::write(folder.join(name), self.0.pem()).unwrap();
    }
}

#[test]
fn over_tls_only_known_clients_are_served_and_a_changed_certificate_is_shown_at_once() {
    let own = tempfile::tempdir().unwrap();
    let folder = own.path();
    let authority = Authority::new();
    let stranger = Authority::new();
    authority.publish(folder, "ca.pem");
    stranger.publish(folder, "other-ca.pem");
    authority.issue(folder, "server");
    authority.issue(folder, "client");
    stranger.issue(folder, "stranger");
    std::fs::write(
        folder.join("web.yml"),
        "tls_server_config:\n  cert_file: server.pem\n  key_file: server.key\n  client_auth_type: RequireAndVerifyClientCert\n  client_ca_file: ca.pem\n",
    )
    .unwrap();
    let node =
        Node::launch_in(folder, NO_SCRAPES, &[&format!("--web.config.file={}", folder.join("web.yml").display())]);
    let url = format!("https://{}", node.address);
    let request_as = |client: &str, ca: &str| {
        let file = folder.join("client.yml");
        let tls = format!("tls_config: {{ca_file: {ca}, cert_file: {client}.pem, key_file: {client}.key}}\n");
        std::fs::write(&file, tls).unwrap();
        query(&url, "vector(7)", &file)
    };
    eventually("a client with a certificate is answered", || request_as("client", "ca.pem") == Ok("{} 7".to_owned()));
    let refused = request_as("stranger", "ca.pem").unwrap_err();
    // With TLS 1.3, the client learns of the rejection either while it writes its request or while it waits for the
    // response.
    assert!(["alert", "reset", "closed", "Broken pipe"].iter().any(|text| refused.contains(text)), "{refused}");
    let (status, text) = node.get("/metrics");
    assert_eq!((status, text.trim()), (400, "Client sent an HTTP request to an HTTPS server."));

    stranger.issue(folder, "server");
    assert!(request_as("client", "ca.pem").is_err());
    assert_eq!(request_as("client", "other-ca.pem"), Ok("{} 7".to_owned()));
}

#[test]
fn only_a_verified_certificate_is_an_identity() {
    let own = tempfile::tempdir().unwrap();
    let folder = own.path();
    let authority = Authority::new();
    authority.publish(folder, "ca.pem");
    authority.issue(folder, "server");
    authority.issue(folder, "client");
    Authority::new().issue(folder, "stranger");
    let web = folder.join("web.yml");
    let client = folder.join("client.yml");
    let policy = folder.join("auth.yml");
    let authenticate = |kind: &str| {
        let server = "cert_file: server.pem, key_file: server.key, client_ca_file: ca.pem";
        std::fs::write(&web, format!("tls_server_config: {{{server}, client_auth_type: {kind}}}")).unwrap();
    };
    authenticate("VerifyClientCertIfGiven");
    let flags = ["--web.enable-admin-api", &format!("--web.config.file={}", web.display())];
    let node = Node::launch_in(folder, NO_SCRAPES, &flags);
    let url = format!("https://{}", node.address);
    let query_with_certificate = |certificate: &str| {
        std::fs::write(&client, format!("tls_config: {{ca_file: ca.pem, {certificate}}}")).unwrap();
        query(&url, "vector(7)", &client)
    };
    eventually("the node is ready", || query_with_certificate("").is_ok());
    let grants = "[{roles: [operator]}, {roles: [read], tenants: [a]}]";
    std::fs::write(&policy, format!("identities: [{{name: a, certificate_san: 127.0.0.1, grants: {grants}}}]"))
        .unwrap();
    let flags = [format!("--url={url}"), format!("--http.config.file={}", client.display())];
    let pushed = binary().args(["cluster", "config", "push", "auth.yml"]).arg(&policy).args(flags).output().unwrap();
    assert!(pushed.status.success(), "{pushed:?}");

    assert_eq!(query_with_certificate("cert_file: client.pem, key_file: client.key"), Ok("{} 7".to_owned()));
    assert!(query_with_certificate("").unwrap_err().contains("401"));
    authenticate("RequireAnyClientCert");
    assert!(query_with_certificate("cert_file: stranger.pem, key_file: stranger.key").unwrap_err().contains("401"));
}

#[test]
fn pages_work_over_tls_with_a_password_below_a_prefix() {
    if !installed("chromium") {
        return;
    }
    let own = tempfile::tempdir().unwrap();
    let folder = own.path();
    let authority = Authority::new();
    authority.publish(folder, "ca.pem");
    authority.issue(folder, "server");
    let tls = "tls_server_config: {cert_file: server.pem, key_file: server.key}\n";
    std::fs::write(folder.join("web.yml"), format!("{tls}{}", users())).unwrap();
    let client = folder.join("client.yml");
    std::fs::write(&client, "basic_auth: {username: ann, password: one}\ntls_config: {ca_file: ca.pem}\n").unwrap();
    let config_file = format!("--web.config.file={}", folder.join("web.yml").display());
    let node = Node::launch_in(folder, NO_SCRAPES, &[&config_file, "--web.external-url=https://127.0.0.1/prom/"]);
    let url = format!("https://{}/prom", node.address);
    eventually("it is ready", || query(&url, "vector(7)", &client) == Ok("{} 7".to_owned()));

    let with_password = format!("https://ann:one@{}/prom", node.address);
    let table = rendered(&format!("{with_password}/query?expr=vector(7)"));
    assert!(table.contains("<td>7</td>") || table.contains(">7<"), "{table}");
    let flags = rendered(&format!("{with_password}/flags"));
    assert!(flags.contains("storage.path"), "{flags}");
    assert!(!rendered(&format!("{url}/flags")).contains("storage.path"), "it needs the password");
}
