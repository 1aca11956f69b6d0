//! Tests against Prometheus' own test files, which are read in place. Pharos must load every file that Prometheus loads
//! and reject every file that Prometheus rejects, without exception.
//!
//! `PHAROS_PROMETHEUS` names a directory that has the files of Prometheus 3.17 at their original paths.

use std::path::Path;

use super::*;
use pharos_fs::{ConfigFiles as _, Disk};

/// The files without `bad` in their name that Prometheus rejects.
const REFUSED: [&str; 3] = [
    "config_with_deprecated_am_api_config.yml",
    "otlp_allow_utf8.incompatible.yml",
    "otlp_no_translation.incompatible.yml",
];

/// The files whose printed form has a different meaning, in Prometheus too. `$` is expanded a second time, and a key
/// that is `false` is omitted although it defaults to `true`.
const PRINTED_OTHERWISE: [&str; 3] = [
    "external_labels.good.yml",
    "otlp_label_underscore_sanitization_disabled.good.yml",
    "otlp_sanitize_default_resource_attributes.good.yml",
];

/// Checks that the printed configuration loads and prints identically, and returns the problem if not. Skips
/// configurations with secrets, because masking loses their values.
fn printed_problem(path: &Path, loaded: &Loaded) -> Option<String> {
    if loaded.yaml.contains("<secret>") {
        return None;
    }
    let text = ConfigText { name: path, dir: path.parent()?, text: loaded.yaml.clone() };
    match load_text(text, &Disk, &|_| None, Defaults::default()) {
        Ok(again) => (again.yaml != loaded.yaml).then(|| format!("{}\nis not\n{}", again.yaml, loaded.yaml)),
        Err(error) => Some(error.to_string()),
    }
}

#[test]
fn upstream_configurations_are_accepted_or_rejected_as_by_prometheus() {
    let Some(folder) = pharos_test_skip::data_folder("PHAROS_PROMETHEUS") else { return };
    let found = |pattern: &str| Disk.glob(&folder.join(pattern).to_string_lossy()).unwrap();
    let files = [found("config/testdata/*.yml"), found("documentation/examples/prometheus*.yml")].concat();
    assert!(files.len() > 200, "only {} files", files.len());
    for name in REFUSED.iter().chain(&PRINTED_OTHERWISE) {
        assert!(files.iter().any(|path| path.ends_with(name)), "{name} is listed, but the test data does not have it");
    }
    let wrong = files.iter().filter_map(|path| {
        let name = path.file_name()?.to_str()?;
        let is_refused = name.contains(".bad.") || REFUSED.contains(&name);
        match load(path, &Disk, &|_| None) {
            Ok(_) if is_refused => Some(format!("{name} loads")),
            Ok(_) if PRINTED_OTHERWISE.contains(&name) => None,
            Ok(loaded) => printed_problem(path, &loaded).map(|problem| format!("{name}, printed: {problem}")),
            Err(error) if !is_refused => Some(format!("{name} is refused: {error}")),
            _ => None,
        }
    });
    assert_eq!(wrong.collect::<Vec<_>>().join("\n"), "");
}
