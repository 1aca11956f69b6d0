//! Tests that a changed credentials file takes effect without a reload.

use pharos_http_client::cloud::Clouds;
use pharos_test_server::{TestServer, respond};
use tokio::sync::watch;

use super::super::Discovery;
use super::mock_service::Service;
use super::{await_failures, job, options, write};

const TOKEN: &str = "authorization: {credentials_file: 'FILE'}";
const AWS: &str = "endpoint: 'SERVER', region: r";
/// The environment variable that names the file, and the file's contents.
type File = (&'static str, &'static str);
const PLAIN: File = ("", "SECRET");
const AWS_KEYS: File = ("AWS_SHARED_CREDENTIALS_FILE", "[default]\naws_access_key_id=SECRET\naws_secret_access_key=s");
const GOOGLE_USER: File = (
    "GOOGLE_APPLICATION_CREDENTIALS",
    r#"{"type": "authorized_user", "client_id": "c", "client_secret": "s", "refresh_token": "SECRET"}"#,
);
const SCALEWAY: &str = "api_url: 'SERVER', role: instance, access_key: SCWXXXXXXXXXXXXXXXXX, \
                        project_id: cb334986-b054-4725-9d3a-30850fdc6015";

/// For each mechanism: its name, its configuration in two parts, and the credentials file. Kubernetes and Marathon have
/// their own tests.
const MECHANISMS: &[(&str, &str, &str, File)] = &[
    (
        "azure",
        "subscription_id: s",
        "authentication_method: WorkloadIdentity",
        ("AZURE_FEDERATED_TOKEN_FILE", "SECRET"),
    ),
    ("consul", TOKEN, "server: 'ADDRESS'", PLAIN),
    ("digitalocean", TOKEN, "", PLAIN),
    ("docker", TOKEN, "host: 'SERVER'", PLAIN),
    ("dockerswarm", TOKEN, "host: 'SERVER', role: nodes", PLAIN),
    ("ec2", AWS, "", AWS_KEYS),
    ("ecs", AWS, "", AWS_KEYS),
    ("elasticache", AWS, "", AWS_KEYS),
    ("eureka", TOKEN, "server: 'SERVER'", PLAIN),
    ("gce", "project: p", "zone: z", GOOGLE_USER),
    ("hetzner", TOKEN, "role: hcloud", PLAIN),
    ("http", TOKEN, "url: 'SERVER'", PLAIN),
    ("ionos", TOKEN, "datacenter_id: d", PLAIN),
    ("kuma", TOKEN, "server: 'SERVER'", PLAIN),
    ("lightsail", AWS, "", AWS_KEYS),
    ("linode", TOKEN, "", PLAIN),
    ("mq", AWS, "", AWS_KEYS),
    ("msk", AWS, "", AWS_KEYS),
    ("nomad", TOKEN, "server: 'SERVER'", PLAIN),
    ("puppetdb", TOKEN, "url: 'SERVER', query: q", PLAIN),
    ("rds", AWS, "", AWS_KEYS),
    ("scaleway", SCALEWAY, "secret_key_file: 'FILE'", PLAIN),
    ("stackit", TOKEN, "endpoint: 'SERVER', project: p", PLAIN),
    ("uyuni", TOKEN, "server: 'SERVER', username: u, password: p", PLAIN),
    ("vultr", TOKEN, "", PLAIN),
];

#[tokio::test]
async fn a_changed_file_of_credentials_is_used() {
    let (requests, mut seen) = watch::channel(String::new());
    let server = TestServer::start_reading(move |request, body| {
        let parts = request.headers.values().map(|value| value.as_bytes()).chain([&body[..]]);
        requests.send_modify(|text| text.extend(parts.map(String::from_utf8_lossy)));
        // The token is already expired, so that the next refresh needs a new one.
        respond(200, "application/json", r#"{"access_token": "t", "expires_in": 0}"#)
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    for (mechanism, shared, own, (variable, text)) in MECHANISMS {
        let file = folder.path().join(mechanism).display().to_string();
        let config = format!("{{job_name: k, {mechanism}_sd_configs: [{{refresh_interval: 5ms, {shared}, {own}}}]}}");
        let config = config.replace("SERVER", "http://ADDRESS").replace("ADDRESS", &server.address.to_string());
        let mut options = options().0;
        options.clouds = Clouds::at(server.url("/"), |name| match name {
            "AZURE_TENANT_ID" | "AZURE_CLIENT_ID" => Some("id".to_owned()),
            _ => (name == *variable).then(|| file.clone()),
        });
        let [first, second] = ["first", "second"].map(|which| format!("{which}-of-{mechanism}."));
        write(file.as_ref(), &text.replace("SECRET", &first));
        let discovery = Discovery::start(options);
        discovery.apply(&[job(&config.replace("FILE", &file))]).await;
        seen.wait_for(|text| text.contains(&first)).await.unwrap();
        write(file.as_ref(), &text.replace("SECRET", &second));
        seen.wait_for(|text| text.contains(&second)).await.unwrap();
    }
}

/// A signature does not reveal its key, so this test deletes the file instead of changing it.
#[tokio::test]
async fn a_file_with_a_key_to_sign_is_read_at_each_refresh() {
    let account = r#"service_account_key: '{"credentials": {"iss": "me", "sub": "id", "aud": "a", "kid": "k"}}'"#;
    let stackit = format!("endpoint: 'SERVER/stackit', project: p1, {account}, private_key_path");
    for (mechanism, responses, config) in [
        ("oci", "hosters", "region: us-phoenix-1, tenancy: t, user: u, fingerprint: f, key_file"),
        ("outscale", "outscale", "endpoint: 'SERVER/outscale', access_key: a, secret_key_file"),
        ("stackit", "hosters", &stackit),
    ] {
        let service = Service::start(responses).await;
        let key = tempfile::NamedTempFile::new().unwrap();
        write(key.path(), include_str!("../../../../common/http-client/src/testdata/rsa.pem"));
        let config = config.replace("SERVER", &format!("http://{}", service.server.address));
        let config = format!("[{{refresh_interval: 5ms, {config}: '{}'}}]", key.path().display());
        let (options, registry) = service.options();
        let discovery = Discovery::start(options);
        discovery.apply(&[job(&format!("{{job_name: k, {mechanism}_sd_configs: {config}}}"))]).await;
        discovery.targets().wait_for(|sets| !sets["k"].is_empty()).await.unwrap();
        drop(key);
        await_failures(&registry, mechanism, "k").await;
    }
}
