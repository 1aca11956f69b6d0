//! Compares discovered labels with those of Prometheus. The fixtures in `testdata` hold the output of promtool 3.16,
//! one target per line. The addresses of Kubernetes load balancers, the transfer quota of Linode, the power states of
//! Azure and the limits of ElastiCache were edited to follow 3.17.
//! The fixture of Amazon MQ was written from the source of 3.17, and not by promtool.
//!
//! Set `PHAROS_PROMTOOL=/path/to/promtool` to run promtool instead of reading the fixtures, and
//! `PHAROS_PROMTOOL_RENEW=1` to save its output. promtool queries the same loopback server. Run the tests under
//! `unshare -rn` to make sure that it contacts no other. `AWS_CA_BUNDLE` must not be set, because promtool rejects it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use pharos_model::LabelSet;

use super::*;

/// The label sets of targets, sorted and deduplicated.
pub(crate) type Lines = BTreeSet<String>;

/// Runs discovery for a job and compares its first result with the expected labels.
pub(crate) async fn assert_labels(name: &str, config: &str) {
    let expected = expected(name, config).await.expect("promtool knows the configuration");
    assert_found(options().0, name, config, expected).await;
}

/// Like `assert_labels`, for services whose address cannot be configured in promtool. `tests/compat/clouds.py` checks
/// these fixtures against promtool.
pub(crate) async fn assert_recorded_labels(options: DiscoveryOptions, name: &str, config: &str) {
    assert_found(options, name, config, recorded_labels(name)).await;
}

async fn assert_found(options: DiscoveryOptions, name: &str, config: &str, expected: Lines) {
    let discovery = Discovery::start(options);
    discovery.apply(&[job(&format!("{{job_name: k, {config}}}"))]).await;
    let mut targets = discovery.targets();
    let found = targets.wait_for(|sets| sets.get("k").is_some_and(|groups| !groups.is_empty()));
    let found =
        tokio::time::timeout(Duration::from_secs(60), found).await.expect("it finds something").unwrap().clone();
    let found: Lines =
        found["k"].iter().flat_map(|group| group.label_sets().map(|l| l.to_string()).collect::<Vec<_>>()).collect();
    let difference = [("missing", &expected, &found), ("not in Prometheus", &found, &expected)];
    let difference =
        difference.into_iter().flat_map(|(what, a, b)| a.difference(b).map(move |l| format!("{what} {l}")));
    let difference: Vec<_> = difference.collect();
    assert!(difference.is_empty(), "{name}:\n{}", difference.join("\n"));
}

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("testdata/{name}.labels"))
}

fn recorded_labels(name: &str) -> Lines {
    let labels =
        std::fs::read_to_string(path(name)).unwrap_or_else(|error| panic!("{}: {error}", path(name).display()));
    labels.lines().map(str::to_owned).collect()
}

/// Returns the expected labels, or `None` if promtool does not support the configuration.
pub(crate) async fn expected(name: &str, config: &str) -> Option<Lines> {
    let Some(promtool) = std::env::var_os("PHAROS_PROMTOOL").map(PathBuf::from) else {
        return Some(recorded_labels(name));
    };
    let found = run_promtool(&promtool, config).await?;
    if std::env::var_os("PHAROS_PROMTOOL_RENEW").is_some() {
        std::fs::write(path(name), found.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    Some(found)
}

/// Runs promtool and returns the discovered labels, without the job's default labels.
async fn run_promtool(promtool: &Path, config: &str) -> Option<Lines> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("prometheus.yml");
    std::fs::write(&file, format!("scrape_configs: [{{job_name: k, {config}}}]\n")).unwrap();
    let promtool = promtool.to_owned();
    let response = tokio::task::spawn_blocking(move || {
        let mut command = std::process::Command::new(promtool);
        command.args(["check", "service-discovery", "--timeout=5s"]).arg(file).arg("k").stderr(Stdio::inherit());
        let response = command.output().unwrap();
        response.status.success().then_some(response.stdout)
    });
    let targets: Vec<serde_json::Value> = serde_json::from_slice(&response.await.unwrap()?).unwrap();
    let shown = |target: &serde_json::Value| {
        let labels = target["discoveredLabels"].as_object().unwrap().iter();
        let labels = labels.map(|(name, value)| (name.as_str(), value.as_str().unwrap()));
        let is_found = |name: &str| name.starts_with("__meta_") || matches!(name, "__address__" | "instance");
        LabelSet::from_pairs(labels.filter(|(name, _)| is_found(name))).to_string()
    };
    Some(targets.iter().map(shown).collect())
}
