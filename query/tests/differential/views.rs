//! Checks that a view of three sources returns the same results as one engine that holds their union. One source
//! may be Debian's Prometheus.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use futures::future::BoxFuture;
use pharos_model::clock::SystemClock;
use pharos_model::{ReadScope, Sample, TenantId};
use pharos_promql::ParserOptions;
use pharos_query::source::RemoteMemory;
use pharos_query::view::{Backend, RemoteSource, SourceError, SourceRequest, SourceResponse, View, ViewSource, Views};
use pharos_query::{Engine, EngineOptions, QueryOptions, QueryRange, Series};

use crate::case::{Case, Verdict};
use crate::compare::Outcome;
use crate::data::{Data, SPAN_MS, ValuePattern};
use crate::generate::{Dialect, Generator};
use crate::prometheus::Prometheus;

const EXPRESSIONS: usize = 40;
/// The view's label. It replaces `zone`, which the generator uses in all places where a label can be. It sorts first,
/// so that `topk` breaks ties in the same way with and without it.
const LABEL: &str = "A";

/// Returns each case of a seed with its outcome. With [`Dialect::Old`], one source is Prometheus. Otherwise odd seeds
/// have native histograms.
pub(crate) async fn run(seed: u64, dialect: Dialect) -> (Data, Vec<(Case, Verdict)>) {
    let is_today = dialect == Dialect::Today;
    let mut rng = Rng::with_seed(seed);
    let native = is_today && seed % 2 == 1;
    let pattern = if is_today { ValuePattern::Wild } else { ValuePattern::Mild };
    let mut data = if native { Data::random_native(&mut rng) } else { Data::random(&mut rng, pattern) };
    for series in &mut data.series {
        let source = series.labels.get("zone").unwrap_or("c").to_owned();
        series.labels = series.labels.to_builder().remove("zone").set(LABEL, &source).build();
    }
    let union = engine(&data);
    let view = view_of(&data, dialect);
    let mut cases = Vec::new();
    for _ in 0..EXPRESSIONS {
        let mut generator = Generator::new(&mut rng, dialect);
        let text = if native { generator.native_expression() } else { generator.expression() };
        cases.push(Case::random(&mut rng, text.replace("zone", LABEL), pattern));
    }
    let fixed: &[&str] = match seed {
        // This subquery has more steps than one request may have.
        0 if is_today => &[r#"sum_over_time(count({__name__=~".+"})[40m:200ms])"#],
        // Some of these groups mix floats and histograms in only one source.
        _ if native => &[r#"sum by (job, instance) ({__name__=~".+"})"#, "avg(mixed)", "sum(mixed)"],
        _ => &[],
    };
    for text in fixed {
        let case = Case::random(&mut rng, (*text).to_owned(), ValuePattern::Wild);
        cases.push(Case { start_ms: SPAN_MS / 2, end_ms: SPAN_MS / 2, step_ms: None, ..case });
    }
    let mut outcomes = Vec::new();
    for case in cases {
        // A response does not say which names are still to be removed.
        let case = Case { native, delayed_names: false, ..case };
        let verdict = case.verdict_of_view(&data, &union, &view, LABEL, dialect).await;
        outcomes.push((case, verdict));
    }
    (data, outcomes)
}

/// The source `a` is a tenant of the view's engine, and only the source `b` stores the view's label.
fn view_of(data: &Data, dialect: Dialect) -> Engine {
    let data_of = |source: &str| {
        let mut own = data.clone();
        own.series.retain(|series| series.labels.get(LABEL) == Some(source));
        if source != "b" {
            own.series.iter_mut().for_each(|series| series.labels = series.labels.without(LABEL));
        }
        own
    };
    let local = ViewSource { name: "a".into(), backend: Backend::Tenant(TenantId::new("a").expect("a valid name")) };
    let remote = |name: &str| {
        let source: Arc<dyn RemoteSource> = if name == "c" && dialect == Dialect::Old {
            let prometheus = Prometheus::start().expect("prometheus starts");
            prometheus.write(&data_of(name)).expect("prometheus takes samples");
            Arc::new(prometheus)
        } else {
            Arc::new(OtherEngine(engine(&data_of(name))))
        };
        ViewSource { name: name.into(), backend: Backend::Remote(source) }
    };
    let sources = vec![local, remote("b"), remote("c")];
    let view = View {
        name: TenantId::anonymous(),
        cluster: "test".into(),
        label: LABEL.into(),
        sources,
        patterns: Vec::new(),
    };
    engine(&data_of("a")).with_views(Arc::new(OneView(Arc::new(view))))
}

fn engine(data: &Data) -> Engine {
    // With one slot, a query would hang if it kept that while its local source runs.
    let options =
        EngineOptions { parser: ParserOptions::ALL, parallelism: 1, max_concurrency: 1, ..EngineOptions::default() };
    Engine::new(Arc::new(data.source(1)), options, Arc::new(SystemClock::default())).expect("an engine")
}

#[derive(Debug)]
struct OneView(Arc<View>);

impl Views for OneView {
    fn get(&self, name: &str) -> Option<Arc<View>> {
        (name == self.0.name.as_str()).then(|| Arc::clone(&self.0))
    }

    fn limit_reads(&self, scope: ReadScope) -> ReadScope {
        scope
    }

    fn check_query<'a>(
        &'a self,
        _: &'a TenantId,
        _: &'a str,
        _: Option<QueryRange>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }
}

#[derive(Debug)]
struct OtherEngine(Engine);

impl RemoteSource for OtherEngine {
    fn query<'a>(
        &'a self,
        request: SourceRequest<'a>,
        memory: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<SourceResponse, SourceError>> {
        Box::pin(async move {
            let tenant = TenantId::anonymous();
            let grid = request.grid;
            assert!(grid.n <= 11_000, "the API refuses {} steps", grid.n);
            let options = QueryOptions { lookback: Some(request.lookback), ..QueryOptions::default() };
            let outcome = if grid.n == 1 {
                self.0.instant(&tenant, request.text, grid.start_ms, options).await
            } else {
                let step = Duration::from_millis(grid.step_ms.unsigned_abs());
                let range = QueryRange { start_ms: grid.start_ms, end_ms: grid.range().end_ms, step };
                self.0.range(&tenant, request.text, range, options).await
            };
            SourceResponse::of_outcome(outcome?, memory)
        })
    }
}

impl RemoteSource for Prometheus {
    fn query<'a>(
        &'a self,
        request: SourceRequest<'a>,
        _: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<SourceResponse, SourceError>> {
        Box::pin(async move {
            let grid = request.grid;
            let step_ms = (grid.n > 1).then_some(grid.step_ms);
            let outcome = self.ask(request.text, grid.start_ms, grid.range().end_ms, step_ms);
            let list = match outcome.expect("prometheus answers") {
                Outcome::Series(list) => list,
                Outcome::Error(texts) => return Err(SourceError::Refused(texts.concat())),
            };
            let series = list.into_iter().map(|(labels, points)| {
                let samples = points.into_iter().map(|(ts, value)| Sample { ts, value }).collect();
                Series { labels, samples, ..Series::default() }
            });
            Ok(SourceResponse { series: series.collect(), ..SourceResponse::default() })
        })
    }
}
