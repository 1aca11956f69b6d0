//! Differential tests of the query engine. Random expressions over random data must give the same result in the engine
//! and in a simple reference evaluator (`plain`). The result must also be the same when the series are spread over
//! three workers, one of which may fail.
//!
//! A seed determines a data set and the expressions over it. One test uses floats, and another uses native histograms.
//! `cargo test` runs the seeds in `seeds.txt` or `native_seeds.txt`, and one new seed, which is printed. Environment
//! variables change that:
//!
//! - `PHAROS_DIFFERENTIAL_SECS=3600 cargo test --workspace --test differential` runs new seeds for an hour. `make
//!   differential` does so for a minute.
//! - `PHAROS_DIFFERENTIAL_SEED=7 …` runs only that seed.
//!
//! If Debian's Prometheus is installed, the engine is also compared with it, on the features that both define the same
//! way.
//!
//! A failure prints the seed and the smallest case that still fails, as a test script with the expected and the actual
//! result. Once the bug is fixed, add its seed to the list.

mod batches;
mod cached;
mod case;
mod compare;
mod data;
mod eras;
mod generate;
mod history;
mod joins;
mod plain;
mod prometheus;
mod shrink;
#[path = "../../src/testing/stores.rs"]
mod stores;
mod views;

use std::future::Future;
use std::time::{Duration, Instant};

use fastrand::Rng;
// The module `stores` finds these below the crate root.
use pharos_query::{memory_source, source};

use crate::case::{Case, Verdict};
use crate::data::{Data, ValuePattern};
use crate::generate::{Dialect, Generator};
use crate::prometheus::Prometheus;

/// The number of expressions per data set.
const EXPRESSIONS_PER_SEED: usize = 50;
/// The regression seeds that every run uses, one per line. `#` starts a comment. Seeds for native histograms have their
/// own file.
const KEPT: &str = include_str!("seeds.txt");
const KEPT_NATIVE: &str = include_str!("native_seeds.txt");
/// The number of regression seeds that are also run against Prometheus. Each needs its own Prometheus process.
const PROMETHEUS_SEEDS: usize = 5;
/// The number of fixed seeds for clusters that have grown.
const ERA_SEEDS: usize = 24;
/// The number of fixed seeds for long histories.
const HISTORY_SEEDS: usize = 6;
/// The number of seeds for joins on workers.
const JOIN_SEEDS: u64 = 12;
/// The number of seeds for views.
const VIEW_SEEDS: u64 = 12;
/// The stack size of the test threads. Deep expressions produce deep plans, and unoptimised stack frames are large.
const STACK_BYTES: usize = 16 << 20;
/// The number of failures after which the run stops.
const FAILURES_MAX: usize = 10;

/// The outcomes of all expressions of a run.
#[derive(Default)]
struct Tally {
    same: usize,
    open: usize,
    failures: Vec<String>,
}

impl Tally {
    fn count(&mut self, verdict: &Verdict) {
        match verdict {
            Verdict::Same => self.same += 1,
            Verdict::Open => self.open += 1,
            Verdict::Differs { .. } => {}
        }
    }

    /// Compares the engine with the reference evaluator for one seed.
    async fn take(&mut self, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        let data = Data::random(&mut rng, ValuePattern::Wild);
        for _ in 0..EXPRESSIONS_PER_SEED {
            let text = Generator::new(&mut rng, Dialect::Today).expression();
            let case = Case::random(&mut rng, text, ValuePattern::Wild);
            self.take_case(seed, case, &data).await;
        }
    }

    /// Compares the engine with the reference evaluator on native histograms.
    async fn take_native(&mut self, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        let data = Data::random_native(&mut rng);
        for _ in 0..EXPRESSIONS_PER_SEED {
            let text = Generator::new(&mut rng, Dialect::Today).native_expression();
            let case = Case { native: true, ..Case::random(&mut rng, text, ValuePattern::Wild) };
            self.take_case(seed, case, &data).await;
        }
    }

    async fn take_case(&mut self, seed: u64, case: Case, data: &Data) {
        let verdict = case.verdict(data).await;
        self.count(&verdict);
        if matches!(verdict, Verdict::Differs { .. }) {
            let (small, data, verdict) = shrink::shrink(case.clone(), data.clone(), verdict).await;
            self.failures.push(report(seed, &case, &small, &data, &verdict));
        }
    }

    fn take_outcomes(&mut self, seed: u64, data: &Data, outcomes: Vec<(Case, Verdict)>) {
        for (case, verdict) in outcomes {
            self.count(&verdict);
            if matches!(verdict, Verdict::Differs { .. }) {
                self.failures.push(report(seed, &case, &case, data, &verdict));
            }
        }
    }

    /// Compares the engine with Prometheus for one seed.
    async fn take_with_prometheus(&mut self, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        let data = Data::random(&mut rng, ValuePattern::Mild);
        let prometheus = Prometheus::start().expect("prometheus starts");
        prometheus.write(&data).expect("prometheus takes samples");
        for _ in 0..EXPRESSIONS_PER_SEED {
            let text = Generator::new(&mut rng, Dialect::Old).expression();
            let case = Case { delayed_names: false, ..Case::random(&mut rng, text, ValuePattern::Mild) };
            let expected = prometheus.evaluate(&case).expect("prometheus answers");
            let verdict = case.verdict_of(&data, expected).await;
            self.count(&verdict);
            if matches!(verdict, Verdict::Differs { .. }) {
                self.failures.push(report(seed, &case, &case, &data, &verdict));
            }
        }
    }
}

/// Describes a failure in full, with the smallest case that fails in the same way and the original expression.
fn report(seed: u64, case: &Case, small: &Case, data: &Data, verdict: &Verdict) -> String {
    let Verdict::Differs { expected, got } = verdict else { unreachable!("only what differs is reported") };
    let names = if small.delayed_names { "late" } else { "at once" };
    format!(
        "seed {seed}: {}\n{}\n{}\n# names dropped {names}, {} partitions\n# expected\n{expected}\n# got\n{got}\n",
        case.text,
        data.load_script(),
        small.eval_script(),
        small.partitions,
    )
}

fn parse_seeds(kept: &str) -> Vec<u64> {
    let seeds = kept.lines().filter_map(|line| line.split('#').next());
    seeds.map(str::trim).filter(|line| !line.is_empty()).map(|line| line.parse().expect("a seed")).collect()
}

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap_or_else(|_| panic!("{name} is no number: {value}")))
}

/// Returns the seed that the environment selects, or else the given seeds followed by new ones for the requested
/// duration.
fn seeds(given: impl IntoIterator<Item = u64>) -> impl Iterator<Item = u64> {
    let only = from_environment("PHAROS_DIFFERENTIAL_SEED");
    let secs = from_environment("PHAROS_DIFFERENTIAL_SECS").filter(|_| only.is_none());
    let until = Instant::now() + Duration::from_secs(secs.unwrap_or(0));
    let new = std::iter::repeat_with(new_seed).take_while(move |_| Instant::now() < until);
    only.into_iter().chain(given.into_iter().filter(move |_| only.is_none())).chain(new)
}

/// Returns how many of these seeds to use. Only `make test-long` uses all.
fn share_of(seeds: usize) -> usize {
    if from_environment("PHAROS_LONG_TESTS").is_some() { seeds } else { seeds / 6 }
}

/// Returns the seed that each test adds to its kept ones. CI fixes it, so that a commit always has the same result.
fn extra_seed() -> u64 {
    from_environment("PROPTEST_RNG_SEED").map_or_else(new_seed, |seed| Rng::with_seed(seed).u64(..1 << 32))
}

fn new_seed() -> u64 {
    Rng::new().u64(..1 << 32)
}

fn check(run: impl Future<Output = Tally> + Send + 'static) {
    let runtime = tokio::runtime::Builder::new_multi_thread().thread_stack_size(STACK_BYTES).enable_all().build();
    let tally = runtime.expect("threads").block_on(async { tokio::spawn(run).await.expect("no panic") });
    println!("{} agree, {} left open, {} differ", tally.same, tally.open, tally.failures.len());
    assert!(tally.failures.is_empty(), "\n{}", tally.failures.join("\n"));
}

#[test]
fn engine_and_plain_evaluator_agree() {
    check(async {
        let mut tally = Tally::default();
        let new = extra_seed();
        println!("new seed {new}");
        for seed in seeds(parse_seeds(KEPT).into_iter().chain([new])) {
            tally.take(seed).await;
            if tally.failures.len() >= FAILURES_MAX {
                break;
            }
        }
        tally
    });
}

#[test]
fn engine_and_plain_evaluator_agree_on_native_histograms() {
    check(async {
        let mut tally = Tally::default();
        let new = extra_seed();
        println!("new seed {new}");
        for seed in seeds(parse_seeds(KEPT_NATIVE).into_iter().chain([new])) {
            tally.take_native(seed).await;
            if tally.failures.len() >= FAILURES_MAX {
                break;
            }
        }
        tally
    });
}

#[test]
fn joins_on_dying_workers_agree_with_the_plain_evaluator() {
    check(async {
        let mut tally = Tally::default();
        let mut coverage = joins::Coverage::default();
        for seed in seeds(0..JOIN_SEEDS) {
            joins::run(seed, &mut tally, &mut coverage).await;
            if tally.failures.len() >= FAILURES_MAX {
                return tally;
            }
        }

        println!("{coverage:?}");
        let is_one_seed = from_environment("PHAROS_DIFFERENTIAL_SEED").is_some();
        assert!(is_one_seed || coverage.is_complete(), "some outcome never met the death of a worker: {coverage:?}");
        tally
    });
}

#[test]
fn engine_and_results_cache_agree() {
    check(async {
        let mut tally = Tally::default();
        let new = extra_seed();
        println!("new seed {new}");
        let kept = parse_seeds(KEPT);
        for seed in seeds(kept.iter().copied().take(share_of(kept.len())).chain([new])) {
            let compared = cached::run(seed).await;
            assert!(compared.cached_steps > 0, "seed {seed} asks for nothing twice");
            tally.same += compared.same;
            tally.open += compared.open;
            tally.failures.extend(compared.failures.iter().map(|failure| format!("seed {seed}: {failure}")));
            if tally.failures.len() >= FAILURES_MAX {
                break;
            }
        }
        tally
    });
}

#[test]
fn a_cluster_that_has_grown_agrees_with_one_that_has_not() {
    check(async {
        let mut tally = Tally::default();
        let new = extra_seed();
        println!("new seed {new}");
        for seed in seeds((0..share_of(ERA_SEEDS) as u64).chain([new])) {
            for (data, outcomes) in eras::run(seed).await {
                tally.take_outcomes(seed, &data, outcomes);
            }
            if tally.failures.len() >= FAILURES_MAX {
                break;
            }
        }
        tally
    });
}

#[test]
fn long_queries_agree_with_warm_caches_and_in_slices_while_the_files_change() {
    check(async {
        let mut tally = Tally::default();
        for seed in seeds((0..share_of(HISTORY_SEEDS) as u64).chain([extra_seed()])) {
            tally.same += history::run(seed).await;
        }
        tally
    });
}

async fn compare_views(given: Vec<u64>, dialect: Dialect) -> Tally {
    let mut tally = Tally::default();
    for seed in seeds(given) {
        let (data, outcomes) = views::run(seed, dialect).await;
        tally.take_outcomes(seed, &data, outcomes);
        if tally.failures.len() >= FAILURES_MAX {
            break;
        }
    }
    assert!(tally.open * 10 <= tally.same, "{} cases are left open, and {} agree", tally.open, tally.same);
    tally
}

#[test]
fn a_view_agrees_with_the_union_of_its_sources() {
    check(compare_views((0..VIEW_SEEDS).collect(), Dialect::Today));
}

#[test]
fn a_view_with_a_prometheus_agrees_with_the_union_of_its_sources() {
    if !pharos_test_skip::installed(prometheus::BINARY) {
        return;
    }
    check(compare_views(parse_seeds(KEPT).into_iter().take(PROMETHEUS_SEEDS).collect(), Dialect::Old));
}

#[test]
fn engine_and_prometheus_agree() {
    if !pharos_test_skip::installed(prometheus::BINARY) {
        return;
    }
    check(async {
        let mut tally = Tally::default();
        for seed in seeds(parse_seeds(KEPT).into_iter().take(PROMETHEUS_SEEDS)) {
            tally.take_with_prometheus(seed).await;
            if tally.failures.len() >= FAILURES_MAX {
                break;
            }
        }
        tally
    });
}
