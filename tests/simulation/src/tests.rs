//! Runs histories, each in its own process, and shrinks those that fail.
//!
//! | Variable | Effect |
//! |---|---|
//! | `PHAROS_SIM_SEEDS`, `PHAROS_SIM_FIRST` | The number of seeds to run, and the first one |
//! | `PHAROS_SIM_SEED` | Runs and shrinks one seed |
//! | `PHAROS_SIM_SHRINK` | The number of failures to shrink, which takes minutes each. The default is 3. |
//! | `PHAROS_SIM_PLAN` | Runs a history as a failure prints it, in this process |
//! | `PHAROS_SIM_LOG` | Shows the nodes' logs for `PHAROS_SIM_PLAN`, with a filter such as `info,openraft=off` |
//!
//! A history that has found a fault belongs in `histories/`, where every run repeats it.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::plan::Plan;
use crate::run::run;

const SEEDS: u64 = 10;
const SHRUNK_MAX: u64 = 3;
const VIOLATION: &str = "violation: ";

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} is no number: {value}")))
}

fn json(plan: &Plan) -> String {
    serde_json::to_string(plan).expect("a plan is plain data")
}

/// Runs a plan in a child process, so that it starts from the same state each time. Returns the summary or the violation.
fn run_alone(plan: &Plan) -> Result<String, String> {
    let mut child = Command::new(std::env::current_exe().expect("this program has a path"));
    child.args(["--exact", "tests::nodes_keep_their_promises", "--nocapture"]).env("RUST_BACKTRACE", "0");
    let output = child.env("PHAROS_SIM_PLAN", json(plan)).output().expect("this program can be started");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    match out.lines().find(|line| line.contains("digest")).filter(|_| output.status.success()) {
        Some(summary) => Ok(summary.to_owned()),
        None => Err(err.split_once(VIOLATION).map_or(&*err, |(_, violation)| violation).trim().to_owned()),
    }
}

/// Formats log timestamps as the simulated time since the first line.
struct SimulatedTime(OnceLock<Instant>);

impl FormatTime for SimulatedTime {
    fn format_time(&self, to: &mut Writer<'_>) -> std::fmt::Result {
        write!(to, "{:8.3}", self.0.get_or_init(Instant::now).elapsed().as_secs_f64())
    }
}

fn run_here(plan: &str) {
    if let Ok(filter) = std::env::var("PHAROS_SIM_LOG") {
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_ansi(false)
            .with_timer(SimulatedTime(OnceLock::new()))
            .init();
    }
    // A node would restart a task that panics, and the run could miss it.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{VIOLATION}{panic}");
        std::process::exit(1);
    }));
    match run(&serde_json::from_str(plan).expect("PHAROS_SIM_PLAN is a plan")) {
        Ok(summary) => println!("{summary:?}"),
        Err(violation) => {
            eprintln!("{VIOLATION}{violation}");
            std::process::exit(1);
        }
    }
}

/// Removes one step at a time for as long as the history still fails.
fn shrink(mut plan: Plan, mut violation: String) -> String {
    loop {
        let before = plan.steps.len();
        for at in (0..before).rev() {
            let mut shorter = plan.clone();
            shorter.steps.remove(at);
            if let Err(still) = run_alone(&shorter) {
                (plan, violation) = (shorter, still);
            }
        }
        if plan.steps.len() == before {
            let steps: String = plan.steps.iter().enumerate().map(|(at, step)| format!("\n  {at}. {step:?}")).collect();
            let Plan { seed, machines, .. } = plan;
            return format!("seed {seed}, {machines} machines:{steps}\n{violation}\nPHAROS_SIM_PLAN='{}'", json(&plan));
        }
    }
}

#[test]
fn nodes_keep_their_promises() {
    if let Ok(plan) = std::env::var("PHAROS_SIM_PLAN") {
        return run_here(&plan);
    }
    let (first, count) = match variable("PHAROS_SIM_SEED") {
        Some(seed) => (seed, 1),
        None => (variable("PHAROS_SIM_FIRST").unwrap_or(1), variable("PHAROS_SIM_SEEDS").unwrap_or(SEEDS)),
    };
    let next = AtomicU64::new(first);
    let failures = Mutex::new(Vec::new());
    let work = || {
        for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|it| *it < first + count)
        {
            if let Err(violation) = run_alone(&Plan::of(seed)) {
                let reason = violation.lines().take(2).collect::<String>();
                let plan = json(&Plan::of(seed));
                println!("seed {seed} failed: {reason}\nPHAROS_SIM_PLAN='{plan}'");
                failures.lock().push((seed, violation));
            }
        }
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| (0..cores).for_each(|_| drop(scope.spawn(work))));
    let mut failures = failures.into_inner();
    failures.sort();
    let failed = failures.len();
    println!("{failed} of {count} seeds failed");
    let shrunk_max = variable("PHAROS_SIM_SHRINK").unwrap_or(SHRUNK_MAX) as usize;
    let shrunk = failures.into_iter().take(shrunk_max).map(|(seed, violation)| shrink(Plan::of(seed), violation));
    assert!(failed == 0, "\n{}", shrunk.collect::<Vec<_>>().join("\n\n"));
}

#[test]
fn histories_that_once_failed_pass() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("histories");
    let files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty());
    let failure = |file: &Path| {
        let plan = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        run_alone(&plan).err().map(|violation| format!("{}: {violation}", file.display()))
    };
    let failures: Vec<String> = files.iter().filter_map(|file| failure(file)).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_seed_determines_its_run_and_runs_verify_samples() {
    let summaries = || [3, 4].map(|seed| run_alone(&Plan::of(seed)).unwrap());
    let first = summaries();
    assert_eq!(first, summaries());
    // If the model required no sample, every history would pass.
    assert!(first.iter().any(|summary| !summary.contains("verified_samples: 0,")), "{first:?}");
}
