//! Compatibility tests with Prometheus's own rule files. Files that it loads must load here, and files that it rejects
//! must be rejected for the same reason.
//!
//! `PHAROS_PROMETHEUS` names a directory that has the files of Prometheus 3.17 at their original paths.

use pharos_promql::ParserOptions;

use super::check::{UnknownKeys, read_groups};

/// Files that must be rejected, each with a part of the expected error.
const REJECTED: [(&str, &str); 14] = [
    ("bad_expr.bad.yaml", "parse error"),
    ("bad_field.bad.yaml", "field annotation not found in type rulefmt.Rule"),
    ("duplicate_grp.bad.yaml", "groupname: \"yolo\" is repeated in the same file"),
    ("invalid_label_name.bad.yaml", "invalid label name"),
    (
        "invalid_record_name.bad.yaml",
        "braces present in the recording rule name; should it be in expr?: strawberry{flavor=\"sweet\"}",
    ),
    ("no_rec_alert.bad.yaml", "one of 'record' or 'alert' must be set"),
    ("noexpr.bad.yaml", "field 'expr' must be set in rule"),
    ("record_and_alert.bad.yaml", "only one of 'record' and 'alert' must be set"),
    ("record_and_for.bad.yaml", "invalid field 'for' in recording rule"),
    ("record_and_keep_firing_for.bad.yaml", "invalid field 'keep_firing_for' in recording rule"),
    ("invalid_rules.yaml", "field unexpected_field not found in type rulefmt.Rule"),
    ("rules-bad.yml", "undefined variable \"$label\""),
    ("bad-rules-syntax.yml", "could not parse expression"),
    ("rules_extrafields.yml", "not found in type rulefmt"),
];

#[test]
fn upstream_rule_files_are_accepted_or_rejected_as_by_prometheus() {
    let Some(folder) = pharos_test_skip::data_folder("PHAROS_PROMETHEUS") else { return };
    let mut read = Vec::new();
    let mut wrong = Vec::new();
    for part in ["model/rulefmt/testdata", "rules/fixtures", "cmd/promtool/testdata"] {
        for entry in std::fs::read_dir(folder.join(part)).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            let text = std::fs::read(&path).unwrap();
            let text = String::from_utf8_lossy(&text);
            // Skip the rule tests and configuration files in the same directories.
            if !text.contains("groups:") || !name.ends_with("ml") {
                continue;
            }
            read.push(name.clone());
            let rejected = REJECTED.iter().find(|(rejected, _)| *rejected == name).map(|(_, reason)| *reason);
            match (read_groups(&text, UnknownKeys::Rejected, &ParserOptions::ALL), rejected) {
                (Ok(_), None) => {}
                (Err(errors), Some(reason)) if errors.iter().any(|error| error.contains(reason)) => {}
                (outcome, _) => wrong.push(format!("{part}/{name}: {:?}", outcome.map(|checked| checked.groups.len()))),
            }
        }
    }
    assert!(read.len() > 30, "only {} files", read.len());
    for (name, _) in REJECTED {
        assert!(read.iter().any(|file| file == name), "{name} is listed, but the test data does not have it");
    }
    assert_eq!(wrong.join("\n"), "");
}
