//! Labels as Prometheus gives them: kept in `testdata`, one target a line. They are those of promtool 3.16.
//! `PHAROS_PROMTOOL=/path/to/promtool` asks that program in place of the files, and `PHAROS_PROMTOOL_RENEW=1` keeps what it says. It asks the
//! same server on loopback; `unshare -rn` around the tests makes sure that it asks no other. AWS_CA_BUNDLE must not be set: promtool refuses that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use pharos_model::LabelSet;

use super::*;

/// The labels of targets, each once, in order.
pub(crate) type Lines = BTreeSet<String>;

/// Runs the discovery of a job and compares what it finds first.
pub(crate) async fn assert_labels(name: &str, config: &str) {
    let expected = expected(name, config).await.expect("promtool knows the configuration");
    assert_found(options().0, name, config, expected).await;
}

/// The same for services whose address promtool cannot be told: `tests/compat/clouds.py` compares these files with it.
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
    std::fs::read_to_string(path(name)).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// `None` if promtool does not know the configuration.
pub(crate) async fn expected(name: &str, config: &str) -> Option<Lines> {
    let Some(promtool) = std::env::var_os("PHAROS_PROMTOOL").map(PathBuf::from) else {
        return Some(recorded_labels(name));
    };
    let found = ask(&promtool, config).await?;
    if std::env::var_os("PHAROS_PROMTOOL_RENEW").is_some() {
        std::fs::write(path(name), found.iter().map(|line| format!("{line}\n")).collect::<String>()).unwrap();
    }
    Some(found)
}

/// What discovery alone finds: without the defaults of the job.
async fn ask(promtool: &Path, config: &str) -> Option<Lines> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("prometheus.yml");
    std::fs::write(&file, format!("scrape_configs: [{{job_name: k, {config}}}]\n")).unwrap();
    let promtool = promtool.to_owned();
    let answer = tokio::task::spawn_blocking(move || {
        let mut command = std::process::Command::new(promtool);
        command.args(["check", "service-discovery", "--timeout=5s"]).arg(file).arg("k").stderr(Stdio::inherit());
        let answer = command.output().unwrap();
        answer.status.success().then_some(answer.stdout)
    });
    let targets: Vec<serde_json::Value> = serde_json::from_slice(&answer.await.unwrap()?).unwrap();
    let shown = |target: &serde_json::Value| {
        let labels = target["discoveredLabels"].as_object().unwrap().iter();
        let labels = labels.map(|(name, value)| (name.as_str(), value.as_str().unwrap()));
        let is_found = |name: &str| name.starts_with("__meta_") || matches!(name, "__address__" | "instance");
        LabelSet::from_pairs(labels.filter(|(name, _)| is_found(name))).to_string()
    };
    Some(targets.iter().map(shown).collect())
}
