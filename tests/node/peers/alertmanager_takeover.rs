//! Tests that a node can continue from the storage path of a real Alertmanager.

use std::path::Path;
use std::process::Command;
use std::sync::{Arc, Mutex};

use pharos_test_server::{TestServer, respond};
use pharos_test_skip::installed;
use serde_json::{Value, json};

use super::Peer;
use crate::command_line::text;
use crate::harness::{BINARY, Node, binary, eventually, free_port, send};

/// The notifications that the receiver got, in the form `firing Down`.
type Notifications = Arc<Mutex<Vec<String>>>;

async fn receiver() -> (TestServer, Notifications) {
    let notified = Notifications::default();
    let seen = notified.clone();
    let server = TestServer::start_reading(move |_, body| {
        let message: Value = serde_json::from_slice(body).unwrap();
        let name = |key: &str| message[key].as_str().unwrap_or_default().to_owned();
        let alert = message["groupLabels"]["alertname"].as_str().unwrap_or_default();
        seen.lock().unwrap().push(format!("{} {alert}", name("status")));
        respond(200, "text/plain", "")
    })
    .await;
    (server, notified)
}

fn post(address: &str, path: &str, body: &Value) -> Value {
    let headers = [("content-type", "application/json")];
    let (status, response) =
        send(&format!("POST {path} HTTP/1.1"), address, &headers, body.to_string().as_bytes()).unwrap();
    assert_eq!(status, 200, "{response}");
    serde_json::from_str(&response).unwrap_or_default()
}

fn alerts(names: &[&str], ends_at: &str) -> Value {
    let alert =
        |name: &&str| json!({"labels": {"alertname": name}, "startsAt": "2020-01-01T00:00:00Z", "endsAt": ends_at});
    names.iter().map(alert).collect()
}

fn silence(name: &str) -> Value {
    json!({"matchers": [{"name": "alertname", "value": name, "isRegex": false}], "startsAt": "2020-01-01T00:00:00Z",
        "endsAt": "2099-01-01T00:00:00Z", "createdBy": "ann", "comment": "new\ndisks"})
}

fn silences(address: &str) -> Value {
    let (_, body) = send("GET /api/v2/silences HTTP/1.1", address, &[], b"").unwrap();
    serde_json::from_str(&body).unwrap()
}

fn queries(real: &Peer) -> f64 {
    let (_, metrics) = real.get("/metrics").unwrap();
    let line = metrics.lines().find_map(|line| line.strip_prefix("alertmanager_nflog_queries_total "));
    line.map_or(0.0, |number| number.parse().unwrap())
}

/// Runs a real Alertmanager, which leaves its files in `data` below `folder`.
fn real(folder: &Path, notified: &Notifications) -> Value {
    let port = free_port();
    let mut real = Peer::start(
        Command::new("prometheus-alertmanager")
            .arg(format!("--config.file={}", folder.join("alertmanager.yml").display()))
            .arg(format!("--storage.path={}", folder.join("data").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .arg("--cluster.listen-address="),
        port,
    );
    eventually("the Alertmanager answers", || real.get("/-/ready").is_some_and(|(status, _)| status == 200));
    post(&real.address, "/api/v2/silences", &silence("Quiet"));
    let ended = post(&real.address, "/api/v2/silences", &silence("Over"));
    let ended = format!("DELETE /api/v2/silence/{} HTTP/1.1", ended["silenceID"].as_str().unwrap());
    assert_eq!(send(&ended, &real.address, &[], b"").unwrap().0, 200);
    post(&real.address, "/api/v2/alerts", &alerts(&["Down", "Quiet"], "2099-01-01T00:00:00Z"));
    eventually("the receiver is told", || notified.lock().unwrap().contains(&"firing Down".to_owned()));
    // The group's next flush queries the notification log, which contains the notification by then.
    eventually("it is in the log", || queries(&real) > 1.0);
    let kept = silences(&real.address);
    let status = Command::new("kill").arg(real.child.id().to_string()).status().unwrap();
    assert!(status.success() && real.child.wait().unwrap().success());
    kept
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_goes_on_where_an_alertmanager_ended() {
    if !installed("prometheus-alertmanager") {
        return;
    }
    let (server, notified) = receiver().await;
    let folder = tempfile::tempdir().unwrap();
    let config = format!(
        "route: {{receiver: hook, group_by: [alertname], group_wait: 1s, group_interval: 1s, repeat_interval: 1h}}\n\
         receivers: [{{name: hook, webhook_configs: [{{url: '{}'}}]}}]\n",
        server.url("/")
    );
    std::fs::write(folder.path().join("alertmanager.yml"), &config).unwrap();
    let kept = real(folder.path(), &notified);
    let files = folder.path().join("data");
    assert!(files.join("nflog").metadata().unwrap().len() > 0);

    let program = folder.path().join("alertmanager");
    std::os::unix::fs::symlink(BINARY, &program).unwrap();
    let node = Node::launch_program(&program, folder.path(), &config, &["--cluster.listen-address="]);
    eventually("the node is ready", || node.get("/-/ready").0 == 200);
    assert_eq!(silences(&node.address), kept, "{}", node.logged());
    notified.lock().unwrap().clear();
    // The notification of the new alert proves that the groups have been flushed since the start.
    post(&node.address, "/api/v2/alerts", &alerts(&["Down", "Quiet", "New"], "2099-01-01T00:00:00Z"));
    eventually("the receiver is told of the new alert", || !notified.lock().unwrap().is_empty());
    post(&node.address, "/api/v2/alerts", &alerts(&["Down"], "2020-01-02T00:00:00Z"));
    eventually("the receiver hears of the end", || notified.lock().unwrap().len() > 1);
    assert_eq!(*notified.lock().unwrap(), ["firing New", "resolved Down"]);

    // A manual import of the same files adds nothing, because all silences are already known.
    let import = |path: &Path| {
        let url = format!("--alertmanager.url=http://{}", node.address);
        let output = binary().args(["silence", "import", &url]).arg(path).output().unwrap();
        (text(&output.stdout) + &text(&output.stderr), output.status.code())
    };
    let (printed, code) = import(&files);
    assert!(printed.starts_with("0 of 2 silences taken over") && code == Some(0), "{printed}");
    let whole = std::fs::read(files.join("silences")).unwrap();
    let cut = folder.path().join("cut");
    std::fs::write(&cut, &whole[..whole.len() - 1]).unwrap();
    let (printed, code) = import(&cut);
    assert!(printed.contains("the file is cut off or damaged from byte") && code == Some(1), "{printed}");
    assert_eq!(silences(&node.address), kept);
}
