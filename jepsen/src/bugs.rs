//! Planted bugs: patches to the source tree, each with the run that must detect it. Production code contains no hooks
//! for them.
//!
//! A patch file begins with the lines `Bug:`, `Run:` (flags of `jepsen run`) and `Caught by:` (checker names), followed
//! by a diff.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use tokio::process::Command;
use tokio::task::JoinHandle;

use crate::env::command;

/// The number of runs, each with a different seed, that a bug must survive to count as missed.
const ATTEMPTS: u64 = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bug {
    pub name: String,
    pub patch: PathBuf,
    pub about: String,
    pub run: Vec<String>,
    /// The checkers of which at least one must report the bug.
    pub caught_by: Vec<String>,
}

/// Returns all bugs in a directory, sorted by name.
pub fn list(folder: &Path) -> Result<Vec<Bug>> {
    let mut bugs = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let patch = entry?.path();
        if patch.extension().is_some_and(|extension| extension == "patch") {
            bugs.push(read(&patch).with_context(|| patch.display().to_string())?);
        }
    }
    bugs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(bugs)
}

fn read(patch: &Path) -> Result<Bug> {
    let text = fs::read_to_string(patch)?;
    let line = |name: &str| {
        let found = text.lines().find_map(|line| line.strip_prefix(name));
        found.map(|rest| rest.trim().to_owned()).with_context(|| format!("no line `{name}`"))
    };
    let name = patch.file_stem().and_then(|name| name.to_str()).context("no name")?.to_owned();
    let caught_by = line("Caught by:")?.split(',').map(|checker| checker.trim().to_owned()).collect();
    let run = line("Run:")?.split_whitespace().map(str::to_owned).collect();
    Ok(Bug { name, patch: patch.to_owned(), about: line("Bug:")?, run, caught_by })
}

/// Checks that the patch applies to the current tree.
pub async fn applies(bug: &Bug, tree: &Path) -> Result<()> {
    git(tree, &["apply", "--check", text(&bug.patch)?]).await
}

/// Applies and builds each bug in a copy of the tree, and runs it while the next one builds. Fails if any bug is not
/// caught.
pub async fn hunt(bugs: &[Bug], tree: &Path, work: &Path) -> Result<()> {
    let copy = work.join("tree");
    copy_tree(tree, &copy).await?;
    let mut reported = Vec::new();
    let mut running: Option<JoinHandle<BugOutcome>> = None;
    for bug in bugs {
        println!("== {}: {}", bug.name, bug.about);
        let patch = fs::canonicalize(&bug.patch)?;
        git(&copy, &["apply", text(&patch)?]).await?;
        let built = build(bug, &copy, work).await;
        git(&copy, &["apply", "--reverse", text(&patch)?]).await?;
        if let Some(running) = running.take() {
            reported.push(running.await?);
        }
        let bug = bug.clone();
        let work = work.to_owned();
        running = Some(tokio::spawn(async move {
            let runs = match built {
                Ok(program) => hunt_one(&bug, &program, &work).await,
                Err(error) => Err(error),
            };
            BugOutcome::by(runs, bug)
        }));
    }
    if let Some(running) = running {
        reported.push(running.await?);
    }
    reported.iter().for_each(|hunted| println!("{}\n    in {}", hunted.line, hunted.bug.run.join(" ")));
    let missed: Vec<&str> =
        reported.iter().filter(|hunted| !hunted.caught).map(|hunted| hunted.bug.name.as_str()).collect();
    ensure!(missed.is_empty(), "not caught: {}", missed.join(", "));
    Ok(())
}

/// The result of testing one bug.
struct BugOutcome {
    bug: Bug,
    caught: bool,
    line: String,
}

impl BugOutcome {
    fn by(runs: Result<Vec<RunFindings>>, bug: Bug) -> Self {
        let (caught, line) = match runs {
            Ok(runs) => {
                let caught = runs.last().is_some_and(|seen| seen.is_of(&bug));
                let seen: Vec<String> = runs.iter().map(RunFindings::text).collect();
                (caught, format!("{}: {}: {}", bug.name, if caught { "caught" } else { "MISSED" }, seen.join("; ")))
            }
            Err(error) => (false, format!("{}: MISSED: {error:#}", bug.name)),
        };
        println!("== {line}");
        Self { bug, caught, line }
    }
}

/// The findings of one run.
struct RunFindings {
    seed: u64,
    checkers: Vec<String>,
    seconds: u64,
}

impl RunFindings {
    /// Returns whether one of the bug's expected checkers reported a violation.
    fn is_of(&self, bug: &Bug) -> bool {
        self.checkers.iter().any(|checker| bug.caught_by.contains(checker))
    }

    fn text(&self) -> String {
        let found = if self.checkers.is_empty() { "nothing".to_owned() } else { self.checkers.join(", ") };
        format!("seed {}, {found}, {} s", self.seed, self.seconds)
    }
}

/// Copies the working tree's files that git tracks. Unchanged files are not rewritten, so that they keep their
/// modification times and little is rebuilt.
async fn copy_tree(tree: &Path, copy: &Path) -> Result<()> {
    fs::create_dir_all(copy)?;
    let files = command::run("git", &["-C", text(tree)?, "ls-files"]).await?;
    for name in files.lines().filter(|name| tree.join(name).is_file()) {
        let from = tree.join(name);
        let to = copy.join(name);
        let bytes = fs::read(&from)?;
        if fs::read(&to).ok().as_ref() != Some(&bytes) {
            fs::create_dir_all(to.parent().context("a file without a folder")?)?;
            fs::write(&to, bytes)?;
        }
    }
    Ok(())
}

/// Builds the patched tree, and returns the path of a copy of the binary that is named after the bug.
async fn build(bug: &Bug, copy: &Path, work: &Path) -> Result<PathBuf> {
    let target = work.join("target");
    // Building the whole workspace and a small test gives dependencies the same features as in `make test`, so a copy
    // of its target directory can be reused here.
    let built = Command::new("cargo")
        .args(["build", "--workspace", "--bin", "pharos", "--test", "arrows"])
        .current_dir(copy)
        .env("CARGO_TARGET_DIR", &target)
        // Patches are small, so incremental compilation saves work even in the crates that they touch.
        .env("CARGO_INCREMENTAL", "1")
        .status()
        .await?;
    ensure!(built.success(), "{} does not build", bug.name);
    let program = work.join(format!("pharos-{}", bug.name));
    fs::copy(target.join("debug/pharos"), &program)?;
    Ok(program)
}

/// Runs the binary with one seed after another, until an expected checker reports a violation or the attempts are used
/// up.
async fn hunt_one(bug: &Bug, program: &Path, work: &Path) -> Result<Vec<RunFindings>> {
    let mut runs = Vec::new();
    for seed in 1..=ATTEMPTS {
        let out = work.join(format!("{}-{seed}", bug.name));
        fs::create_dir_all(&out)?;
        let began = Instant::now();
        let status = Command::new(std::env::current_exe()?)
            .arg("run")
            .args(&bug.run)
            .arg(format!("--pharos={}", program.display()))
            .arg(format!("--out={}", out.display()))
            .arg(format!("--seed={seed}"))
            // Write to a file, because the build of the next bug prints to the terminal at the same time.
            .stdout(File::create(out.join("output"))?)
            .status()
            .await?;
        let checkers = match status.code() {
            Some(0) => Vec::new(),
            Some(crate::VIOLATED) => found_by(&out)?,
            _ => bail!("the run failed: {status}"),
        };
        runs.push(RunFindings { seed, checkers, seconds: began.elapsed().as_secs() });
        if runs.last().is_some_and(|seen| seen.is_of(bug)) {
            break;
        }
    }
    fs::remove_file(program)?;
    Ok(runs)
}

fn found_by(out: &Path) -> Result<Vec<String>> {
    let summary: Value = serde_json::from_slice(&fs::read(out.join("summary.json"))?)?;
    let verdicts = summary["verdicts"].as_array().context("a summary has verdicts")?;
    let violated = verdicts.iter().filter(|verdict| verdict["outcome"] == "violated");
    Ok(violated.filter_map(|verdict| verdict["checker"].as_str()).map(str::to_owned).collect())
}

async fn git(tree: &Path, args: &[&str]) -> Result<()> {
    let mut all = vec!["-C", text(tree)?];
    all.extend_from_slice(args);
    command::run("git", &all).await?;
    Ok(())
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not valid UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> PathBuf {
        fs::canonicalize(Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap()
    }

    #[tokio::test]
    async fn every_bug_applies_to_the_tree_and_is_described() {
        let bugs = list(&tree().join("jepsen/bugs")).unwrap();
        assert!(bugs.len() >= 20, "{bugs:?}");
        for bug in bugs {
            applies(&bug, &tree()).await.unwrap_or_else(|error| panic!("{}: {error:#}", bug.name));
            assert!(!bug.about.is_empty() && !bug.run.is_empty() && !bug.caught_by.is_empty(), "{bug:?}");
        }
    }
}
