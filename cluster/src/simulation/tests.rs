//! Tests that run the simulation with many seeds.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use super::faults::{Plan, Rollback};
use super::run::{Outcome, Planted, run};

/// Default number of seeds. `.ci/run` and `make simulate` run more.
const SEEDS: u64 = 10;
/// Maximum number of failures that are reported in full.
const REPORTED_MAX: usize = 3;

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} is no number: {value}")))
}

/// Runs a seed in a child process. Returns whether it passed, and its output.
fn run_alone(seed: u64) -> (bool, String) {
    let program = std::env::current_exe().expect("this program has a path");
    let mut child = Command::new(program);
    child.args(["--exact", "simulation::tests::clusters_keep_their_promises", "--nocapture"]);
    let output = child.env("PHAROS_SIM_SEED", seed.to_string()).output().expect("this program can be started");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    (output.status.success(), format!("{out}{err}"))
}

/// Formats log timestamps as simulated time.
struct SimulatedTime;

impl FormatTime for SimulatedTime {
    fn format_time(&self, to: &mut Writer<'_>) -> std::fmt::Result {
        write!(to, "{:8.3}", turmoil::sim_elapsed().unwrap_or_default().as_secs_f64())
    }
}

/// Enables logging with the filter in `PHAROS_SIM_LOG`, which has the syntax of `RUST_LOG`.
fn log_if_enabled() {
    if let Ok(filter) = std::env::var("PHAROS_SIM_LOG") {
        let log = tracing_subscriber::fmt().with_timer(SimulatedTime).with_env_filter(filter).with_ansi(false);
        // Another test in this process may have enabled logging already.
        drop(log.try_init());
    }
}

fn reported(seed: u64, outcome: &Outcome) -> String {
    let Outcome { violations, events, completed, reads, terms, lasted, digest } = outcome;
    format!(
        "seed {seed}:\n{}\n{completed} answered, {reads} reads, {terms} terms, {lasted:?} simulated, digest {digest:08x}\n\
         violations: {violations:#?}\nagain: PHAROS_SIM_SEED={seed}",
        events.join("\n")
    )
}

/// Each seed runs in its own process, because tokio numbers tasks per process and drops them in the order of those
/// numbers.
#[test]
fn clusters_keep_their_promises() {
    if let Some(seed) = variable("PHAROS_SIM_SEED") {
        log_if_enabled();
        let outcome = run(seed, &Plan::of(seed), Planted::Nothing);
        println!("{}", reported(seed, &outcome));
        assert_eq!(outcome.violations, [""; 0]);
        return;
    }
    let first = variable("PHAROS_SIM_FIRST").unwrap_or(1);
    let count = variable("PHAROS_SIM_SEEDS").unwrap_or(SEEDS);
    let next = AtomicU64::new(first);
    let failures = Mutex::new(Vec::new());
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::SeqCst);
        if seed >= first + count {
            return;
        }
        if seed.is_multiple_of(100) {
            println!("seed {seed}, {} failed", failures.lock().len());
        }
        let (good, words) = run_alone(seed);
        if !good {
            println!("seed {seed} failed");
            failures.lock().push((seed, words));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let failures = failures.into_inner();
    println!("{} of {count} seeds are good", count - failures.len() as u64);
    let seeds: Vec<u64> = failures.iter().map(|(seed, _)| *seed).collect();
    let words: Vec<&str> = failures.iter().take(REPORTED_MAX).map(|(_, words)| words.as_str()).collect();
    assert!(failures.is_empty(), "seeds {seeds:?} failed\n{}", words.join("\n\n"));
}

/// Runs only in builds in which tokio's randomness can be seeded.
#[cfg(tokio_unstable)]
#[test]
fn a_seed_fixes_everything() {
    for seed in [3, 4] {
        let outcome = || {
            let (_, words) = run_alone(seed);
            words.lines().find(|line| line.contains("digest")).map(str::to_owned).expect("a run tells its digest")
        };
        assert_eq!(outcome(), outcome());
    }
}

#[test]
fn disks_that_lie_about_syncs_are_found_out() {
    let outcome = run(1, &Plan::blackout(), Planted::LyingDisks);
    // Either an acknowledged write is missing, or nodes detect that their WALs lack data that they had written and
    // refuse to open.
    let signs = [" lost ", " missed ", "not all members are open"];
    let is_sign = |violation: &String| signs.iter().any(|sign| violation.contains(sign));
    assert!(outcome.violations.iter().any(is_sign), "{outcome:#?}");
    assert_eq!(run(1, &Plan::blackout(), Planted::Nothing).violations, [""; 0]);
}

#[test]
fn an_old_disk_of_one_member_costs_no_acknowledged_write() {
    for (seed, restarts_all, lagging) in [(1, true, None), (2, false, None), (3, true, Some(1)), (4, false, Some(1))] {
        let rollback = Rollback { host: 0, age: Duration::from_secs(5), lagging, restarts_all };
        let outcome = run(seed, &Plan::of_rollback(rollback), Planted::Nothing);
        assert!(outcome.violations.is_empty(), "{}", reported(seed, &outcome));
    }
}
