//! Tests of the binary invoked as `alertmanager`.

use std::path::Path;

use serde_json::Value;

use crate::harness::{BINARY, Node, WRITE_HEADERS, eventually, free_port, send, write_request};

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
    let (status, body) = send(&format!("GET {path}"), &node.address, &[], b"")?;
    (status == 200).then(|| serde_json::from_str(&body).unwrap())
}
