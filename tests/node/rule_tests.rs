//! Tests that `test rules` prints the same as `promtool test rules`. Each file in `rule_tests` contains rule files,
//! test files and runs. A run starts at a line with `$` and its arguments, followed by the exit code and full output of
//! the promtool of Prometheus 3.16.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use pharos_test_skip::installed;
use regex::Regex;

use crate::harness::binary;

/// The marker that starts a section.
const MARK: &str = "=== ";
const RESULTS: &str = "results.xml";

struct Scenario {
    name: String,
    files: Vec<(String, String)>,
    runs: Vec<Run>,
}

struct Run {
    arguments: String,
    /// The first promtool version that supports all keys and flags in use and prints the same output.
    since: Option<[u32; 2]>,
    /// The expected exit code and output.
    expected: String,
    /// The output of Pharos and the reason, if it deliberately differs.
    ours: Option<String>,
}

fn scenarios() -> Vec<Scenario> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/node/rule_tests");
    let mut paths: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| read(path)).collect()
}

fn read(path: &Path) -> Scenario {
    let text = std::fs::read_to_string(path).unwrap();
    let name = path.file_stem().unwrap().to_string_lossy().into_owned();
    let mut scenario = Scenario { name, files: Vec::new(), runs: Vec::new() };
    let sections = format!("\n{}", text.strip_suffix('\n').unwrap_or(&text));
    for section in sections.split(&format!("\n{MARK}")).skip(1) {
        let (title, content) = section.split_once('\n').unwrap_or((section, ""));
        let content = if content.is_empty() { String::new() } else { format!("{content}\n") };
        if let Some(run) = title.strip_prefix("$ ") {
            let (arguments, since) = run.split_once(" # since ").unwrap_or((run, ""));
            let version = version_in(since);
            scenario.runs.push(Run { arguments: arguments.to_owned(), since: version, expected: content, ours: None });
        } else if title.starts_with("ours, ") {
            scenario.runs.last_mut().expect("a run comes first").ours = Some(content);
        } else {
            scenario.files.push((title.to_owned(), content));
        }
    }
    scenario
}

/// Returns the major and minor number of the first version in `text`.
fn version_in(text: &str) -> Option<[u32; 2]> {
    let found = Regex::new(r"(\d+)\.(\d+)").unwrap().captures(text)?;
    Some([found[1].parse().unwrap(), found[2].parse().unwrap()])
}

/// Runs a program in a directory with the scenario's files, and returns its exit code and output, including the XML
/// results.
fn output_of(program: &mut Command, scenario: &Scenario, run: &Run) -> String {
    let folder = tempfile::tempdir().unwrap();
    for (name, content) in &scenario.files {
        let path = folder.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content).unwrap();
    }
    let output = folder.path().join("output");
    let results = folder.path().join(RESULTS);
    // Both streams go to one file, so that their order is compared too.
    let file = File::create(&output).unwrap();
    let program = program.args(["test", "rules"]).args(run.arguments.split_whitespace()).current_dir(folder.path());
    let status = program.stdout(file.try_clone().unwrap()).stderr(file).status().unwrap();
    let text = std::fs::read_to_string(output).unwrap() + &std::fs::read_to_string(results).unwrap_or_default();
    let timeless = Regex::new(r#"timestamp="[^"]+""#).unwrap().replace_all(&text, "timestamp=\"now\"").into_owned();
    let timeless = Regex::new("finished, took .*").unwrap().replace_all(&timeless, "finished, took some time");
    let end = if timeless.ends_with('\n') { "" } else { "\n" };
    format!("exit code {}\n{timeless}{end}", status.code().unwrap())
}

/// Returns the first lines that differ, or `None` if the outputs are equal.
fn difference(name: &str, run: &Run, printed: &str, expected: &str) -> Option<String> {
    if printed == expected {
        return None;
    }
    let same = printed.lines().zip(expected.lines()).take_while(|(printed, expected)| printed == expected).count();
    let some = |text: &str| text.lines().skip(same).take(4).collect::<Vec<_>>().join("\n");
    Some(format!(
        "{name}: {}\n--- line {}, said:\n{}\n--- expected:\n{}\n",
        run.arguments,
        same + 1,
        some(printed),
        some(expected)
    ))
}

#[test]
fn rule_tests_print_the_same_output_as_promtool() {
    let mut differences = Vec::new();
    for scenario in scenarios() {
        for run in &scenario.runs {
            let printed = output_of(&mut binary(), &scenario, run);
            differences.extend(difference(&scenario.name, run, &printed, run.ours.as_ref().unwrap_or(&run.expected)));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn promtool_matches_its_recorded_output() {
    if !installed("promtool") {
        return;
    }
    let output = Command::new("promtool").arg("--version").output().unwrap();
    let version = version_in(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat())).unwrap();
    let mut differences = Vec::new();
    let mut compared = 0;
    for scenario in scenarios() {
        for run in scenario.runs.iter().filter(|run| run.since.is_none_or(|since| since <= version)) {
            // Older versions print a different prefix.
            let printed = output_of(&mut Command::new("promtool"), &scenario, run)
                .replace("Unit Testing:  ", "Processing test file: ");
            differences.extend(difference(&scenario.name, run, &printed, &run.expected));
            compared += 1;
        }
    }
    assert!(compared > 5 && differences.is_empty(), "{compared} runs of {version:?}\n{}", differences.join("\n"));
}
