//! Tests against a mock Docker daemon, over loopback TCP and over a Unix domain socket.

use pharos_test_server::{Body, TestServer, respond};
use serde_json::{Value, json};

use super::super::Discovery;
use super::super::tests::mock_service::Service;
use super::super::tests::promtool::assert_labels;
use super::super::tests::{job, options};

const RESPONSES: [(&str, &str); 5] = [
    ("/containers/json", include_str!("../../testdata/docker/containers.json")),
    ("/networks", include_str!("../../testdata/docker/networks.json")),
    ("/nodes", include_str!("../../testdata/docker/nodes.json")),
    ("/services", include_str!("../../testdata/docker/services.json")),
    ("/tasks", include_str!("../../testdata/docker/tasks.json")),
];

fn handle_request(request: &http::request::Parts) -> http::Response<Body> {
    if request.uri.path() == "/_ping" {
        let mut response = respond(200, "text/plain", "OK");
        response.headers_mut().insert("api-version", "1.45".parse().unwrap());
        return response;
    }
    let path = request.uri.path().strip_prefix("/v1.45").unwrap_or_default();
    match RESPONSES.iter().find(|(known, _)| *known == path) {
        Some((_, text)) => respond(200, "application/json", *text),
        None => respond(404, "application/json", r#"{"message": "page not found"}"#),
    }
}

#[tokio::test]
async fn labels_are_those_of_prometheus() {
    let server = TestServer::start(handle_request).await;
    let at = server.address;
    for (name, config) in [
        ("containers", format!("docker_sd_configs: [{{host: 'tcp://{at}'}}]")),
        (
            "containers-all-networks",
            format!(
                "docker_sd_configs: [{{host: 'http://{at}', match_first_network: false, port: 9100, host_networking_host: h}}]"
            ),
        ),
        ("nodes", format!("dockerswarm_sd_configs: [{{host: 'http://{at}', role: nodes}}]")),
        ("services", format!("dockerswarm_sd_configs: [{{host: 'http://{at}', role: services}}]")),
        ("tasks", format!("dockerswarm_sd_configs: [{{host: 'http://{at}', role: tasks, port: 9100}}]")),
    ] {
        assert_labels(&format!("docker/{name}"), &config).await;
    }
}

#[tokio::test]
async fn failures_keep_the_targets() {
    let mut responses = json!({"/_ping": {"": "OK"}});
    for (path, text) in RESPONSES {
        responses[format!("/v1.47{path}")] = json!({"": serde_json::from_str::<Value>(text).unwrap()});
    }
    let service = Service::responding(responses).await;
    let host = format!("host: 'http://{}'", service.server.address);
    service.assert_lasting(&format!("docker_sd_configs: [{{{host}}}]")).await;
    for role in ["nodes", "services", "tasks"] {
        service.assert_lasting(&format!("dockerswarm_sd_configs: [{{{host}, role: {role}}}]")).await;
    }
}

#[tokio::test]
async fn the_daemon_of_this_machine_has_targets_that_only_it_sees() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("docker.sock");
    let server = TestServer::start_unix(&socket, handle_request);
    let discovery = Discovery::start(options().0);
    let filters = "filters: [{name: label, values: [a=b, c]}, {name: status, values: []}]";
    let config = format!("docker_sd_configs: [{{host: 'unix://{}', {filters}}}]", socket.display());
    discovery.apply(&[job(&format!("{{job_name: d, {config}}}"))]).await;
    let mut targets = discovery.targets();
    let sets = targets.wait_for(|sets| !sets["d"].is_empty()).await.unwrap().clone();
    assert!(sets["d"].iter().all(|group| group.is_local && !group.targets.is_empty()));
    let requested =
        server.requests().into_iter().find(|request| request.uri.path().ends_with("/containers/json")).unwrap();
    assert_eq!(requested.uri.query(), Some("filters=%7B%22label%22%3A%5B%22a%3Db%22%2C%22c%22%5D%7D"));
}
