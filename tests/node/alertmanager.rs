//! Tests of the binary invoked as `alertmanager`.

use std::path::Path;

use serde_json::{Value, json};

use crate::harness::{BINARY, Node, WRITE_HEADERS, eventually, free_port, write_request};

const JSON: (&str, &str) = ("Content-Type", "application/json");
const CONFIG: &str = "route: {receiver: all}\nreceivers: [{name: all}]\n";

fn launch(folder: &Path, arguments: &[&str]) -> Node {
    let program = folder.join("alertmanager");
    std::os::unix::fs::symlink(BINARY, &program).unwrap();
    Node::launch_program(&program, folder, CONFIG, arguments)
}

#[test]
fn a_node_by_that_name_takes_its_flags() {
    let folder = tempfile::tempdir().unwrap();
    let arguments =
        ["--data.retention=1.5h", "--cluster.listen-address=", "--cluster.peer-timeout=5s", "--log.format=logfmt"];
    let mut node = launch(folder.path(), &arguments);
    eventually("the node is ready", || node.get("/-/ready").0 == 200);
    let log = node.wait_for_log("Server is ready to receive web requests.");
    assert_eq!(log.matches("--cluster.peer-timeout has no effect").count(), 1, "{log}");
    assert_eq!(node.data("/api/v1/targets")["activeTargets"].as_array().unwrap().len(), 0);
    let samples = write_request(&[(&[("__name__", "a")], &[(1, 1.0)])]);
    assert_eq!(node.post("/api/v1/write", &WRITE_HEADERS, &samples).0, 404);

    // Reloading is always allowed, and shutting down over HTTP is not.
    assert_eq!((node.post("/-/reload", &[], b"").0, node.post("/-/quit", &[], b"").0), (200, 403));
    let reloaded = "Completed loading of configuration file";
    let before = node.wait_for_log(reloaded).matches(reloaded).count();
    node.signal("HUP");
    eventually("it has reloaded", || node.logged().matches(reloaded).count() > before);
    assert_eq!(node.terminate(), 0);
}

#[test]
fn peers_alone_make_a_cluster() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let ports = [free_port(), free_port()];
    let nodes = [0, 1].map(|at| {
        let listen = format!("--cluster.listen-address=127.0.0.1:{}", ports[at]);
        let peer = format!("--cluster.peer=127.0.0.1:{}", ports[1 - at]);
        launch(folders[at].path(), &[&listen, &peer])
    });
    for node in &nodes {
        eventually("the node is ready", || node.get("/-/ready").0 == 200);
        eventually("it knows both", || {
            node.data("/api/v1/status/cluster")["nodes"].as_array().is_some_and(|nodes| nodes.len() == 2)
        });
    }
}

#[test]
fn a_lone_node_that_listens_for_peers_is_ready_and_lists_itself_with_its_bound_port() {
    let folder = tempfile::tempdir().unwrap();
    let node = launch(folder.path(), &["--cluster.listen-address=127.0.0.1:0", "--cluster.label="]);
    eventually("the node is ready", || node.get("/-/ready") == (200, "OK".to_owned()));
    assert_eq!(node.get("/-/healthy"), (200, "OK".to_owned()));
    let cluster = cluster_status(&node).unwrap();
    let [peer] = &cluster["peers"].as_array().unwrap()[..] else { panic!("{cluster}") };
    assert!(
        cluster["status"] == "ready" && cluster["name"].is_string() && peer["name"] == cluster["name"],
        "{cluster}"
    );
    let address = peer["address"].as_str().unwrap();
    assert!(address.starts_with("127.0.0.1:"), "{address}");
    std::net::TcpStream::connect(address).unwrap();
}

fn cluster_status(node: &Node) -> Option<Value> {
    Some(get_json(node, "/api/v2/status")?["cluster"].take())
}

/// Returns `None` while the node is starting or restarting.
fn get_json(node: &Node, path: &str) -> Option<Value> {
    let (status, body) = node.get(path);
    (status == 200).then(|| serde_json::from_str(&body).unwrap())
}

/// Starts a node that listens for peers on `port`, and keeps its HTTP port when it restarts.
fn launch_with_peers(folder: &Path, port: u16, peers: &[String]) -> Node {
    let mut arguments =
        vec![format!("--cluster.listen-address=127.0.0.1:{port}"), "--cluster.settle-timeout=1s".into()];
    arguments.extend(peers.iter().map(|peer| format!("--cluster.peer={peer}")));
    let mut node = launch(folder, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
    // The first start has let the system choose the HTTP port.
    node.kill();
    node.relaunch();
    node
}

fn add_silence(node: &Node, job: &str) {
    eventually("the node is ready", || node.get("/-/ready").0 == 200);
    let silence = json!({
        "matchers": [{"name": "job", "value": job, "isRegex": false}],
        "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z", "createdBy": "a", "comment": "b",
    });
    let (status, body) = node.post("/api/v2/silences", &[JSON], silence.to_string().as_bytes());
    assert_eq!(status, 200, "{body}");
}

#[test]
fn nodes_start_without_their_peers_and_merge_their_clusters_when_they_meet() {
    let folders = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let ports = [(); 3].map(|()| free_port());
    // The first and the last list only the second, which lists nobody. The first also lists itself by another name.
    let peers = [
        vec![format!("127.0.0.1:{}", ports[1]), format!("localhost:{}", ports[0])],
        vec![],
        vec![format!("localhost:{}", ports[1])],
    ];
    let start = |at: usize| launch_with_peers(folders[at].path(), ports[at], &peers[at]);
    let first = start(0);
    let last = start(2);
    for (node, job) in [(&first, "first"), (&last, "last")] {
        add_silence(node, job);
        let alerts = json!([{"labels": {"alertname": job}}]).to_string();
        assert_eq!(node.post("/api/v2/alerts", &[JSON], alerts.as_bytes()).0, 200);
        assert!(!node.logged().contains("--cluster.initial-nodes"), "{}", node.logged());
    }
    let second = start(1);
    for node in [&first, &second, &last] {
        let count = |list: Option<Value>| list.and_then(|list| Some(list.as_array()?.len()));
        eventually("it knows all nodes", || count(cluster_status(node).map(|mut it| it["peers"].take())) == Some(3));
        eventually("it has both silences", || count(get_json(node, "/api/v2/silences")) == Some(2));
        eventually("it has both alerts", || count(get_json(node, "/api/v2/alerts")) == Some(2));
    }
}
