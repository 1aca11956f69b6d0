//! `pharos test rules FILE…`: runs unit tests for rules, with the file format, flags, output and exit codes of
//! `promtool`.

use std::collections::{HashMap, HashSet};
use std::io;
use std::path::{Component, Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::DateTime;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_fs::{ConfigFiles as _, Disk, read_text};
use pharos_model::Clock as _;
use pharos_model::clock::SystemClock;
use pharos_model::regex::SearchRegex;
use pharos_query::EngineOptions;
use pharos_rules::check::{UnknownKeys, read_groups};
use pharos_rules::group::Group;
use pharos_rules::unit_test::{self, Run, Test, TestFile};

use super::super::check::{flag, rules as check};
use super::super::{eprint_line, eprint_verbatim, features, files, files_arg, print_line, want_files};
use super::junit::{self, Suite};
use super::store::MemoryStore;
use super::{dump, runtime};

pub(super) fn command() -> Command {
    Command::new("rules")
        .about("Run unit tests for rules")
        .arg(files_arg())
        .arg(
            Arg::new("run")
                .long("run")
                .value_name("REGEX")
                .action(ArgAction::Append)
                .help("Run only tests whose name matches this regular expression. Repeatable"),
        )
        .arg(
            Arg::new("junit")
                .long("junit")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .help("Write the results to this file as JUnit XML"),
        )
        .arg(flag("diff", "Show differences between expected and actual alerts as a coloured diff"))
        .arg(flag("debug", "Print the duration of each test and all series at its end"))
        .arg(check::ignore_unknown_fields())
        .arg(features::argument())
        .after_help("Example: pharos test rules tests/*.yml")
}

/// The settings that apply to all test files.
#[derive(Debug)]
struct Settings {
    run: Option<SearchRegex>,
    shows_difference: bool,
    is_debug: bool,
    unknown: UnknownKeys,
    engine: EngineOptions,
}

pub(super) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let files: Vec<PathBuf> = files(matches).cloned().collect();
    want_files(&files)?;
    let patterns: Vec<&str> = matches.get_many::<String>("run").into_iter().flatten().map(String::as_str).collect();
    let settings = Arc::new(Settings {
        run: if patterns.is_empty() { None } else { Some(SearchRegex::new(&patterns.join("|"))?) },
        shows_difference: matches.get_flag("diff"),
        is_debug: matches.get_flag("debug"),
        unknown: check::unknown_keys(matches),
        engine: EngineOptions {
            parser: features::parser_options(matches)?,
            delayed_name_removal: features::has(matches, "promql-delayed-name-removal"),
            type_and_unit_labels: features::has(matches, "type-and-unit-labels"),
            histograms_as_classic: features::has(matches, "promql-native-histograms-as-classic"),
            ..EngineOptions::default()
        },
    });
    let runtime = runtime()?;
    let mut suites = Vec::new();
    let mut code = ExitCode::SUCCESS;
    for file in files {
        print_line(format_args!("Processing test file: {}", file.display()))?;
        // Run on a runtime thread, because the stack size of the main thread cannot be set.
        let settings = Arc::clone(&settings);
        let suite = runtime.block_on(runtime.spawn(async move { settings.file(&file).await }))?;
        let problems = suite.problems();
        if problems.is_empty() {
            print_line("  SUCCESS")?;
        } else {
            eprint_line("  FAILED:");
            for problem in problems {
                // A difference is coloured with control characters, and its data comes from the user's own files.
                eprint_verbatim(problem);
                print_line("")?;
            }
            code = ExitCode::FAILURE;
        }
        print_line("")?;
        suites.push(suite);
    }
    if let Some(path) = matches.get_one::<PathBuf>("junit") {
        std::fs::write(path, junit::xml(&suites))
            .map_err(|error| anyhow::anyhow!("write {}: {error}", path.display()))?;
    }
    Ok(code)
}

impl Settings {
    /// Runs the tests of a file.
    async fn file(&self, path: &Path) -> Suite {
        let mut suite = Suite::new(path.display().to_string());
        let text = read_text(&Disk, path).map_err(|error| unreadable(path, &error));
        let read = text.and_then(|text| unit_test::read(&text));
        let read = read.and_then(|file| Ok((rule_files(path, &file)?, file)));
        let (rule_files, file) = match read {
            Ok(read) => read,
            Err(error) => {
                suite.abort(error);
                return suite;
            }
        };
        let now = DateTime::from_timestamp_millis(SystemClock::default().now_ms()).unwrap_or_default();
        suite.timestamp = now.format("%Y-%m-%dT%H:%M:%S").to_string();
        let groups = match file.positions() {
            Ok(indices) => self.groups(&rule_files, &indices),
            Err(error) => {
                suite.abort(error);
                return suite;
            }
        };
        for (at, test) in file.tests.iter().enumerate() {
            if self.run.as_ref().is_some_and(|run| !run.is_match(&test.name)) {
                continue;
            }
            let name = if test.name.is_empty() { format!("unnamed#{at}") } else { test.name.clone() };
            let failures = match test.syntax_error() {
                Some(syntax_error) => vec![syntax_error.to_owned()],
                None => self.test(&name, test, &file, &groups).await,
            };
            suite.add(name, failures);
        }
        suite
    }

    /// Returns the groups of the rule files in evaluation order, or all errors of the first invalid file.
    fn groups(&self, files: &[PathBuf], indices: &HashMap<&str, usize>) -> Result<Vec<Group>, Vec<String>> {
        let mut groups = Vec::new();
        for file in files {
            let text = read_text(&Disk, file).map_err(|error| vec![unreadable(file, &error)]);
            let read = text.and_then(|text| read_groups(&text, self.unknown, &self.engine.parser));
            let in_file = |error: String| format!("{}: {error}", file.display());
            groups.extend(read.map_err(|errors| errors.into_iter().map(in_file).collect::<Vec<_>>())?.groups);
        }
        groups.sort_by_key(|group| indices.get(&*group.name).copied().unwrap_or(0));
        Ok(groups)
    }

    async fn test(
        &self,
        name: &str,
        test: &Test,
        file: &TestFile,
        groups: &Result<Vec<Group>, Vec<String>>,
    ) -> Vec<String> {
        let begun = Instant::now();
        if self.is_debug {
            eprint_line(format_args!("DEBUG: Starting test {name}"));
        }
        let failures = match groups {
            Ok(groups) => self.test_over(test, file, groups).await,
            Err(errors) => errors.clone(),
        };
        if self.is_debug {
            eprint_line(format_args!("DEBUG: Test {name} finished, took {:?}", begun.elapsed()));
        }
        failures
    }

    async fn test_over(&self, test: &Test, file: &TestFile, groups: &[Group]) -> Vec<String> {
        let interval = Duration::from_millis(file.evaluation_interval_ms.unsigned_abs());
        let store = match MemoryStore::new(EngineOptions { subquery_step: interval, ..self.engine.clone() }) {
            Ok(store) => store,
            Err(error) => return vec![error.to_string()],
        };
        let run = Run {
            groups,
            interval_ms: file.evaluation_interval_ms,
            is_fuzzy: file.is_fuzzy,
            shows_difference: self.shows_difference,
        };
        let outcome = run.test(test, &store).await;
        if self.is_debug && outcome.is_complete {
            dump::print_all(&store, test).await;
        }
        outcome.failures
    }
}

/// Returns the rule files that the patterns match, without duplicates. Patterns are relative to the test file.
fn rule_files(tests: &Path, file: &TestFile) -> Result<Vec<PathBuf>, String> {
    let mut found = Vec::new();
    let mut known = HashSet::new();
    for pattern in &file.rule_files {
        let pattern = match Path::new(pattern).is_absolute() {
            true => pattern.clone(),
            false => clean(&tests.parent().unwrap_or(Path::new("")).join(pattern)).to_string_lossy().into_owned(),
        };
        let files = Disk.glob(&pattern).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput => "syntax error in pattern".to_owned(),
            _ => format!("{pattern}: {}", pharos_fs::problem(&error)),
        })?;
        if files.is_empty() {
            eprint_line(format_args!("  WARNING: no file match pattern {pattern}"));
        }
        found.extend(files.into_iter().filter(|file| known.insert(file.clone())));
    }
    Ok(found)
}

/// Removes `.` and `..` from a path lexically, without resolving symbolic links.
fn clean(path: &Path) -> PathBuf {
    let mut clean = PathBuf::new();
    for part in path.components() {
        match part {
            Component::CurDir => {}
            Component::ParentDir if matches!(clean.components().next_back(), Some(Component::Normal(_))) => {
                clean.pop();
            }
            part => clean.push(part),
        }
    }
    clean
}

/// Formats a read error as Go does.
fn unreadable(path: &Path, error: &io::Error) -> String {
    let step = if error.kind() == io::ErrorKind::IsADirectory { "read" } else { "open" };
    format!("{step} {}: {}", path.display(), pharos_fs::problem(error))
}
