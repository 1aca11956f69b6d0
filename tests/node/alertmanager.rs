//! Tests of the binary invoked as `alertmanager`.

use std::path::Path;

use crate::harness::{BINARY, Node, WRITE_HEADERS, eventually, free_port, write_request};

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
