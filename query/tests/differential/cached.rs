//! Checks that queries return bit-identical results with and without the results cache. Between queries, samples are
//! appended, arrive out of order or are deleted, and the clock advances.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock as _, FloatHistogram, Matcher, Sample, TenantId, TimeRange, TimestampMs};
use pharos_promql::ParserOptions;
use pharos_query::memory_source::{MemorySample, MemorySource};
use pharos_query::{Engine, EngineOptions, QueryOptions, QueryRange, Value};
use prometheus::core::Collector as _;

use crate::data::{Data, SPAN_MS, Series, ValuePattern};
use crate::generate::{Dialect, Generator};

/// The number of random events per data set.
const EVENTS: usize = 300;
/// The number of generated expressions that are queried repeatedly. The same number is drawn from `OWN_EXPRESSIONS`.
const EXPRESSIONS: usize = 3;
/// Fixed expressions for native histograms, which the generator does not cover here, and for selectors that read times
/// other than the evaluation time.
const OWN_EXPRESSIONS: [&str; 14] = [
    "native",
    "rate(native[3m])",
    "histogram_quantile(0.9, sum(rate(native[2m])))",
    "histogram_count(native offset 5m)",
    "sum by (job) (requests_total offset -3m)",
    "max_over_time(memory[10m:30s] offset -2m)",
    "memory - memory @ 600",
    "increase(requests_total[4m] smoothed)",
    "memory @ start()",
    "sum_over_time(memory[5m] @ end())",
    "memory + end() - start()",
    "rate(requests_total[range()])",
    "topk(scalar(sum(memory)), memory)",
    "rate({__name__=~\"requests_total|errors_total\"}[5m])",
];
/// The query steps, of which each run uses two.
const STEPS_MS: [i64; 4] = [15_000, 30_000, 60_000, 97_000];
const MINUTE_MS: i64 = 60_000;

/// The outcome of a run.
#[derive(Default)]
pub(crate) struct Compared {
    pub same: usize,
    /// The number of queries whose uncached result varies, because the order of additions is unspecified.
    pub open: usize,
    /// The number of steps that were served from the cache.
    pub cached_steps: u64,
    pub failures: Vec<String>,
}

/// Two engines, with and without the results cache, that read the same source.
struct Pair {
    source: MemorySource,
    clock: Arc<ManualClock>,
    cached: Engine,
    plain: Engine,
}

impl Pair {
    fn new() -> Self {
        let source = MemorySource::new(1);
        let clock = Arc::new(ManualClock::at(SPAN_MS));
        let engine = |results_cache_bytes| {
            let parser = ParserOptions::ALL;
            let options = EngineOptions { parser, parallelism: 1, results_cache_bytes, ..EngineOptions::default() };
            Engine::new(Arc::new(source.clone()), options, Arc::clone(&clock) as _).expect("an engine")
        };
        let cached = engine(1 << 20);
        let plain = engine(0);
        Self { source, clock, cached, plain }
    }

    async fn compare(&self, text: &str, range: QueryRange, out: &mut Compared) {
        let got = evaluate(&self.cached, text, range).await;
        let expected = evaluate(&self.plain, text, range).await;
        if got != expected && self.hangs_on_order(text, range, &expected).await {
            out.open += 1;
            return;
        }
        if got == expected {
            out.same += 1;
        } else {
            out.failures.push(format!("{text} over {range:?}\n# expected\n{expected}\n# got\n{got}\n"));
        }
    }

    /// Returns whether the uncached result varies between runs, because some operators emit rows in any order. Each
    /// cached extent then holds one of the possible results.
    async fn hangs_on_order(&self, text: &str, range: QueryRange, first: &str) -> bool {
        for _ in 0..REPETITIONS {
            if evaluate(&self.plain, text, range).await != first {
                return true;
            }
        }
        false
    }
}

/// The number of times that a query is repeated to detect a varying result.
const REPETITIONS: usize = 40;

/// Runs a range query and returns the whole result as text, with floats shown by their bits.
async fn evaluate(engine: &Engine, text: &str, range: QueryRange) -> String {
    let result = engine.range(&TenantId::anonymous(), text, range, QueryOptions::default()).await;
    let outcome = match result {
        Ok(outcome) => outcome,
        Err(error) => return error.to_string(),
    };
    let Value::Matrix(series) = outcome.value else { panic!("{text} is no matrix") };
    let mut out = format!("{:?} {:?}\n", outcome.warnings, outcome.infos);
    for series in series {
        let floats: Vec<_> = series.samples.iter().map(|sample| (sample.ts, sample.value.to_bits())).collect();
        let histograms: Vec<_> =
            series.histograms.iter().map(|sample| (sample.ts, sample.histogram.to_string())).collect();
        out.push_str(&format!("{} {floats:?} {histograms:?}\n", series.labels));
    }
    out
}

/// Samples that are appended gradually as time advances.
struct Feed {
    series: Vec<Series>,
    /// The time up to which samples have been appended.
    until_ms: TimestampMs,
}

impl Feed {
    fn go_on(&mut self, source: &MemorySource, by_ms: i64) {
        let until_ms = self.until_ms + by_ms;
        for series in &self.series {
            let fresh = series.samples.iter().filter(|sample| self.until_ms < sample.ts && sample.ts <= until_ms);
            source.append(&series.labels, fresh.copied());
        }
        let times = (self.until_ms + 1..=until_ms).filter(|ts| ts % 15_000 == 0);
        source.append_points(&native_labels(), times.map(native));
        self.until_ms = until_ms;
    }
}

fn native_labels() -> pharos_model::LabelSet {
    pharos_model::LabelSet::from_pairs([("__name__", "native")])
}

fn native(ts: TimestampMs) -> MemorySample {
    // The counter resets every ten minutes.
    let count = (ts % 600_000 / 1000) as f64;
    let span = pharos_model::histogram::Span { offset: 0, length: 1 };
    let histogram = FloatHistogram {
        count,
        sum: count * 2.0,
        positive_spans: vec![span],
        positive_buckets: vec![count],
        ..FloatHistogram::default()
    };
    MemorySample { ts, start_ts: 0, point: histogram.into() }
}

/// Returns a random query range like those of dashboards, which mostly end at the current time and often share a step
/// grid.
fn window(rng: &mut Rng, now_ms: TimestampMs, steps_ms: &[i64]) -> QueryRange {
    let step_ms = steps_ms[rng.usize(..steps_ms.len())];
    let phase_ms = if rng.u8(..4) == 0 { rng.i64(0..step_ms) } else { 0 };
    let end_ms = now_ms - if rng.bool() { 0 } else { rng.i64(-5 * MINUTE_MS..SPAN_MS) };
    let start_ms = end_ms - rng.i64(0..SPAN_MS);
    let start_ms = start_ms - start_ms.rem_euclid(step_ms) + phase_ms;
    QueryRange { start_ms, end_ms: end_ms.max(start_ms), step: Duration::from_millis(step_ms as u64) }
}

pub(crate) async fn run(seed: u64) -> Compared {
    let mut rng = Rng::with_seed(seed);
    let data = Data::random(&mut rng, ValuePattern::Wild);
    let pair = Pair::new();
    // Create all series up front, so that a new series does not change the order of the others.
    for series in &data.series {
        pair.source.append(&series.labels, [Sample { ts: -1_000_000_000, value: 1.0 }]);
    }
    let mut feed = Feed { series: data.series, until_ms: -1 };
    feed.go_on(&pair.source, SPAN_MS / 2);
    pair.clock.advance(Duration::from_millis(rng.u64(..600_000)));
    let mut texts: Vec<String> = (0..EXPRESSIONS).map(|_| vector(&mut rng)).collect();
    texts.extend(rng.choose_multiple(OWN_EXPRESSIONS, EXPRESSIONS).into_iter().map(str::to_owned));
    let steps_ms = rng.choose_multiple(STEPS_MS, 2);
    let mut out = Compared::default();
    for _ in 0..EVENTS {
        let now_ms = pair.clock.now_ms();
        match rng.u8(..20) {
            0..4 => {
                let by_ms = rng.i64(1..2 * MINUTE_MS);
                feed.go_on(&pair.source, by_ms);
                pair.clock.advance(Duration::from_millis(by_ms as u64));
            }
            // The source catches up while the clock stands still, or the clock advances without new samples.
            4 => feed.go_on(&pair.source, rng.i64(1..10 * MINUTE_MS)),
            5 => pair.clock.advance(Duration::from_millis(rng.u64(..900_000))),
            6 => {
                let series = &feed.series[rng.usize(..feed.series.len())];
                let late = Sample { ts: rng.i64(0..feed.until_ms.max(1)), value: rng.i64(0..100) as f64 };
                pair.source.append(&series.labels, [late]);
            }
            7 => {
                let start_ms = rng.i64(0..feed.until_ms.max(1));
                let range = TimeRange::new(start_ms, start_ms + rng.i64(0..3 * MINUTE_MS));
                let job = if rng.bool() { "api" } else { "db" };
                pair.source.delete(&[Matcher::equal("job", job)], range);
            }
            _ => {
                let text = &texts[rng.usize(..texts.len())];
                pair.compare(text, window(&mut rng, now_ms, &steps_ms), &mut out).await;
            }
        }
    }
    out.cached_steps = counter(&pair.cached, "pharos_query_results_cache_steps_total", "cache");
    out
}

/// Returns the value of one of the engine's counters, for a value of its only label if it has one.
pub(crate) fn counter(engine: &Engine, name: &str, label: &str) -> u64 {
    let families = engine.metrics().collect();
    let series = families.iter().filter(|family| family.name() == name).flat_map(|family| family.get_metric());
    let matching = series.filter(|it| it.get_label().iter().all(|own| own.value() == label));
    matching.map(|it| it.get_counter().get_value() as u64).sum()
}

/// Generates an expression that does not return a range vector, which a range query would reject.
fn vector(rng: &mut Rng) -> String {
    loop {
        let text = Generator::new(rng, Dialect::Today).expression();
        if !text.ends_with(']') {
            return text;
        }
    }
}
