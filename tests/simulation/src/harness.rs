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
//! A history that has found a fault belongs in a folder that [`run_kept`] reads, so that every run repeats it.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use pharos_cluster::determinism::Running;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

use crate::c_library;
use crate::cluster::Violation;

const SEEDS: u64 = 10;
const SHRUNK_MAX: u64 = 3;
const VIOLATION: &str = "violation: ";
/// The cores of each simulated machine.
const CORES: usize = 2;

/// A history of samples (`crate::plan`) or of alerts (`crate::alerting`).
pub(crate) trait History: Serialize + DeserializeOwned {
    /// The name of the test that calls [`run_seeds`] for this type.
    const TEST: &str;

    fn of_seed(seed: u64) -> Self;
    /// Returns a summary of one line, with a `digest` that differs between two runs if they have.
    fn run(&self) -> Result<String, Violation>;
    /// Returns the number of parts that can be left out.
    fn parts(&self) -> usize;
    fn without(&self, part: usize) -> Self;
    fn describe(&self) -> String;
}

/// Makes all that happens on this thread depend only on the seed.
pub(crate) fn make_deterministic(seed: u64) -> Running {
    fastrand::seed(seed);
    c_library::stop_real_time();
    c_library::set_cores(CORES);
    Running::with_seed(seed)
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} is no number: {value}")))
}

fn json(plan: &impl History) -> String {
    serde_json::to_string(plan).expect("a plan is plain data")
}

/// Runs a plan in a child process, so that it starts from the same state each time. Returns the summary or the violation.
pub(crate) fn run_alone<H: History>(plan: &H) -> Result<String, String> {
    let mut child = Command::new(std::env::current_exe().expect("this program has a path"));
    child.args(["--exact", H::TEST, "--nocapture"]).env("RUST_BACKTRACE", "0");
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

fn run_here<H: History>(plan: &str) {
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
    match serde_json::from_str::<H>(plan).expect("PHAROS_SIM_PLAN is a plan").run() {
        Ok(summary) => println!("{summary}"),
        Err(violation) => {
            eprintln!("{VIOLATION}{violation}");
            std::process::exit(1);
        }
    }
}

/// Removes one part at a time for as long as the history still fails.
fn shrink(mut plan: impl History, mut violation: String) -> String {
    loop {
        let before = plan.parts();
        for at in (0..before).rev() {
            let shorter = plan.without(at);
            if let Err(still) = run_alone(&shorter) {
                (plan, violation) = (shorter, still);
            }
        }
        if plan.parts() == before {
            return format!("{}\n{violation}\nPHAROS_SIM_PLAN='{}'", plan.describe(), json(&plan));
        }
    }
}

/// Runs the seeds or the history that the variables select, and panics if any fails.
pub(crate) fn run_seeds<H: History>() {
    if let Ok(plan) = std::env::var("PHAROS_SIM_PLAN") {
        return run_here::<H>(&plan);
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
            let plan = H::of_seed(seed);
            match run_alone(&plan) {
                Ok(summary) => println!("seed {seed} passed: {summary}"),
                Err(violation) => {
                    let reason = violation.lines().take(2).collect::<String>();
                    println!("seed {seed} failed: {reason}\nPHAROS_SIM_PLAN='{}'", json(&plan));
                    failures.lock().push((seed, violation));
                }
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
    let shrunk = failures.into_iter().take(shrunk_max).map(|(seed, violation)| shrink(H::of_seed(seed), violation));
    assert!(failed == 0, "\n{}", shrunk.collect::<Vec<_>>().join("\n\n"));
}

/// Runs the histories in a folder of this crate, and panics if any fails.
pub(crate) fn run_kept<H: History>(folder: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(!files.is_empty());
    let failure = |file: &Path| {
        let plan: H = serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        run_alone(&plan).err().map(|violation| format!("{}: {violation}", file.display()))
    };
    let failures: Vec<String> = files.iter().filter_map(|file| failure(file)).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
