//! Joins that run on the workers, compared with those of a single node.

use std::collections::BTreeSet;

use fastrand::Rng;

use super::*;
use crate::priority::Priority;

/// `J` stands for a join.
const CONSUMERS: &[&str] = &[
    "J",
    "sum by (node) (J)",
    "count(abs(J))",
    "topk(2, J)",
    "topk(NaN, J)",
    "sum((J) * on (pod) group_left (part) max by (pod, part) (info))",
    "max_over_time((J)[30s:10s])",
    "label_replace(J, 'pod', 'x', 'pod', '0')",
    "(J) + scalar(count(J))",
    "(J) or many",
];
const JOINS: &[&str] = &[
    "many * on (pod) group_left (node) info",
    "info - on (pod) group_right (node) many",
    "many * on (pod) group_left (part) max by (pod) (info)",
    "many > on (pod) group_left (node) info",
    "many + on (pod) info",
    "many > ignoring (part, node) info",
    "{__name__=~'many|more'} > ignoring (part, node) max by (pod) (info)",
    "{__name__=~'many|more'} + on (pod) group_left () max by (pod) (info)",
    "many == bool on (pod, part, node) many",
];

/// Returns series that come and go, so that they conflict at some steps, at none, or only on different workers.
fn random_series(rng: &mut Rng) -> MemorySource {
    let source = MemorySource::new(6);
    for name in ["many", "many", "more", "info"].repeat(rng.usize(1..4)) {
        let [pod, part, node] = [3, 2, 2].map(|count| rng.u8(..count).to_string());
        let labels = LabelSet::from_pairs([("__name__", name), ("node", &node), ("part", &part), ("pod", &pod)]);
        let first = rng.i64(0..10);
        let value = f64::from(rng.u8(1..4));
        source.append(&labels, (first..first + rng.i64(1..7)).map(|step| Sample { ts: step * 10_000, value }));
    }
    source
}

/// Returns the result of a range query and of an instant query. Their values are integers, so sums are exact.
async fn outcomes(engine: &Engine, text: &str, broadcasts_joins: bool) -> [Result<Value, String>; 2] {
    let tenant = TenantId::anonymous();
    let options = QueryOptions { broadcasts_joins, lookback: Some(Duration::from_secs(5)), ..QueryOptions::default() };
    let range = QueryRange { start_ms: 0, end_ms: 100_000, step: Duration::from_secs(10) };
    let of_range = engine.range(&tenant, text, range, options.clone()).await;
    let of_instant = engine.instant(&tenant, text, 60_000, options).await;
    [of_range, of_instant].map(|outcome| outcome.map(|outcome| outcome.value).map_err(|error| error.to_string()))
}

#[tokio::test]
async fn joins_on_dying_workers_have_the_results_and_errors_of_a_single_node() {
    let mut errors = BTreeSet::new();
    let mut results = 0;
    let mut deaths = 0;
    for seed in 0..40 {
        let mut rng = Rng::with_seed(seed);
        let source = random_series(&mut rng);
        let options = EngineOptions { parallelism: 2, ..EngineOptions::default() };
        let single = alone(source.clone(), options.clone());
        let cluster = Cluster::with_deaths(source, &clock(), seed);
        let spread = cluster.engine(options, clock()).unwrap();

        for join in JOINS {
            let text = CONSUMERS[rng.usize(..CONSUMERS.len())].replace('J', join);
            let broadcasts = spread.metrics().broadcast_joins.get();
            let expected = outcomes(&single, &text, false).await;
            assert_eq!(outcomes(&spread, &text, true).await, expected, "seed {seed}: {text}");
            assert!(spread.metrics().broadcast_joins.get() > broadcasts, "{text}");

            results += usize::from(matches!(&expected[0], Ok(Value::Matrix(series)) if !series.is_empty()));
            errors.extend(expected.into_iter().filter_map(Result::err));
        }
        deaths += cluster.deaths();
    }

    for kind in ["found duplicate series", "must be explicit", "must ensure unique matches"] {
        assert!(errors.iter().any(|error| error.contains(kind)), "{kind} is not among {errors:?}");
    }
    assert!(results > 30 && deaths > 30, "{results} results and {deaths} deaths");
}

#[tokio::test]
async fn joins_that_need_a_whole_side_or_keep_an_order_stay_on_the_coordinator() {
    let options = EngineOptions { parser: ParserOptions::ALL, ..EngineOptions::default() };
    let engine = spread(series(3), options);
    for text in
        ["m + fill (0) m", "m + on (__name__, i) m", "topk(3, m) + on (i) group_right () m", "sum(m) / count(m)"]
    {
        assert!(outcomes(&engine, text, true).await.iter().all(Result::is_ok), "{text}");
        assert_eq!(engine.metrics().broadcast_joins.get(), 0, "{text}");
    }
}

#[tokio::test]
async fn a_rule_cannot_reuse_the_rows_of_a_join_that_has_failed() {
    let engine = spread(series(3), EngineOptions::default());
    let shared_scans = Some(engine.shared_scans());
    let options = QueryOptions { broadcasts_joins: true, shared_scans, ..QueryOptions::default() };
    for _ in 0..2 {
        let outcome = engine.instant(&TenantId::anonymous(), "sum(m * on () vector(1))", 0, options.clone()).await;
        assert!(outcome.unwrap_err().to_string().contains("must be explicit"));
    }
}

const MEMORY_LIMIT: usize = 8 << 20;
const STEPS: usize = 1_000;
const LARGE_JOIN: &str = "sum by (node) (many * on (pod) group_left (node) info)";

#[derive(Debug)]
struct Nodes {
    worker: Worker,
}

#[async_trait]
impl Transport for Nodes {
    async fn call(&self, _: &WorkerId, request: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.worker.respond(&request).await)
    }

    async fn stream(&self, _: &WorkerId, _: Priority, request: Vec<u8>) -> Result<ByteStream, String> {
        self.worker.serve(&request).await
    }
}

/// Returns the coordinator of `count` workers, which each read their share of `source`.
fn over_nodes(source: &MemorySource, count: usize, options: EngineOptions) -> Engine {
    let replicas = (0..source.partitions()).map(|at| vec![worker(&format!("node-{}", at % count))]).collect();
    let placement = Arc::new(FixedPlacement { replicas, local_worker: None });
    let nodes = Nodes { worker: Worker::new(Arc::new(source.clone()), clock(), 0) };
    let engine = alone(MemorySource::new(source.partitions()), options);
    engine.with_workers(placement, Arc::new(Remote(Arc::new(nodes)))).unwrap()
}

async fn large_range(engine: &Engine, text: &str) -> Result<Value, QueryError> {
    let range = QueryRange { start_ms: 0, end_ms: (STEPS as i64 - 1) * 100, step: Duration::from_millis(100) };
    Ok(engine.range(&TenantId::anonymous(), text, range, QueryOptions::default()).await?.value)
}

#[tokio::test]
async fn a_join_of_three_times_the_memory_of_a_node_succeeds_on_nine() {
    let source = MemorySource::new(18);
    for at in 0..(3 * MEMORY_LIMIT).div_ceil(STEPS * size_of::<f64>()) {
        let [part, pod, node] = [at, at % 20, at % 2].map(|number| number.to_string());
        let many = LabelSet::from_pairs([("__name__", "many"), ("instance", &part), ("pod", &pod)]);
        source.append(&many, [Sample { ts: 0, value: at as f64 }]);
        let info = LabelSet::from_pairs([("__name__", "info"), ("node", &node), ("pod", &pod)]);
        source.append(&info, [Sample { ts: 0, value: 2.0 }]);
    }
    let expected = large_range(&alone(source.clone(), EngineOptions::default()), LARGE_JOIN).await.unwrap();
    let small = EngineOptions { memory_limit: MEMORY_LIMIT, parallelism: 2, ..EngineOptions::default() };

    let outcome = large_range(&alone(source.clone(), small.clone()), LARGE_JOIN).await;
    assert!(matches!(outcome, Err(QueryError::MemoryLimit { .. })), "{:?}", outcome.err());

    // Nine nodes in cells read from three, each of which has as many rows as its limit allows.
    let few_samples = EngineOptions { max_samples: 1_000_000, parallelism: 2, ..EngineOptions::default() };
    for (workers, options) in [(9, small.clone()), (3, small.clone()), (9, few_samples)] {
        let engine = over_nodes(&source, workers, options);
        assert!(large_range(&engine, LARGE_JOIN).await.unwrap() == expected, "{workers} workers");
        assert_eq!(engine.metrics().broadcast_joins.get(), 1);
    }

    let engine = over_nodes(&source, 9, small);
    large_range(&engine, "info * on (pod) info").await.unwrap();
    assert_eq!(engine.metrics().broadcast_joins.get(), 0, "a join that fits stays on the coordinator");
}

#[tokio::test]
async fn a_side_that_is_too_large_to_send_fails_with_the_limit_of_the_first_attempt() {
    let source = MemorySource::new(2);
    let mut rng = Rng::with_seed(1);
    for _ in 0..200 {
        let noise: String = std::iter::repeat_with(|| rng.alphanumeric()).take(40_000).collect();
        source.append(&LabelSet::from_pairs([("__name__", "m"), ("i", &noise)]), [Sample { ts: 0, value: 1.0 }]);
    }
    let options = EngineOptions { max_samples: 300, ..EngineOptions::default() };
    let engine = over_nodes(&source, 2, options);

    let outcome = engine.instant(&TenantId::anonymous(), "sum(m + abs(m))", 0, QueryOptions::default()).await;
    assert!(matches!(outcome, Err(QueryError::TooManySamples { .. })), "{:?}", outcome.err());
    assert_eq!(engine.metrics().oversized_broadcasts.get(), 1);
}

#[tokio::test]
async fn the_sides_that_earlier_time_slices_have_sent_do_not_count_against_the_limit() {
    let source = MemorySource::new(2);
    let mut rng = Rng::with_seed(1);
    for pod in ["0", "1", "2", "3", "4"] {
        let noise: String = std::iter::repeat_with(|| rng.alphanumeric()).take(40_000).collect();
        let info = LabelSet::from_pairs([("__name__", "info"), ("i", noise.as_str()), ("pod", pod)]);
        source.append(&info, [Sample { ts: 0, value: 2.0 }]);
        source.append(&LabelSet::from_pairs([("__name__", "many"), ("pod", pod)]), [Sample { ts: 0, value: 3.0 }]);
    }
    let small = EngineOptions { memory_limit: MEMORY_LIMIT, ..EngineOptions::default() };
    let engine = over_nodes(&source, 2, small);
    let single = alone(source, EngineOptions::default());

    // Each of the 20 slices is charged for three copies of 200 kB.
    let tenant = TenantId::anonymous();
    let range = QueryRange { start_ms: 0, end_ms: 39_000, step: Duration::from_secs(1) };
    let slice = Some(Duration::from_secs(2));
    let options = QueryOptions { broadcasts_joins: true, slice, ..QueryOptions::default() };
    let got = engine.range(&tenant, LARGE_JOIN, range, options).await.unwrap();

    assert_eq!(got.value, single.range(&tenant, LARGE_JOIN, range, QueryOptions::default()).await.unwrap().value);
    assert_eq!(engine.metrics().broadcast_joins.get(), 20);
}
