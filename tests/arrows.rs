//! The arrows between crates that ARCHITECTURE.md draws, checked against the manifests; and between the modules of each crate.

#[path = "arrows/circles.rs"]
mod circles;

use std::collections::BTreeSet;
use std::path::Path;

/// Each crate with the crates of ours that it may use.
const ALLOWED: &[(&str, &[&str])] = &[
    ("common/model", &[]),
    ("query/promql", &["model"]),
    ("common/append", &["model"]),
    ("common/fs", &["model"]),
    ("storage", &["append", "fs", "model"]),
    ("cluster/wal", &["fs", "model"]),
    ("cluster/rpc", &["model"]),
    ("cluster/gossip", &["model", "rpc"]),
    ("cluster", &["fs", "gossip", "model", "rpc", "wal"]),
    ("common/yaml", &[]),
    ("common/config", &["fs", "model", "yaml"]),
    ("common/http-client", &["config", "fs", "model"]),
    ("ingest/discovery", &["config", "fs", "http-client", "model"]),
    ("ingest", &["append", "config", "discovery", "fs", "http-client", "model"]),
    ("query", &["model", "promql", "storage"]),
    ("alerting", &["append", "config", "discovery", "fs", "http-client", "model", "promql", "yaml"]),
    ("storage/tsdb-block", &["model"]),
    ("ingest/pushgateway", &["model"]),
    ("storage/remote-read", &["config", "http-client", "model", "tsdb-block"]),
    ("storage/remote-write", &["config", "http-client", "model"]),
    (
        "src/node",
        &[
            "alerting",
            "append",
            "cluster",
            "config",
            "fs",
            "gossip",
            "ingest",
            "model",
            "promql",
            "pushgateway",
            "query",
            "remote-read",
            "remote-write",
            "rpc",
            "storage",
            "tsdb-block",
            "wal",
        ],
    ),
    ("common/test-server", &[]),
    ("jepsen", &[]),
];

/// The part of a manifest between `[dependencies]` and the next section: what the crate uses outside its tests.
fn dependencies(folder: &str) -> BTreeSet<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("Cargo.toml");
    let manifest = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let section = manifest.split("[dependencies]").nth(1).expect("a [dependencies] section");
    let section = section.split("\n[").next().unwrap_or_default();
    section
        .lines()
        .filter_map(|line| Some(line.split(['.', '=', ' ']).next()?.trim().to_owned()))
        .filter(|name| !name.is_empty())
        .collect()
}

#[test]
fn crates_use_only_what_the_map_allows() {
    for (folder, allowed) in ALLOWED {
        let ours: BTreeSet<String> =
            dependencies(folder).iter().filter_map(|name| name.strip_prefix("pharos-").map(str::to_owned)).collect();
        let allowed: BTreeSet<String> = allowed.iter().map(|name| (*name).to_owned()).collect();
        assert!(ours.is_subset(&allowed), "{folder} uses {ours:?}, the map allows {allowed:?}");
    }
}

#[test]
fn only_query_names_datafusion() {
    for (folder, _) in ALLOWED.iter().filter(|(folder, _)| *folder != "query") {
        let names = dependencies(folder);
        assert!(!names.iter().any(|name| name.starts_with("datafusion")), "{folder} names datafusion");
    }
    assert!(dependencies("query").contains("datafusion"), "this test reads the manifests wrongly");
}

#[test]
fn model_has_no_runtime_and_no_io() {
    let names = dependencies("common/model");
    for foreign in ["tokio", "object_store", "hyper", "reqwest", "rustix"] {
        assert!(!names.contains(foreign), "model uses {foreign}");
    }
}

#[test]
fn crates_can_be_packed() {
    let manifest = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml")).unwrap();
    let ours: Vec<&str> =
        manifest.lines().filter(|line| line.starts_with("pharos-") && line.contains("path")).collect();
    assert!(ours.len() > 10, "{ours:?}");
    // `cargo package` leaves only the version of a path.
    let without: Vec<_> = ours.iter().filter(|line| !line.contains("version")).collect();
    assert!(without.is_empty(), "{without:?} have no version");
}
