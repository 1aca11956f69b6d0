//! Version and build information of this binary.

use std::sync::LazyLock;

/// Version of Pharos itself.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The Prometheus version that the API reports. Grafana uses it to decide which parts of the Prometheus API it may
/// call.
pub const PROMETHEUS_VERSION: &str = "3.17.0";
/// The Alertmanager version whose API v2 this binary implements. Clients use it to decide which requests they may send.
pub const ALERTMANAGER_VERSION: &str = "0.35.1";
/// The commit that the binary was built from, if it was known at build time.
pub const REVISION: &str = match option_env!("PHAROS_REVISION") {
    Some(revision) => revision,
    None => "unknown",
};
/// The value reported in the fields where Prometheus reports its branch.
pub const BRANCH: &str = concat!("pharos-", env!("CARGO_PKG_VERSION"));
/// The `User-Agent` that scrape targets see.
pub const USER_AGENT: &str = concat!("Pharos/", env!("CARGO_PKG_VERSION"));

/// Returns what `--version` prints after the name of the program.
pub fn long_version() -> &'static str {
    static TEXT: LazyLock<String> =
        LazyLock::new(|| format!("{VERSION} (speaks Prometheus {PROMETHEUS_VERSION}'s API), revision {REVISION}"));
    &TEXT
}

/// Returns what `--version` prints if the binary is named after a program that it replaces. Deployment tools parse this
/// line.
pub fn version_line(program: &str) -> Option<String> {
    let version = match program {
        "prometheus" => PROMETHEUS_VERSION,
        "alertmanager" | "amtool" => ALERTMANAGER_VERSION,
        _ => return None,
    };
    Some(format!("{program}, version {version} (branch: {BRANCH}, revision: {REVISION})"))
}

#[cfg(test)]
mod tests {
    use pharos_rpc::protocol::PROTOCOL;

    use super::*;

    /// Each version with its protocol version. Only the last row may be unreleased, so add a row instead of editing one.
    const VERSIONS: [(&str, u32); 3] = [("0.2.0", 9), ("0.3.0", 10), ("0.4.0", 11)];

    #[test]
    fn a_new_protocol_version_has_a_new_version_number_and_upgrade_notes() {
        assert_eq!(VERSIONS.last(), Some(&(VERSION, PROTOCOL)), "a new protocol version needs a new version number");
        let notes = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../CHANGELOG.md")).unwrap();
        for (at, (version, protocol)) in VERSIONS.into_iter().enumerate() {
            assert!(VERSIONS[..at].iter().all(|(earlier, _)| *earlier != version), "{version} is listed twice");
            let heading = format!("## {version} (protocol version {protocol}");
            assert!(notes.contains(&heading), "the changelog lacks the heading {heading})");
        }
    }

    #[test]
    fn the_documents_and_the_test_data_name_the_upstream_versions_that_are_reported() {
        let (prometheus, _) = PROMETHEUS_VERSION.rsplit_once('.').unwrap();
        let (alertmanager, _) = ALERTMANAGER_VERSION.rsplit_once('.').unwrap();
        // The packages of the editor have the version 0.317 for Prometheus 3.17.
        let editor = prometheus.replace('.', "");
        for (path, expected) in [
            ("ui/package.json", format!("codemirror-promql\": \"^0.{editor}.")),
            ("ui/package.json", format!("lezer-promql\": \"^0.{editor}.")),
            ("README.md", format!("HTTP API of Prometheus {prometheus},")),
            ("docs/manual/differences.md", format!("Prometheus {prometheus} and Alertmanager {alertmanager},")),
            (".ci/run", format!("upstream/prometheus-{prometheus}\"")),
            (".ci/run", format!("upstream/alertmanager-{alertmanager}\"")),
            ("alerting/alertmanager/src/send/http.rs", format!("\"Alertmanager/{ALERTMANAGER_VERSION}\"")),
        ] {
            let text = std::fs::read_to_string(format!("{}/../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
            assert!(text.contains(&expected), "{path} lacks {expected}");
        }
    }
}
