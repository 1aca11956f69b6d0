//! Tests of `pharos store` and of per-series retention.

use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value;

use crate::command_line::text;
use crate::harness::{NO_SCRAPES, Node, aligned_past_ms, binary, eventually};
use crate::import::{CENTURY, blocks, check, found, import, kept_block};

const ADMIN: &str = "--web.enable-admin-api";
/// A time within the imported blocks.
const DAY: &str = "2023-11-15T12:00:00Z";

fn store(arguments: &[&str]) -> Output {
    binary().arg("store").args(arguments).output().unwrap()
}

fn data(node: &Node) -> String {
    node.folder.join("data").display().to_string()
}

fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|of| of == extension) {
            found.push(path);
        }
    }
    found.sort_unstable();
    found
}

#[test]
fn data_files_are_listed_measured_checked_and_repaired() {
    let node = Node::start(NO_SCRAPES, &[ADMIN, CENTURY]);
    let folder = blocks(4);
    assert!(import(folder.path(), &node, &[]).status.success());
    let data = data(&node);
    let url = format!("--url={}", node.url(""));
    let json = |output: Output| serde_json::from_slice::<Value>(&output.stdout).unwrap();

    let listed = json(store(&["ls", &data, "--json"]));
    assert_eq!(listed["files"].as_array().unwrap().len(), node.data_files());
    let table = text(&store(&["ls", &data]).stdout);
    assert!(table.contains("anonymous") && table.contains("2023-11-15T00:00:0"), "{table}");
    assert!(table.lines().last().unwrap().starts_with(&format!("{} data files, ", node.data_files())), "{table}");
    let usage = json(store(&["usage", &data, "--by=site", "--json"]));
    let bytes = |of: &str| usage[of].as_array().unwrap().iter().map(|one| one["bytes"].as_u64().unwrap()).sum::<u64>();
    assert_eq!((usage["values"].as_array().unwrap().len(), bytes("values")), (4, bytes("tenants")), "{usage}");
    let whole = store(&["check", &data, "--deep"]);
    assert!(whole.status.success() && text(&whole.stdout).contains("all is whole"), "{whole:?}");

    let indexes = files(Path::new(&data), "idx");
    let parquet = files(Path::new(&data), "parquet");
    std::fs::remove_file(&indexes[0]).unwrap();
    std::fs::remove_file(&parquet[1]).unwrap();
    let broken = store(&["check", &data]);
    let table = text(&broken.stdout);
    assert_eq!(broken.status.code(), Some(1), "{broken:?}");
    assert!(table.contains("index missing") && table.contains("DATA MISSING"), "{table}");

    let (status, response) = node.get(&format!("/api/v1/query?query={{job=%22a%22}}[1d]&time={DAY}"));
    assert!(status >= 500 && response.contains("does not exist"), "{status}: {response}");

    let outcome = store(&["repair", &url]);
    assert!(outcome.status.code() == Some(1) && text(&outcome.stderr).contains("--yes"), "{outcome:?}");
    let repaired = store(&["repair", &url, "--yes"]);
    let printed = text(&repaired.stdout);
    assert!(
        repaired.status.success() && printed.contains("made anew") && printed.contains("taken out"),
        "{repaired:?}"
    );
    assert!(indexes[0].exists());
    let again = store(&["repair", &url]);
    assert!(again.status.success() && text(&again.stdout).contains("nothing to repair"), "{again:?}");
    assert!(store(&["check", &data, "--deep"]).status.success());
    let (status, response) = node.get(&format!("/api/v1/query?query=count_over_time(float[1d])&time={DAY}"));
    assert!(
        status == 200 && response.contains("the result may be incomplete: a data file with samples between 2023-11-1"),
        "{response}"
    );
}

#[test]
fn a_folder_without_a_store_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let output = store(&["ls", folder.path().to_str().unwrap()]);
    assert!(
        output.status.code() == Some(1) && text(&output.stderr).contains("contains neither v1 nor objects/v1"),
        "{output:?}"
    );
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    let output = store(&["check", "/no/such/folder"]);
    assert!(output.status.code() == Some(1) && text(&output.stderr).contains("no such directory"), "{output:?}");
}

#[test]
fn exported_blocks_are_imported_again() {
    let [first, second] = [(); 2].map(|()| Node::start(NO_SCRAPES, &[ADMIN, CENTURY]));
    assert!(import(&kept_block(), &first, &[]).status.success());
    let folder = tempfile::tempdir().unwrap();
    let data = data(&first);
    let blocks = folder.path().join("blocks");
    let export = |arguments: &[&str]| {
        let output = store(&[&["export", &data, blocks.to_str().unwrap()], arguments].concat());
        (output.status.code(), format!("{}{}", text(&output.stdout), text(&output.stderr)))
    };
    let (code, printed) = export(&[]);
    assert!(code == Some(0) && printed.ends_with(" samples in 1 blocks\n"), "{printed}");
    let (code, printed) = export(&[]);
    assert!(code == Some(0) && printed.contains("is there already"), "{printed}");
    assert!(import(&blocks, &second, &[]).status.success());
    check(&found(&second));

    // Another cluster's block of the same time span must get another ULID, or an import would skip it.
    let other = folder.path().join("other");
    assert!(store(&["export", &self::data(&second), other.to_str().unwrap()]).status.success());
    let names = |folder| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect::<Vec<_>>();
    assert_ne!(names(&blocks), names(&other));

    let deletion = [("match[]", "{__name__=~'.+'}"), ("start", "1700006400"), ("end", "1700010000")];
    assert_eq!(first.post_form("/api/v1/admin/tsdb/delete_series", &deletion).0, 204);
    let (code, printed) = export(&[]);
    assert!(code == Some(0) && printed.ends_with(" samples in 1 blocks\n"), "{printed}");

    let (code, printed) = export(&["--match=nothing{job=\"a\"}"]);
    assert!(code == Some(0) && printed.ends_with("exported 0 samples in 0 blocks\n"), "{printed}");
    let (code, printed) = export(&["--match={job"]);
    assert!(code == Some(2) && printed.contains("'{job' for '--match"), "{printed}");
    let (code, printed) = export(&["--tenant=nobody"]);
    assert!(code == Some(1) && printed.contains("no data file matches this tenant"), "{printed}");
}

#[test]
fn series_are_kept_as_long_as_their_rule_says() {
    // A block is sealed once the newest sample is 65 minutes later.
    const MINUTES: i64 = 80;
    const SEALED: i64 = 12;
    let node = Node::start(NO_SCRAPES, &[ADMIN, "--storage.seal-interval=1m"]);
    let start_ms = aligned_past_ms(3);
    let labels = ["kept", "more", "debug"].map(|name| [("__name__", name), ("instance", "a"), ("job", "b")]);
    for ts in (start_ms..start_ms + MINUTES * 60_000).step_by(10_000) {
        let sample = [(ts, (ts as f64).sin())];
        let series: Vec<_> = labels.iter().map(|labels| (labels.as_slice(), &sample[..])).collect();
        assert_eq!(node.write(&series), (204, String::new()));
    }
    eventually("blocks are sealed", || node.data_files() >= SEALED as usize);
    let rules = node.folder.join("retention.yml");
    std::fs::write(&rules, "retention: [{match: debug, keep: 1m}]").unwrap();
    let rules = rules.display().to_string();
    let url = format!("--url={}", node.url(""));
    let preview = store(&["retention", &rules, "--dry-run", &url]);
    let table = text(&preview.stdout);
    assert!(preview.status.success() && table.contains("{__name__=\"debug\"}"), "{preview:?}");
    assert!(!table.contains("\n0 B of"), "{table}");

    let push = binary().args(["cluster", "config", "push", "retention.yml", &rules, &url]).output().unwrap();
    assert!(push.status.success(), "{push:?}");
    let report = text(&push.stderr);
    assert!(report.contains("would be deleted now") && !report.contains("\n0 B of"), "{report}");
    let count = |name: &str, minutes: i64| {
        let end = Some((start_ms + minutes * 60_000 - 1) as f64 / 1000.0);
        node.number(&format!("count_over_time({name}[{minutes}m])"), end).unwrap_or_default()
    };
    eventually("the deletion is confirmed", || node.post("/api/v1/admin/retention/confirm", &[], b"").0 == 200);
    eventually("what is old is gone", || count("debug", SEALED) == 0.0);
    assert_eq!(["kept", "more"].map(|name| count(name, MINUTES)), [6.0 * MINUTES as f64; 2]);
}
