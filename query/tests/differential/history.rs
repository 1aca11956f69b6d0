//! Checks long queries over days of real data files against the same samples in memory.
//!
//! Each query runs with cold caches, with condensed rows and excerpts in place, and in tiny slices. The same queries run
//! again after late samples, deletions and compactions, so that anything stale in a cache would show.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pharos_model::clock::ManualClock;
use pharos_model::sample::stale_nan;
use pharos_model::{BlockSpan, FloatHistogram, LabelSet, Matcher, Sample, Schedule, TenantId, TimeRange};
use pharos_promql::{ParserOptions, parse_expr};
use pharos_query::engine::QueryRange;
use pharos_query::{Engine, EngineOptions, QueryOptions};
use pharos_storage::compact::{Compactor, MergeRule};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::import::{ImportPart, Importer, ReadSeries};
use pharos_storage::manifest::{Edit, ImportPosition};

use crate::compare::{NATIVE, Outcome, Reply, difference};
use crate::memory_source::{MemorySample, MemorySource};
use crate::source::{SampleColumns, SeriesSource};
use crate::stores::{Stores, WRITER};

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const BLOCK_MS: i64 = 2 * HOUR_MS;
/// Changes stay within the first two days, which are sealed.
const SEALED_HOURS: i64 = 48;
const HOURS: i64 = 53;
const PODS: usize = 100;
const TEAMS: usize = 25;
const QUERIES: usize = 12;
const FUNCTIONS: [&str; 8] = [
    "rate",
    "increase",
    "sum_over_time",
    "avg_over_time",
    "count_over_time",
    "last_over_time",
    "min_over_time",
    "max_over_time",
];

#[derive(Clone, Copy, Debug)]
enum Change {
    None,
    LateSamples,
    Deletion,
    Compaction,
}

struct History {
    memory: MemorySource,
    stores: Arc<Stores>,
}

/// Returns the number of comparisons, and panics at the first difference.
pub(crate) async fn run(seed: u64) -> usize {
    let mut rng = Rng::with_seed(seed);
    let memory = random_series(&mut rng);
    let stores = Stores::with_blocks(&memory, Schedule::fixed(1), BLOCK_MS).await.expect("a store");
    let reference = engine(Arc::new(memory.clone()));
    let tested = engine(Arc::new(stores.source(true)));
    let history = History { memory, stores };
    let queries: Vec<_> = (0..QUERIES).map(|at| random_query(&mut rng, at)).collect();
    let mut later = [Change::LateSamples, Change::Deletion, Change::Compaction];
    rng.shuffle(&mut later);

    let mut compared = 0;
    for change in [Change::None, Change::Compaction].into_iter().chain(later) {
        history.apply(change, &mut rng).await;
        for (text, range) in &queries {
            // The range moves a little, as that of a rule or a dashboard does.
            let shift_ms = [0, 0, 30_000, HOUR_MS][rng.usize(..4)];
            let range = QueryRange { start_ms: range.start_ms + shift_ms, end_ms: range.end_ms + shift_ms, ..*range };
            let expected = evaluate(&reference, text, range, None).await;
            assert!(!matches!(expected.outcome, Outcome::Error(_)), "{text}: {:?}", expected.outcome);
            for slice in [None, None, Some(range.step * 3)] {
                let differs = difference(&expected, &evaluate(&tested, text, range, slice).await, NATIVE);
                assert_eq!(differs, None, "seed {seed}, after {change:?}: {text} at {range:?} in slices of {slice:?}");
                compared += 1;
            }
        }
    }
    let metrics = &history.stores.metrics;
    assert!(metrics.condensed_hits.get() > 0 && metrics.excerpt_hits.get() > 0, "seed {seed} left a cache unused");
    compared
}

fn engine(source: Arc<dyn SeriesSource>) -> Engine {
    let options = EngineOptions { results_cache_bytes: 0, ..EngineOptions::default() };
    Engine::new(source, options, Arc::new(ManualClock::at(HOURS * HOUR_MS))).expect("an engine")
}

async fn evaluate(engine: &Engine, text: &str, range: QueryRange, slice: Option<Duration>) -> Reply {
    let result =
        engine.range(&TenantId::anonymous(), text, range, QueryOptions { slice, ..QueryOptions::default() }).await;
    Reply::of_engine(result, &parse_expr(text, &ParserOptions::ALL).expect("a valid query")).without_remarks()
}

fn labels(name: &str, pod: usize) -> LabelSet {
    LabelSet::from_pairs([("__name__", name), ("pod", &pod.to_string()), ("team", &(pod % TEAMS).to_string())])
}

/// Returns counters with resets and staleness markers: two that last, many of short-lived pods, and a native histogram.
fn random_series(rng: &mut Rng) -> MemorySource {
    let memory = MemorySource::new(1);
    for pod in 0..2 {
        memory.append(&labels("requests_total", pod), counter(rng, 0, HOURS, MINUTE_MS));
    }
    for pod in 0..PODS {
        let first_hour = rng.i64(0..SEALED_HOURS);
        let end_hour = HOURS.min(first_hour + rng.i64(1..16));
        memory.append(&labels("cpu_total", pod), counter(rng, first_hour, end_hour, 5 * MINUTE_MS));
    }
    let histograms = counter(rng, 0, HOURS, 10 * MINUTE_MS).into_iter().filter(|sample| !sample.value.is_nan());
    let histogram = |Sample { ts, value }| {
        let histogram = FloatHistogram { count: value, zero_count: value, sum: value, ..FloatHistogram::default() };
        MemorySample { ts, start_ts: 0, point: histogram.into() }
    };
    memory.append_points(&labels("requests_total", 2), histograms.map(histogram));
    memory
}

fn counter(rng: &mut Rng, first_hour: i64, end_hour: i64, interval_ms: i64) -> Vec<Sample> {
    let times = (first_hour * HOUR_MS + rng.i64(0..3) * 7_000..end_hour * HOUR_MS).step_by(interval_ms as usize);
    let mut total = 0.0;
    let sample = |ts| {
        total = if rng.u8(..100) == 0 { 0.0 } else { total + f64::from(rng.u8(..)) };
        Sample { ts, value: if rng.u8(..200) == 0 { stale_nan() } else { total } }
    };
    times.map(sample).collect()
}

/// Returns in turn a long window at few steps, and two queries for the pods of a team at many steps.
fn random_query(rng: &mut Rng, at: usize) -> (String, QueryRange) {
    let function = FUNCTIONS[rng.usize(..FUNCTIONS.len())];
    let end_ms = rng.i64(40..HOURS) * HOUR_MS;
    let hours = rng.i64(26..40);
    let pods = format!("cpu_total{{team='{}'}}", rng.usize(..2));
    let (text, steps) = match at % 3 {
        0 => (format!("{function}(requests_total[{hours}h])"), rng.i64(0..5)),
        1 => (format!("{function}({pods}[2h])"), hours / 2),
        _ => (format!("sum({function}({pods}[1h]) * on (pod) group_left {pods})"), hours / 2),
    };
    (text, QueryRange { start_ms: end_ms - steps * 2 * HOUR_MS, end_ms, step: Duration::from_hours(2) })
}

impl History {
    async fn apply(&self, change: Change, rng: &mut Rng) {
        let at_ms = rng.i64(12 * 60..(SEALED_HOURS - 5) * 60) * MINUTE_MS + 1;
        match change {
            Change::None => {}
            Change::LateSamples => self.add_late(Sample { ts: at_ms, value: f64::from(rng.u16(..)) }).await,
            Change::Deletion => {
                self.delete(rng.usize(..3), TimeRange::new(at_ms, at_ms + rng.i64(0..4 * HOUR_MS))).await
            }
            Change::Compaction => self.compact().await,
        }
    }

    /// Adds a file that overlaps the others, as the flush of a late head does.
    async fn add_late(&self, sample: Sample) {
        let labels = vec![labels("cpu_total", 0), labels("cpu_total", 1), labels("requests_total", 0)];
        labels.iter().for_each(|series| self.memory.append(series, [sample]));
        let read = move |_: usize, samples: &mut SampleColumns| {
            samples.ts = vec![sample.ts];
            samples.values = vec![sample.value];
            Ok(())
        };
        let part = ImportPart {
            block: "late".to_owned(),
            from: None,
            to: ImportPosition { until_ms: sample.ts + 1, series: 0 },
            window: BlockSpan::new(sample.ts, sample.ts + 1),
            labels,
            has_start_timestamps: false,
            read: ReadSeries::Raw(Box::new(read)),
        };
        let importer =
            Importer { catalog: self.stores.readers[0].catalog().clone(), metrics: self.stores.metrics.clone() };
        importer.run(&TenantId::anonymous(), part, WRITER, 0).await.expect("a disk that works");
    }

    async fn delete(&self, team: usize, range: TimeRange) {
        let matchers = vec![Matcher::equal("team", team.to_string())];
        self.memory.delete(&matchers, range);
        let change = self.stores.readers[0].catalog().begin_change(&TenantId::anonymous()).await;
        change.commit(&Edit::Delete { matchers, range }, WRITER, 0).await.expect("a disk that works");
    }

    async fn compact(&self) {
        let compactor = Compactor {
            catalog: self.stores.readers[0].catalog().clone(),
            cache: self.stores.cache.clone(),
            metrics: self.stores.metrics.clone(),
            clock: Arc::new(ManualClock::at(HOURS * HOUR_MS)),
            rule: MergeRule::for_blocks(BLOCK_MS),
            memory: CopyBudget::default(),
            resolutions_ms: RESOLUTIONS_MS.to_vec(),
            retention: None,
        };
        let tenant = TenantId::anonymous();
        while compactor.run(&tenant, WRITER, SEALED_HOURS * HOUR_MS).await.expect("a disk that works").is_some() {}
    }
}
