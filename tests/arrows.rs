//! Checks the dependencies between crates against the layers in ARCHITECTURE.md, and those between modules for cycles.

#[path = "arrows/circles.rs"]
mod circles;

use std::collections::BTreeSet;
use std::path::Path;

/// The top-level folders from the lowest layer to the highest. A crate may use the crates of its own folder and of
/// lower layers. Folders of the same layer do not use each other.
const LAYERS: [&[&str]; 6] =
    [&["common"], &["cluster", "ingest", "storage"], &["query"], &["alerting", "jepsen"], &["node"], &["src"]];

/// The directory of each crate, with the other crates of the workspace that it may use.
const ALLOWED: &[(&str, &[&str])] = &[
    ("common/model", &[]),
    ("common/memory", &[]),
    ("common/blocking", &[]),
    ("common/tick", &[]),
    ("common/overload", &[]),
    ("common/watch", &[]),
    ("common/append", &["model"]),
    ("common/fs", &["model"]),
    ("common/yaml", &["model"]),
    ("common/config", &["fs", "model", "yaml"]),
    ("common/http-client", &["config", "fs", "model"]),
    ("common/test-skip", &[]),
    ("common/test-server", &["test-skip"]),
    ("cluster/wal", &["fs", "model"]),
    ("cluster/rpc", &["model", "tick"]),
    ("cluster/gossip", &["model", "rpc", "tick"]),
    ("cluster", &["blocking", "fs", "gossip", "model", "rpc", "tick", "wal", "watch"]),
    ("ingest/discovery", &["config", "fs", "http-client", "model", "watch"]),
    ("ingest/pushgateway", &["model"]),
    ("ingest", &["append", "config", "discovery", "fs", "http-client", "memory", "model", "overload", "tick", "watch"]),
    ("storage/tsdb-block", &["model"]),
    ("storage/remote-read", &["config", "http-client", "model", "tsdb-block"]),
    ("storage/remote-write", &["config", "http-client", "model"]),
    ("storage", &["append", "blocking", "fs", "http-client", "memory", "model", "tick", "watch"]),
    ("query/promql", &["model"]),
    ("query", &["memory", "model", "overload", "promql", "storage"]),
    ("alerting/template", &["model"]),
    ("alerting", &["config", "discovery", "fs", "http-client", "model", "watch"]),
    ("alerting/rules", &["alerting", "model", "overload", "promql", "template", "yaml"]),
    ("alerting/alertmanager", &["alerting", "blocking", "config", "fs", "http-client", "model", "template", "yaml"]),
    (
        "alerting/emergency",
        &[
            "alerting",
            "append",
            "discovery",
            "ingest",
            "memory",
            "model",
            "query",
            "rules",
            "storage",
            "template",
            "tick",
        ],
    ),
    ("node/auth", &["cluster", "config", "fs", "http-client", "model", "promql", "watch"]),
    ("node/authority", &["auth", "model"]),
    ("node/operator", &["alertmanager", "config", "http-client", "ingest", "model", "promql", "rules"]),
    (
        "node/replica",
        &[
            "blocking",
            "cluster",
            "fs",
            "http-client",
            "ingest",
            "memory",
            "model",
            "pushgateway",
            "remote-write",
            "rpc",
            "rules",
            "storage",
            "tick",
            "wal",
            "watch",
        ],
    ),
    (
        "node/write",
        &[
            "append",
            "blocking",
            "cluster",
            "config",
            "http-client",
            "ingest",
            "memory",
            "model",
            "promql",
            "pushgateway",
            "remote-write",
            "replica",
            "rpc",
            "storage",
            "tick",
            "watch",
        ],
    ),
    (
        "node/maintenance",
        &[
            "auth",
            "blocking",
            "cluster",
            "config",
            "fs",
            "gossip",
            "memory",
            "model",
            "promql",
            "replica",
            "rpc",
            "storage",
            "tick",
            "tsdb-block",
            "wal",
            "watch",
            "write",
        ],
    ),
    (
        "node",
        &[
            "alerting",
            "alertmanager",
            "append",
            "auth",
            "authority",
            "cluster",
            "config",
            "discovery",
            "emergency",
            "fs",
            "gossip",
            "http-client",
            "ingest",
            "maintenance",
            "memory",
            "model",
            "operator",
            "overload",
            "promql",
            "query",
            "remote-read",
            "remote-write",
            "replica",
            "rpc",
            "rules",
            "storage",
            "template",
            "tick",
            "wal",
            "watch",
            "write",
            "yaml",
        ],
    ),
    (
        "src/http",
        &[
            "alertmanager",
            "auth",
            "cluster",
            "config",
            "fs",
            "http-client",
            "ingest",
            "maintenance",
            "memory",
            "model",
            "node",
            "promql",
            "pushgateway",
            "query",
            "remote-read",
            "remote-write",
            "replica",
            "rpc",
            "rules",
            "storage",
            "tick",
            "tsdb-block",
            "watch",
            "write",
        ],
    ),
    (
        "src/cli",
        &[
            "alertmanager",
            "auth",
            "authority",
            "cluster",
            "config",
            "discovery",
            "fs",
            "http",
            "http-client",
            "ingest",
            "maintenance",
            "model",
            "node",
            "operator",
            "promql",
            "query",
            "replica",
            "rules",
            "storage",
            "template",
            "tsdb-block",
            "watch",
            "write",
        ],
    ),
    ("jepsen", &["test-server", "test-skip"]),
];

/// Returns the crates in the `[dependencies]` section of a manifest, which are those used outside tests.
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
fn crates_use_only_the_dependencies_that_the_map_allows() {
    for (folder, allowed) in ALLOWED {
        let ours: BTreeSet<String> =
            dependencies(folder).iter().filter_map(|name| name.strip_prefix("pharos-").map(str::to_owned)).collect();
        let allowed: BTreeSet<String> = allowed.iter().map(|name| (*name).to_owned()).collect();
        assert!(ours.is_subset(&allowed), "{folder} uses {ours:?}, the map allows {allowed:?}");
    }
}

#[test]
fn the_map_has_every_crate() {
    let manifest = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml")).unwrap();
    let members = manifest.split("members = [").nth(1).and_then(|rest| rest.split(']').next()).unwrap();
    // Benchmarks and fuzz targets may use any crate, as the binary does.
    let is_library = |folder: &&str| *folder != "benches" && !folder.starts_with("tests/");
    let members: BTreeSet<&str> = members.split('"').skip(1).step_by(2).filter(is_library).collect();
    assert_eq!(members, ALLOWED.iter().map(|(folder, _)| *folder).collect());
}

#[test]
fn dependencies_between_folders_point_down_the_layers() {
    let top = |folder: &'static str| folder.split('/').next().unwrap();
    let layer = |folder| LAYERS.iter().position(|layer| layer.contains(&folder)).unwrap();
    for (folder, allowed) in ALLOWED {
        for name in *allowed {
            let (used, _) = ALLOWED.iter().find(|(folder, _)| folder.rsplit('/').next() == Some(name)).unwrap();
            assert!(top(used) == top(folder) || layer(top(used)) < layer(top(folder)), "{folder} uses {used}");
        }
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
fn the_crates_below_node_build_without_the_query_engine() {
    for (folder, allowed) in ALLOWED.iter().filter(|(folder, _)| folder.starts_with("node/")) {
        assert!(!allowed.contains(&"query") && !allowed.contains(&"node"), "{folder}");
    }
}

/// Returns the source files in these folders that contain `text`, other than tests.
fn files_with(text: &str, folders: &[&str]) -> Vec<String> {
    let mut search = std::process::Command::new("grep");
    search.args(["--recursive", "--files-with-matches", "--exclude=*tests.rs", "--exclude-dir=tests", text]);
    let found = search.args(folders).current_dir(env!("CARGO_MANIFEST_DIR")).output().unwrap();
    assert!(matches!(found.status.code(), Some(0 | 1)), "{found:?}");
    let mut files: Vec<_> = String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned).collect();
    files.sort();
    files
}

#[test]
fn simulated_crates_leave_blocking_threads_to_pharos_blocking() {
    let crates = ["cluster/src", "storage/src", "node/replica/src", "node/write/src", "node/maintenance/src"];
    assert_eq!(files_with("spawn_blocking", &crates), [""; 0]);
}

#[test]
fn samples_leave_a_head_only_with_the_proof_of_their_copy() {
    let found = files_with("without_proof", &["storage", "query", "alerting", "node", "src"]);
    assert_eq!(found, ["storage/src/record.rs", "storage/src/seal/copied.rs"]);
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
    // `cargo package` strips the path from a dependency and keeps only its version.
    let without: Vec<_> = ours.iter().filter(|line| !line.contains("version")).collect();
    assert!(without.is_empty(), "{without:?} have no version");
}
