//! Checks that everything `deploy/` refers to exists: the metrics in alerts and dashboards, the flags in units and
//! charts, and a runbook entry for each alert.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::process::Command;

use regex::Regex;

use crate::page;
use crate::sources::{files, root};

fn alerts() -> String {
    read_to_string(root().join("deploy/pharos-alerts.yml")).unwrap()
}

fn found(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

#[test]
fn metrics_of_alerts_and_dashboards_are_there() {
    let metrics = found(r"(?m)^\| `(\w+)` \|", &page::read("metrics.md"));
    let dashboards = files(&root().join("deploy/grafana/dashboards"), "json");
    assert!(dashboards.len() > 2, "{dashboards:?}");
    for text in dashboards.iter().map(|path| read_to_string(path).unwrap()).chain([alerts(), page::read("alerts.md")]) {
        for name in found(r"\b((?:pharos|prometheus|alertmanager|process)_\w+)", &text) {
            let parts = ["_bucket", "_sum", "_count"];
            let base = parts.iter().find_map(|part| name.strip_suffix(part)).unwrap_or(&name);
            assert!(metrics.contains(base) || metrics.contains(&name), "no metric {name}");
        }
    }
}

#[test]
fn every_alert_has_a_test_and_something_to_do() {
    let manual = page::read("alerts.md");
    let tests = read_to_string(root().join("deploy/pharos-alerts.test.yml")).unwrap();
    let names = found(r"alert: (\w+)", &alerts());
    assert!(names.len() > 20, "{names:?}");
    let built_in = [
        "PharosNodeMissing",
        "PharosIngestionStalled",
        "PharosMemoryShort",
        "PharosObjectStoreMismatch",
        "PharosRetentionWillDeleteData",
        "PharosRulesWaitForHistory",
        "PharosSourceLate",
        "PharosUnhealthy",
        "PharosTenantSeriesRefused",
        "PharosViewSourceDown",
        "PharosWorkNotDone",
        "RuleGroupNotEvaluated",
    ]
    .map(str::to_owned);
    let names: BTreeSet<String> = names.into_iter().chain(built_in).collect();
    assert_eq!(found(r"(?m)^### (\w+)$", &manual), names, "sections of docs/manual/alerts.md, and alerts");
    for rule in alerts().split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let section = format!("runbook_url: \"{{{{ $externalURL }}}}/runbooks#{}\"\n", name.to_lowercase());
        assert!(rule.contains(&section), "runbook_url of {name} does not lead to its section");
        assert!(tests.contains(&format!("alertname: {name}\n")), "deploy/pharos-alerts.test.yml does not try {name}");
    }
}

#[test]
fn flags_of_units_images_and_charts_are_there() {
    let known = found(r"`--([a-z.-]+)", &page::read("flags.md"));
    let folder = root().join("deploy");
    let texts =
        ["service", "yaml", "yml", "sh", "default", "tpl"].iter().flat_map(|extension| files(&folder, extension));
    let texts: Vec<_> = texts.chain([folder.join("image/Containerfile")]).collect();
    let help = Command::new(env!("CARGO_BIN_EXE_pharos")).args(["cluster", "--help"]).output().unwrap().stdout;
    let of_client = found(r"--([a-z.-]+)", &String::from_utf8(help).unwrap());
    let mut count = 0;
    for path in texts {
        // The chart's hooks run `pharos cluster`.
        let has_hooks = path.ends_with("_client.tpl") || path.ends_with("helm/check.sh");
        // Server flags contain a dot, and the flags of other programs do not.
        for flag in found(r"--([a-z-]+\.[a-z.-]+)=", &read_to_string(&path).unwrap()) {
            count += 1;
            let is_known = known.contains(&flag) || (has_hooks && of_client.contains(&flag));
            assert!(is_known, "{}: --{flag} is no flag of pharos server", path.display());
        }
    }
    assert!(count > 20, "this test finds only {count} flags");
}

/// Runs a program in the project's root directory. It is skipped if the program is not installed.
fn run(program: &str, arguments: &[&str]) {
    if !pharos_test_skip::installed(program) {
        return;
    }
    let output = Command::new(program).args(arguments).current_dir(root()).output().unwrap();
    let printed = [output.stdout, output.stderr].map(|text| String::from_utf8_lossy(&text).into_owned()).concat();
    assert!(output.status.success(), "{program} {arguments:?}\n{printed}");
}

#[test]
fn the_service_has_few_rights() {
    // The threshold is in tenths of systemd's exposure level, so its maximum is 100.
    let unit = "deploy/package/pharos.service";
    run("systemd-analyze", &["security", "--offline=true", "--threshold=20", "--no-pager", unit]);
}

#[test]
fn the_chart_is_well_formed() {
    run("helm", &["lint", "--quiet", "deploy/helm/pharos", "--set", "objectStore.url=s3://bucket/prefix"]);
}

#[test]
fn the_chart_the_image_and_the_manual_name_the_version_of_the_binary() {
    let expected = BTreeSet::from([env!("CARGO_PKG_VERSION").to_owned()]);
    for (file, before) in [
        ("deploy/helm/pharos/Chart.yaml", "(?m)^(?:version|appVersion): "),
        ("deploy/compose/compose.yml", "pharos:"),
        ("docs/manual/helm.md", "pharos[-_:]"),
        ("docs/manual/install.md", "pharos[-_:]"),
        ("README.md", "This is version "),
    ] {
        let text = read_to_string(root().join(file)).unwrap();
        assert_eq!(found(&format!(r"{before}(\d+\.\d+\.\d+)"), &text), expected, "{file}");
    }
}
