use std::path::{Path, PathBuf};

use pharos_model::Schedule;

use super::run::Runner;
use super::*;
use crate::testing::Cluster;
use crate::testing::stores::random_schedule;
use stored::Stored;

mod immediate;
mod stored;

fn run_file(path: &Path, options: EngineOptions) -> Report {
    run_file_on(&Runner::new(options).unwrap(), path)
}

fn run_file_on(runner: &Runner, path: &Path) -> Report {
    let text = std::fs::read_to_string(path).unwrap();
    wait_for(run_on(runner, &text)).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn wait_for<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_time().build();
    runtime.unwrap().block_on(future)
}

/// Environment variable that names the directory with the scripts of Prometheus 3.17.
const UPSTREAM: &str = "PHAROS_PROMQLTEST";

fn upstream_folder() -> Option<PathBuf> {
    pharos_test_skip::data_folder(UPSTREAM)
}

/// Returns the scripts in a directory, sorted by name.
fn scripts(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut scripts: Vec<_> = entries.filter(|path| path.extension().is_some_and(|end| end == "test")).collect();
    scripts.sort();
    scripts
}

fn own_scripts_pass(folder: &str, options: EngineOptions) {
    own_scripts_pass_on(folder, |path| run_file(path, options.clone()));
}

fn own_scripts_pass_on(folder: &str, run: impl Fn(&Path) -> Report) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(folder);
    let mut failed = 0;
    for path in scripts(&folder) {
        let report = run(&path);
        assert!(report.total > 0, "{} tests something", path.display());
        print(&path.display().to_string(), &report);
        failed += report.failures.len();
    }
    assert_eq!(failed, 0, "evaluations that failed are printed above");
}

#[test]
fn own_scripts_pass_with_names_removed_at_the_end() {
    own_scripts_pass("", engine_options());
}

#[test]
fn own_scripts_pass_in_a_single_partition() {
    own_scripts_pass("", EngineOptions { parallelism: 1, ..engine_options() });
}

#[test]
fn own_scripts_pass_with_names_removed_at_once() {
    own_scripts_pass("immediate", EngineOptions { delayed_name_removal: false, ..engine_options() });
}

#[test]
fn native_histograms_answer_classic_selectors_here_and_on_workers() {
    let seed = new_seed();
    for delayed_name_removal in [true, false] {
        let options = EngineOptions { histograms_as_classic: true, delayed_name_removal, ..engine_options() };
        own_scripts_pass("as_classic", options.clone());
        let over = |source, clock: &_| Cluster::new(source, clock, seed);
        own_scripts_pass_on("as_classic", |path| {
            run_file_on(&Runner::over_workers(options.clone(), over).unwrap().0, path)
        });
    }
}

#[test]
fn own_scripts_pass_over_workers_that_die_and_that_do_not() {
    let seed = new_seed();
    for (folder, delayed_name_removal) in [("", true), ("immediate", false)] {
        for cluster in [Cluster::new, Cluster::with_deaths] {
            let options = EngineOptions { delayed_name_removal, ..engine_options() };
            let over = |source, clock: &_| cluster(source, clock, seed);
            own_scripts_pass_on(folder, |path| {
                run_file_on(&Runner::over_workers(options.clone(), over).unwrap().0, path)
            });
        }
    }
}

/// Runs the scripts on real heads and data files, with the boundary between them in the middle of most series. Like a
/// Prometheus chunk, a sealed block has no information about the preceding sample, so a reset hint may be missing
/// there. Nothing else may differ.
#[test]
fn scripts_pass_on_a_store_too() {
    scripts_pass_on_stores(|| Schedule::fixed(3));
}

#[test]
fn scripts_pass_on_a_store_that_grows_and_spreads_targets() {
    let mut rng = fastrand::Rng::with_seed(new_seed());
    scripts_pass_on_stores(|| random_schedule(&mut rng, &["api-server", "app-server"]));
}

fn scripts_pass_on_stores(mut schedule: impl FnMut() -> Schedule) {
    let own = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata");
    let mut total = 0;
    for path in upstream_folder().into_iter().chain([own]).flat_map(|folder| scripts(&folder)) {
        let stored = |memory| Stored::over(memory, schedule());
        let mut report = run_file_on(&Runner::over(engine_options(), stored).unwrap(), &path);
        report.failures.retain(|failure| !lacks_a_hint(failure));
        print(&path.display().to_string(), &report);
        assert!(report.total > 0 && report.failures.is_empty(), "evaluations that failed are printed above");
        total += report.total;
    }
    println!("{total} evaluations");
}

/// Returns whether the only difference is a reset hint, or the warning about conflicting hints.
fn lacks_a_hint(failure: &Failure) -> bool {
    let without = |text: &str| text.replace("/NotCounterReset", "").replace("/Unknown", "");
    let warned = failure.expected.contains("conflicting counter resets during histogram aggregation");
    // A range can cross the boundary of an era that its middle step alone does not.
    let got = failure.got.trim_end_matches(" (as a range)");
    without(&failure.expected) == without(got) || (warned && failure.got == "[]")
}

#[test]
fn a_failure_reports_the_expected_and_the_actual_result() {
    let script = "load 1m\n  m 1 2\n\neval instant at 1m m\n  m 3\n\neval range from 0 to 1m step 1m m\n  m 1 2\n";
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let report = runtime.block_on(run(script, engine_options())).unwrap();
    assert_eq!((report.passed, report.total), (1, 2));
    let failure =
        Failure { line: 4, eval: "m".into(), expected: "{__name__=\"m\"} 3".into(), got: "{__name__=\"m\"} 2".into() };
    assert_eq!(report.failures, [failure]);
}

fn print(name: &str, report: &Report) {
    println!("{name} {}/{}", report.passed, report.total);
    for failure in &report.failures {
        println!(
            "  {name}:{} {}\n    expected {}\n    got      {}",
            failure.line, failure.eval, failure.expected, failure.got
        );
    }
}

/// Runs the upstream scripts and returns the number of evaluations.
fn upstream_scripts_pass_on(folder: &Path, mut run: impl FnMut(&Path) -> Report) -> usize {
    let mut passed = 0;
    let mut total = 0;
    for path in scripts(folder) {
        let report = run(&path);
        print(&path.display().to_string(), &report);
        (passed, total) = (passed + report.passed, total + report.total);
    }
    assert!(total > 0, "{} has no evaluations", folder.display());
    assert_eq!(passed, total, "evaluations that failed are printed above");
    total
}

#[test]
fn upstream_scripts_pass() {
    let Some(folder) = upstream_folder() else { return };
    upstream_scripts_pass_on(&folder, |path| run_file(path, engine_options()));
}

/// Returns the seed for the time boundaries and worker failures. It differs in each run and is printed if a script
/// fails. Set `PHAROS_SCRIPT_SEED` to reproduce a run.
fn new_seed() -> u64 {
    let again = std::env::var("PHAROS_SCRIPT_SEED").ok().map(|seed| seed.parse().expect("a number"));
    let seed = again.unwrap_or_else(|| fastrand::u64(..1 << 32));
    println!("seed {seed}");
    seed
}

#[test]
fn upstream_scripts_pass_over_workers() {
    let Some(folder) = upstream_folder() else { return };
    let seed = new_seed();
    upstream_scripts_pass_on(&folder, |path| {
        let cluster = |source, clock: &_| Cluster::new(source, clock, seed);
        run_file_on(&Runner::over_workers(engine_options(), cluster).unwrap().0, path)
    });
}

#[test]
fn upstream_scripts_pass_while_workers_die() {
    let Some(folder) = upstream_folder() else { return };
    let seed = new_seed();
    let mut deaths = 0;
    let total = upstream_scripts_pass_on(&folder, |path| {
        let cluster = |source, clock: &_| Cluster::with_deaths(source, clock, seed);
        let (runner, cluster) = Runner::over_workers(engine_options(), cluster).unwrap();
        let report = run_file_on(&runner, path);
        deaths += cluster.deaths();
        report
    });
    println!("{deaths} workers died");
    assert!(deaths as usize >= total / 2, "{deaths} deaths in {total} evaluations");
}
