//! Checks that a cluster which has grown and spread targets returns the same results as one that has never changed.
//! Both keep their samples in real heads and data files.

use std::sync::Arc;

use fastrand::Rng;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock, Schedule};
use pharos_query::distributed::{FixedPlacement, InProcess, Worker, WorkerId};
use pharos_query::{Engine, EngineOptions, QueryOptions};

use crate::batches;
use crate::case::{Case, Verdict};
use crate::data::{Data, SPAN_MS, ValuePattern};
use crate::generate::{Dialect, Generator};
use crate::stores::{Stores, random_schedule};

const EXPRESSIONS: usize = 20;
const WORKERS: usize = 3;

/// The way in which the changed cluster runs a query.
#[derive(Clone, Copy, Debug)]
enum Reader {
    Alone,
    Workers,
    QueryNodes,
    /// The second half of the range is in the results cache.
    Cached,
}

/// Returns each case of a seed with its outcome, by the data that was stored then. Odd seeds have native histograms.
pub(crate) async fn run(seed: u64) -> Vec<(Data, Vec<(Case, Verdict)>)> {
    let mut rng = Rng::with_seed(seed);
    let native = seed % 2 == 1;
    let data = if native { Data::random_native(&mut rng) } else { Data::random(&mut rng, ValuePattern::Wild) };
    let memory = data.source(1);
    let schedule = random_schedule(&mut rng, &["api", "db"]);
    let unchanged = Stores::of(&memory, Schedule::fixed(1)).await.expect("a store");
    let changed = Stores::of(&memory, schedule.clone()).await.expect("a store");
    let mut outcomes = Vec::new();
    for reader in [Reader::Alone, Reader::Workers, Reader::QueryNodes, Reader::Cached].repeat(EXPRESSIONS / 4) {
        let mut generator = Generator::new(&mut rng, Dialect::Today);
        let text = if native { generator.native_expression() } else { generator.expression() };
        let case = Case { native, ..Case::random(&mut rng, text, ValuePattern::Wild) };
        let tested = engine(&changed, schedule.partitions(), reader, case.options());
        if let (Reader::Cached, Some(step_ms)) = (reader, case.step_ms) {
            let start_ms = case.start_ms + (case.end_ms - case.start_ms) / step_ms / 2 * step_ms;
            // The whole query reports the same errors.
            drop(Case { start_ms, ..case.clone() }.evaluate(&tested).await);
        }
        let reference = engine(&unchanged, 1, Reader::Alone, case.options());
        let mut verdict = case.verdict_between(&data, &reference, &tested, QueryOptions::default()).await;
        if let Verdict::Differs { got, .. } = &mut verdict {
            got.push_str(&format!("\n# read by {reader:?} in {schedule:?}"));
        } else if case.step_ms.is_some() {
            // A new engine has no cached results.
            let tested = engine(&changed, schedule.partitions(), reader, case.options());
            verdict = case.verdict_between(&data, &reference, &tested, case.in_slices()).await;
            if let Verdict::Differs { got, .. } = &mut verdict {
                got.push_str(&format!("\n# read in slices by {reader:?} in {schedule:?}"));
            }
        }
        outcomes.push((case, verdict));
    }
    let (first, _) = &outcomes[0];
    let rule = |(case, _): &(Case, Verdict)| Case {
        text: case.text.clone(),
        end_ms: first.start_ms,
        step_ms: None,
        ..first.clone()
    };
    let rules: Vec<Case> = outcomes.iter().map(rule).collect();
    let batches = batches::run(&rules, &data, schedule).await;
    [(data, outcomes)].into_iter().chain(batches).collect()
}

fn engine(stores: &Arc<Stores>, partitions: u16, reader: Reader, options: EngineOptions) -> Engine {
    let clock: Arc<dyn Clock> = Arc::new(ManualClock::at(10 * SPAN_MS));
    let source = Arc::new(stores.source(!matches!(reader, Reader::QueryNodes)));
    let results_cache_bytes = if matches!(reader, Reader::Cached) { 1 << 20 } else { 0 };
    let options = EngineOptions { results_cache_bytes, ..options };
    let engine = Engine::new(source.clone(), options, Arc::clone(&clock)).expect("an engine");
    if matches!(reader, Reader::Alone | Reader::Cached) {
        return engine;
    }
    let id = |at: usize| WorkerId::new(&format!("worker-{}", at % WORKERS)).expect("a valid name");
    let workers = (0..WORKERS).map(|at| (id(at), Worker::new(source.clone(), Arc::clone(&clock), at as u64)));
    let placement =
        FixedPlacement { replicas: (0..partitions.into()).map(|at| vec![id(at)]).collect(), local_worker: None };
    engine.with_workers(Arc::new(placement), Arc::new(InProcess::new(workers))).expect("an engine")
}
