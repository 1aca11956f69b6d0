//! Tests with data directories that earlier releases left behind when they were killed. `tests/compat/keep_release.py`
//! writes the archives.
//!
//! Each archive has data files, a checkpoint and a WAL for two tenants, and the responses that the release gave.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::growth::change_at;
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, binary, now_ms, send};

#[test]
fn a_data_folder_of_format_version_1_opens_whole() {
    check("624a2ea", |_| {});
}

#[test]
fn a_data_folder_of_protocol_version_6_opens_whole() {
    check("fe16343", |_| {});
}

#[test]
fn a_data_folder_of_protocol_version_8_opens_whole() {
    check("6894342b", |_| {});
}

#[test]
fn a_data_folder_of_protocol_version_9_opens_whole() {
    check("a561847f", |_| {});
}

#[test]
fn recovering_a_data_folder_of_a_release_keeps_it_whole() {
    let recover = |data: &Path| {
        let output = binary().args(["cluster", "recover", "--yes", "--storage.path"]).arg(data).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    check("624a2ea", recover);
    check("fe16343", recover);
}

/// Opens the data folder of a release, after `prepare` has run on it.
fn check(release: &str, prepare: impl Fn(&Path)) {
    let folder = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/node/released_data/{release}.tar.gz"));
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--no-same-owner", "--file"]).arg(archive).current_dir(folder.path());
    assert!(tar.status().unwrap().success());
    prepare(&folder.path().join("data"));
    let expected = std::fs::read(folder.path().join("expected.json")).unwrap();
    let expected: Vec<Value> = serde_json::from_slice(&expected).unwrap();
    assert!(expected.len() >= 8, "the archive has only {} responses", expected.len());

    let alertmanager = folder.path().join("alertmanager.yml");
    std::fs::write(&alertmanager, "route: {receiver: none}\nreceivers: [{name: none}]\n").unwrap();
    let alertmanager = format!("--alertmanager.config.file={}", alertmanager.display());
    let flags = [
        "--storage.tsdb.retention.time=100y",
        "--cluster.partitions=2",
        "--web.enable-pushgateway",
        "--web.enable-admin-api",
        &alertmanager,
    ];
    let mut node = Node::start_in(folder.path(), NO_SCRAPES, &flags);
    compare(&node, &expected);

    // The stored samples are older than the new partitions.
    change_at(&node, aligned_past_ms(1), &["grow", "--partitions=8"]);
    compare(&node, &expected);

    // A new sample lets this version write its own records after those of the release.
    let labels = [("__name__", "temperature"), ("instance", "host-0"), ("job", "kept")];
    assert_eq!(node.write(&[(&labels, &[(now_ms(), 21.5)])]), (204, String::new()));
    assert_eq!(node.terminate(), 0);
    node.restart();
    compare(&node, &expected);
    assert_eq!(node.number("temperature", None), Some(21.5));
}

fn compare(node: &Node, expected: &[Value]) {
    for response in expected {
        let tenant = response["tenant"].as_str().unwrap();
        let path = response["path"].as_str().unwrap();
        let (status, body) =
            send(&format!("GET {path} HTTP/1.1"), &node.address, &[("X-Scope-OrgID", tenant)], b"").unwrap();
        assert_eq!(status, 200, "{tenant} {path}: {body}");
        assert_eq!(serde_json::from_str::<Value>(&body).unwrap(), response["body"], "{tenant} {path}");
    }
}
