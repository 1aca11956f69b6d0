//! Reports a test that cannot run because a program, a privilege or a folder of test data is missing.
//!
//! Rust's test runner counts a test that returns early as passed, so every such test must call this crate first.
//! Shell checks follow the same rule through `tests/skip.sh`.
//!
//! - `PHAROS_REQUIRE_PEERS=1` turns every skip into a failure. CI sets it.
//! - `PHAROS_SKIP_LOG` names a file that gets one line for each skip: the name of the test, a tab, and the reason.
//!   `make test` prints a summary of that file.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::path::PathBuf;
use std::{env, fmt};

/// Reports that the current test, or a part of it, is skipped.
///
/// Call it on the test's own thread, because the test is identified by the name of the thread.
///
/// # Panics
/// Panics if `PHAROS_REQUIRE_PEERS=1`.
#[track_caller]
pub fn skip(reason: &str) {
    if let Err(error) = record_skip(&current_test(), reason) {
        panic!("{error}");
    }
}

/// Returns whether a program is on the `PATH`, or exists if it is given as an absolute path. If it is not, this calls
/// [`skip`].
#[track_caller]
pub fn installed(program: &str) -> bool {
    first_installed(&[program]).is_some()
}

/// Returns the first of a program's names that is on the `PATH`. If there is none, this calls [`skip`].
#[track_caller]
pub fn first_installed<'a>(names: &[&'a str]) -> Option<&'a str> {
    let path = env::var_os("PATH").unwrap_or_default();
    let found = names.iter().copied().find(|name| env::split_paths(&path).any(|folder| folder.join(name).is_file()));
    if found.is_none() {
        skip(&format!("{} is not installed", names.join(" or ")));
    }
    found
}

/// Returns the folder of test data that an environment variable names. If the variable is not set, this calls [`skip`].
///
/// # Panics
/// Panics if the variable names something that is not a folder, because whoever set it expects the test to run.
#[track_caller]
pub fn data_folder(variable: &str) -> Option<PathBuf> {
    let Some(folder) = env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from) else {
        skip(&format!("{variable} is not set to a folder of test data"));
        return None;
    };
    assert!(folder.is_dir(), "{variable} is set to {}, which is not a folder", folder.display());
    Some(folder)
}

/// Reports a skip for a check that does not run under Rust's test runner, such as a fault of the Jepsen harness.
pub fn record_skip(name: &str, reason: &str) -> Result<(), SkipForbidden> {
    Policy::from_environment().record(name, reason)?;
    // The test runner captures `eprintln!` and hides it when the test passes. It does not capture this.
    let _ = writeln!(std::io::stderr(), "skipped {name}: {reason}");
    Ok(())
}

/// A check could not run, and `PHAROS_REQUIRE_PEERS=1` does not allow skipping it.
#[derive(Debug)]
pub struct SkipForbidden {
    name: String,
    reason: String,
}

impl fmt::Display for SkipForbidden {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} cannot be skipped because PHAROS_REQUIRE_PEERS=1: {}", self.name, self.reason)
    }
}

impl std::error::Error for SkipForbidden {}

struct Policy {
    log: Option<PathBuf>,
    forbids_skips: bool,
}

impl Policy {
    fn from_environment() -> Self {
        Self {
            log: env::var_os("PHAROS_SKIP_LOG").filter(|path| !path.is_empty()).map(PathBuf::from),
            forbids_skips: env::var_os("PHAROS_REQUIRE_PEERS").is_some_and(|value| value == "1"),
        }
    }

    fn record(&self, name: &str, reason: &str) -> Result<(), SkipForbidden> {
        if let Some(log) = &self.log {
            // A single write in append mode keeps the lines of concurrent tests apart.
            let line = format!("{name}\t{}\n", reason.replace(['\t', '\n'], " "));
            let file = OpenOptions::new().create(true).append(true).open(log);
            let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
            written.unwrap_or_else(|error| panic!("cannot record a skip in {}: {error}", log.display()));
        }
        if self.forbids_skips {
            return Err(SkipForbidden { name: name.to_owned(), reason: reason.to_owned() });
        }
        Ok(())
    }
}

/// Returns the name of the test binary without Cargo's hash, followed by the path of the test.
fn current_test() -> String {
    let program = env::current_exe().unwrap_or_default();
    let file_name = program.file_name().unwrap_or_default().to_string_lossy();
    let binary = file_name.rsplit_once('-').map_or(&*file_name, |(binary, _hash)| binary);
    format!("{binary}::{}", std::thread::current().name().unwrap_or("unnamed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_skip_is_logged_on_one_line_and_fails_only_if_forbidden() {
        let log = env::temp_dir().join(format!("pharos-test-skip-{}", std::process::id()));
        let allowed = Policy { log: Some(log.clone()), forbids_skips: false }.record("example", "only a\nself-test");
        let forbidden = Policy { log: Some(log.clone()), forbids_skips: true }.record("other", "no peer");
        let lines = std::fs::read_to_string(&log).unwrap();
        std::fs::remove_file(log).unwrap();

        assert_eq!(lines, "example\tonly a self-test\nother\tno peer\n");
        assert!(allowed.is_ok());
        assert_eq!(
            forbidden.unwrap_err().to_string(),
            "other cannot be skipped because PHAROS_REQUIRE_PEERS=1: no peer"
        );
    }

    #[test]
    fn a_test_is_named_by_its_binary_and_path() {
        assert_eq!(current_test(), "pharos_test_skip::tests::a_test_is_named_by_its_binary_and_path");
    }
}
