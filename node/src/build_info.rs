//! Version and build information of this binary.

/// Version of Pharos itself.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The Prometheus version that the API reports. Grafana uses it to decide which parts of the Prometheus API it may
/// call.
pub const PROMETHEUS_VERSION: &str = "3.16.0";
/// The Alertmanager version whose API v2 this binary implements. Clients use it to decide which requests they may send.
pub const ALERTMANAGER_VERSION: &str = "0.34.0";
/// The commit that the binary was built from, if it was known at build time.
pub const REVISION: &str = match option_env!("PHAROS_REVISION") {
    Some(revision) => revision,
    None => "unknown",
};
/// The value reported in the fields where Prometheus reports its branch.
pub const BRANCH: &str = concat!("pharos-", env!("CARGO_PKG_VERSION"));
/// The `User-Agent` that scrape targets see.
pub const USER_AGENT: &str = concat!("Pharos/", env!("CARGO_PKG_VERSION"));
/// The text that `--version` prints.
pub const LONG_VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (speaks Prometheus 3.16.0's API)");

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
