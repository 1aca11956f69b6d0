//! Tests of `pharos check alertmanager`, `pharos alert`, and the binary invoked as `amtool`.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Output;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::Response;
use http::request::Parts;
use pharos_test_server::{Body, TestServer, respond};
use serde_json::{Value, json};

use crate::command_line::{run, text};
use crate::harness::binary;

const CONFIG: &str = "\
route:
  receiver: all
  routes:
  - {matchers: [service=db], receiver: db, continue: true}
  - {matchers: [severity=page], receiver: page}
receivers: [{name: all}, {name: db}, {name: page}]
";

fn amtool(arguments: &[&str]) -> Output {
    binary().arg0("amtool").args(arguments).output().unwrap()
}

#[test]
fn a_file_is_checked_as_amtool_does() {
    let folder = tempfile::tempdir().unwrap();
    let good = folder.path().join("good.yml");
    let bad = folder.path().join("bad.yml");
    std::fs::write(&good, CONFIG).unwrap();
    std::fs::write(&bad, format!("{CONFIG}x: 1\n")).unwrap();
    let good = good.to_str().unwrap();
    let bad = bad.to_str().unwrap();
    let found = "Found:\n - global config\n - route\n - 0 inhibit rules\n - 3 receivers\n - 0 templates\n\n";
    let output = amtool(&["check-config", good]);
    assert_eq!(text(&output.stdout), format!("Checking '{good}'  SUCCESS\n{found}"));
    assert_eq!(output.status.code(), Some(0));
    let output = amtool(&["check-config", bad]);
    let error = "yaml: unmarshal errors:\n  line 7: field x not found in type config.plain";
    assert_eq!(text(&output.stdout), format!("Checking '{bad}'  FAILED: {error}\n\n"));
    assert_eq!(text(&output.stderr), "amtool: error: failed to validate 1 file(s)\n");
    assert_eq!(output.status.code(), Some(1));
    let output = run(&["check", "alertmanager", good]);
    assert_eq!(output.status.code(), Some(0));
}

#[test]
fn routes_are_shown_and_tested_as_amtool_does() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("alertmanager.yml");
    std::fs::write(&file, CONFIG).unwrap();
    let file = format!("--config.file={}", file.display());
    let shown = "Routing tree:\n.\n└── default-route  receiver: all\n    \
                 ├── {service=\"db\"}  continue: true  receiver: db\n    └── {severity=\"page\"}  receiver: page\n\n";
    assert_eq!(text(&amtool(&["config", "routes", "show", &file]).stdout), shown);
    assert_eq!(text(&amtool(&["config", "routes", &file]).stdout), shown);
    let test = |more: &[&str]| amtool(&[&["config", "routes", "test", &file][..], more].concat());
    let output = test(&["--verify.receivers=db,page", "service=db", "severity=page"]);
    assert_eq!((text(&output.stdout).as_str(), output.status.code()), ("db,page\n", Some(0)));
    let output = test(&["--verify.receivers=db", "service=web"]);
    let warning = "all\nWARNING: Expected receivers did not match resolved receivers.\n";
    assert_eq!((text(&output.stdout).as_str(), output.status.code()), (warning, Some(1)));
    let tree = "Matching routes:\n.\n└── default-route\n    └── {severity=\"page\"}  receiver: page\n\n\npage\n";
    assert_eq!(text(&test(&["--tree", "severity=page"]).stdout), tree);
    assert_eq!(test(&["service=~db"]).status.code(), Some(1));
}

/// Runs a command with only the user's configuration file, which disables the version check so that no extra request is
/// sent.
async fn run_tool(server: &TestServer, name: &'static str, arguments: &[&str]) -> Output {
    run_with(server, name, arguments, "version-check: false\n").await
}

async fn run_with(server: &TestServer, name: &'static str, arguments: &[&str], settings: &str) -> Output {
    let home = tempfile::tempdir().unwrap();
    let folder = home.path().join(".config/amtool");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("config.yml"), format!("alertmanager.url: {}\nauthor: ann\n{settings}", server.url("")))
        .unwrap();
    let arguments: Vec<String> = arguments.iter().map(|argument| (*argument).to_owned()).collect();
    let run = move || binary().arg0(name).env("HOME", home.path()).args(arguments).output().unwrap();
    tokio::task::spawn_blocking(run).await.unwrap()
}

fn json_response(status: u16, body: impl Into<Bytes>) -> Response<Body> {
    respond(status, "application/json", body)
}

/// Serves responses recorded from Alertmanager 0.25.
fn recorded(parts: &Parts) -> Response<Body> {
    match parts.uri.path() {
        "/api/v2/alerts" => json_response(200, include_str!("amtool/alerts.json")),
        "/api/v2/silences" => json_response(200, include_str!("amtool/silences.json")),
        "/api/v2/status" => json_response(200, include_str!("amtool/status.json")),
        _ => respond(404, "text/plain", ""),
    }
}

#[tokio::test]
async fn everything_is_printed_as_amtool_does() {
    let server = TestServer::start(recorded).await;
    // The directory holds the output of amtool 0.25 for the same responses.
    let printed = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/node/amtool");
    let mut compared = 0;
    for command in ["alert", "silence", "cluster", "config"] {
        for format in ["simple", "extended", "json"] {
            let Ok(expected) = std::fs::read_to_string(printed.join(format!("{command}.{format}"))) else { continue };
            let output = run_tool(&server, "amtool", &[command, "-o", format]).await;
            assert_eq!(text(&output.stdout), expected, "{command} -o {format}: {}", text(&output.stderr));
            assert_eq!(output.status.code(), Some(0));
            compared += 1;
        }
    }
    // `config -o extended` is not compared, because amtool prints memory addresses there.
    assert_eq!(compared, 11);
    let output = run_tool(&server, "amtool", &["config", "-o", "extended"]).await;
    assert!(text(&output.stdout).ends_with("\nbuildDate 20230409-09:50:43\nuptime 2026-12-24T00:04:32.293Z\n"));
    let output = run_tool(&server, "pharos", &["silence", "query", "-q", "--created-by=bob"]).await;
    assert_eq!(text(&output.stdout), "d11ef61b-cd20-448b-820d-87c4d6ef7b94\n");
    let output = run_tool(&server, "amtool", &["config", "routes"]).await;
    assert_eq!(text(&output.stdout), "Routing tree:\n.\n└── default-route  receiver: web\n\n");
}

#[tokio::test]
async fn a_server_of_another_release_is_warned_of() {
    let server = TestServer::start(recorded).await;
    let warning = "Warning: amtool version (0.35.1) and alertmanager version (0.25.0) are different.\n";
    let output = run_with(&server, "amtool", &["alert"], "").await;
    assert_eq!((text(&output.stderr).as_str(), output.status.code()), (warning, Some(0)));
    let output = run_with(&server, "amtool", &["--version-check", "silence"], "version-check: false\n").await;
    assert_eq!(text(&output.stderr), warning);
    let output = run_with(&server, "amtool", &["--no-version-check", "alert"], "").await;
    assert_eq!(text(&output.stderr), "");
    // A server that does not report its version is queried anyway.
    let silent = TestServer::start(|parts| match parts.uri.path() {
        "/api/v2/alerts" => json_response(200, "[]"),
        _ => respond(500, "text/plain", ""),
    })
    .await;
    let output = run_with(&silent, "amtool", &["alert"], "").await;
    assert_eq!((text(&output.stderr).as_str(), output.status.code()), ("", Some(0)));
}

#[tokio::test]
async fn times_are_shown_in_the_requested_format() {
    let server = TestServer::start(recorded).await;
    let output = run_tool(&server, "amtool", &["alert", "--date.format=Jan _2, 15:04 -07:00"]).await;
    let expected = "Alertname  Starts At             Summary           State       \n\
                    Überlast   Dec 23, 00:00 +01:00                    suppressed  \n\
                    DiskFull   Dec 24, 00:30 +00:00  full <5%> & slow  active      \n";
    assert_eq!(text(&output.stdout), expected);
}

#[test]
fn templates_are_tried() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("a.tmpl"),
        r#"{{ define "mine" }}{{ .Status }} {{ len .Alerts.Firing }}{{ end }}"#,
    )
    .unwrap();
    let glob = format!("--template.glob={}/*.tmpl", folder.path().display());
    let render = |more: &[&str]| amtool(&[&["template", "render", &glob][..], more].concat());
    let title = r#"--template.text={{ template "mine" . }} <{{ template "slack.default.title" . }}>"#;
    let title = render(&[title]);
    let expected = "alertstatus 1 <[ALERTSTATUS] grouplabelvalue1 grouplabelvalue2 >";
    assert_eq!((text(&title.stdout).as_str(), title.status.code()), (expected, Some(0)), "{}", text(&title.stderr));
    let data = folder.path().join("data.json");
    std::fs::write(&data, r#"{"status": "a&b", "alerts": []}"#).unwrap();
    let data = format!("--template.data={}", data.display());
    let page = render(&["--template.type=html", "--template.text=<p>{{ .Status }}</p>", &data]);
    assert_eq!(text(&page.stdout), "<p>a&amp;b</p>");
    assert_eq!(render(&["--template.text={{ nothing }}"]).status.code(), Some(1));
}

#[tokio::test]
async fn the_first_word_may_be_the_alerts_name() {
    let server = TestServer::start(recorded).await;
    run_tool(&server, "amtool", &["alert", "DiskFull", "instance=~db.*", "-s"]).await;
    let requests = server.requests();
    let query = "inhibited=false&silenced=true&active=false&unprocessed=false&filter=alertname%3D%22DiskFull%22&filter=instance%3D%7Edb.*";
    assert_eq!(requests[0].uri.query(), Some(query));
}

#[tokio::test]
async fn silences_are_added_and_imported() {
    let posted = Arc::new(Mutex::new(Vec::new()));
    let seen = posted.clone();
    let server = TestServer::start_reading(move |parts, body| {
        assert_eq!((parts.method.as_str(), parts.uri.path()), ("POST", "/api/v2/silences"));
        let silence: Value = serde_json::from_slice(body).unwrap();
        let is_known = silence.get("id").is_none();
        seen.lock().unwrap().push(silence);
        if is_known {
            json_response(200, r#"{"silenceID":"new"}"#)
        } else {
            json_response(404, r#""silence not found""#)
        }
    })
    .await;
    let add =
        ["silence", "add", "-c", "new disks", "--start=2026-12-24T00:00:00Z", "-d", "1d", "DiskFull", "team!~a|b"];
    let output = run_tool(&server, "amtool", &add).await;
    assert_eq!((text(&output.stdout).as_str(), output.status.code()), ("new\n", Some(0)), "{}", text(&output.stderr));
    let expected = json!({"comment": "new disks", "createdBy": "ann", "startsAt": "2026-12-24T00:00:00.000Z",
        "endsAt": "2026-12-25T00:00:00.000Z", "matchers": [
            {"isEqual": true, "isRegex": false, "name": "alertname", "value": "DiskFull"},
            {"isEqual": false, "isRegex": true, "name": "team", "value": "a|b"}]});
    assert_eq!(std::mem::take(&mut *posted.lock().unwrap()), [expected]);
    assert_eq!(run_tool(&server, "amtool", &["silence", "add", "DiskFull"]).await.status.code(), Some(1));
    assert_eq!(*posted.lock().unwrap(), [Value::Null; 0]);

    // Silences from another Alertmanager are created as new ones.
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/node/amtool/silences.json");
    let output = run_tool(&server, "amtool", &["silence", "import", "-w", "1", file.to_str().unwrap()]).await;
    assert_eq!((text(&output.stdout).as_str(), output.status.code()), ("new\nnew\nnew\n", Some(0)));
    let posted = posted.lock().unwrap();
    assert_eq!(
        (posted.len(), &posted[0]["id"], &posted[1]["comment"]),
        (6, &json!("f296e959-d70e-4022-9e6a-250adb48d67d"), &json!("two\nlines\ttab"))
    );
    assert!(posted.iter().all(|silence| silence.get("status").is_none() && silence.get("updatedAt").is_none()));
}

#[tokio::test]
async fn a_rejection_prints_the_reason_and_exits_with_1() {
    let server = TestServer::start(|_| json_response(400, r#""silence invalid: no""#)).await;
    let output = run_tool(&server, "amtool", &["silence", "expire", "a/b"]).await;
    let url = server.url("/api/v2/silence/a%2Fb");
    let error = format!("amtool: error: DELETE {url}: 400 Bad Request: silence invalid: no\n");
    assert_eq!((text(&output.stderr), output.status.code()), (error, Some(1)));
    let output = run_tool(&server, "pharos", &["alert", "--no-such-flag"]).await;
    assert_eq!(output.status.code(), Some(2));
}
