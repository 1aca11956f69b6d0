//! Tests against one mock server on loopback that stands in for all hosting providers. Each provider is served under a
//! path named after its host, or at a configured address. Only those with a configurable address can also be checked
//! with promtool.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use pharos_http_client::cloud::Clouds;
use pharos_test_server::{TestServer, respond};
use pharos_watch::TakeLatest;

use super::super::tests::mock_service::{Service, recorded_responses};
use super::super::tests::promtool::{assert_labels, assert_recorded_labels};
use super::super::tests::{await_failures, job, options};
use super::super::{Discovery, TargetSets};

const RESPONSES: &str = include_str!("../../testdata/hosters/answers.json");

#[tokio::test]
async fn labels_are_those_of_prometheus_and_failures_keep_the_targets() {
    let service = Service::start("hosters").await;
    for (name, config) in [
        ("vultr", "vultr_sd_configs: [{bearer_token: t}]"),
        ("hetzner-hcloud", "hetzner_sd_configs: [{role: hcloud, port: 9100, bearer_token: t}]"),
        ("hetzner-robot", "hetzner_sd_configs: [{role: robot, basic_auth: {username: u, password: p}}]"),
        ("digitalocean-droplets", "digitalocean_sd_configs: [{bearer_token: t}]"),
        ("digitalocean-databases", "digitalocean_sd_configs: [{role: databases, port: 9273, bearer_token: t}]"),
        ("linode", "linode_sd_configs: [{bearer_token: t, tag_separator: ';'}]"),
        ("ionos", "ionos_sd_configs: [{datacenter_id: dc, bearer_token: t}]"),
    ] {
        assert_recorded_labels(service.options().0, &format!("hosters/{name}"), config).await;
        service.assert_lasting(config).await;
    }
    assert!(service.server.requests().iter().all(|request| request.headers.contains_key("authorization")));
}

#[tokio::test]
async fn some_providers_are_queried_at_a_configured_address() {
    let service = Service::start("hosters").await;
    let server = &service.server;
    let url = server.url("");
    let url = url.as_str().trim_end_matches('/');
    let scaleway = format!(
        "api_url: '{url}', access_key: SCWXXXXXXXXXXXXXXXXX, secret_key: 11111111-1111-1111-1111-111111111111, \
         project_id: cb334986-b054-4725-9d3a-30850fdc6015"
    );
    for (name, config) in [
        ("scaleway-instance", format!("scaleway_sd_configs: [{{role: instance, {scaleway}}}]")),
        ("scaleway-baremetal", format!("scaleway_sd_configs: [{{role: baremetal, {scaleway}}}]")),
        ("stackit", format!("stackit_sd_configs: [{{endpoint: '{url}/stackit', project: p1, bearer_token: t}}]")),
    ] {
        assert_labels(&format!("hosters/{name}"), &config).await;
        service.assert_lasting(&config).await;
    }
    let header = |path: &str, name: &str| {
        let requests = server.requests();
        let request = requests.iter().find(|request| request.uri.path() == path).unwrap();
        request.headers.get(name).map(|value| value.to_str().unwrap().to_owned()).unwrap_or_default()
    };
    assert_eq!(header("/baremetal/v1/zones/fr-par-1/os", "x-auth-token"), "11111111-1111-1111-1111-111111111111");
}

#[tokio::test]
async fn a_service_account_of_stackit_gets_a_token() {
    let server = TestServer::start(recorded_responses(RESPONSES)).await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let account = file("account.json", r#"{"credentials": {"iss": "me", "sub": "id", "aud": "a", "kid": "k"}}"#);
    let key = file("key.pem", include_str!("../../../../common/http-client/src/testdata/rsa.pem"));
    let mut options = options().0;
    options.clouds = Clouds::at(server.url("/"), |_| None);
    let at = server.url("/stackit");
    let keys = format!("service_account_key_path: '{account}', private_key_path: '{key}'");
    let config = format!("stackit_sd_configs: [{{endpoint: '{at}', project: p1, {keys}}}]");
    assert_recorded_labels(options, "hosters/stackit", &config).await;
    assert_eq!(server.last_header("authorization"), "Bearer of-account");
}

#[tokio::test]
async fn oracle_requests_are_signed_with_the_key_of_a_user() {
    let service = Service::start("hosters").await;
    let key = concat!(env!("CARGO_MANIFEST_DIR"), "/../../common/http-client/src/testdata/rsa.pem");
    let user = format!("tenancy: t, user: u, fingerprint: f, key_file: '{key}'");
    let config = format!("oci_sd_configs: [{{region: us-phoenix-1, {user}}}]");
    assert_recorded_labels(service.options().0, "hosters/oci", &config).await;
    service.assert_lasting(&config).await;
    assert!(service.server.last_header("authorization").starts_with("Signature version=\"1\",keyId=\"t/u/f\","));
}

#[tokio::test]
async fn a_list_that_fails_keeps_its_machines_and_an_empty_one_has_none() {
    let status = Arc::new(AtomicU16::new(200));
    let state = status.clone();
    let reply = recorded_responses(RESPONSES);
    let server = TestServer::start(move |request| match (state.load(Ordering::SeqCst), request.uri.query()) {
        (200, _) => reply(request),
        (204, _) => respond(200, "application/json", r#"{"instances": [], "meta": {"links": {"next": ""}}}"#),
        // Only the second page fails.
        (_, Some(query)) if !query.contains("cursor") => reply(request),
        (206, _) => respond(200, "application/json", r#"{"instances": [{"id": "#),
        (status, _) => {
            let mut response = respond(status, "application/json", r#"{"error": "no"}"#);
            response.headers_mut().insert("retry-after", 0.into());
            response
        }
    })
    .await;
    let (mut options, registry) = options();
    options.clouds = Clouds::at(server.url("/"), |_| None);
    let discovery = Discovery::start(options);
    discovery.apply(&[job("{job_name: v, vultr_sd_configs: [{refresh_interval: 20ms}]}")]).await;
    let mut targets = discovery.targets();
    let count = |sets: &Arc<TargetSets>| sets["v"].iter().map(|group| group.targets.len()).sum::<usize>();
    targets.wait_for(|sets| count(sets) == 2).await.unwrap();
    for failure in [401, 429, 500, 206] {
        status.store(failure, Ordering::SeqCst);
        await_failures(&registry, "vultr", "v").await;
        assert_eq!(count(&targets.take_latest()), 2, "{failure}");
    }
    status.store(204, Ordering::SeqCst);
    targets.wait_for(|sets| count(sets) == 0).await.unwrap();
}
