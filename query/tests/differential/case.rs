//! A test case, which is one expression with its evaluation times, and the comparison of the evaluators' results for it
//! on a data set.

use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use pharos_model::clock::SystemClock;
use pharos_model::{Clock, TenantId, TimestampMs, duration};
use pharos_promql::{Expr, ParserOptions, parse_expr};
use pharos_query::testing::Cluster;
use pharos_query::{Engine, EngineOptions, QueryError, QueryOptions, QueryOutcome, QueryRange};

use crate::cached::counter;
use crate::compare::{LOOSE, NATIVE, Outcome, Reply, TIGHT, Tolerance, VIEW, difference, outcomes};
use crate::data::{Data, SPAN_MS, ValuePattern};
use crate::generate::Dialect;
use crate::plain::{self, SAME_LABELSET, Settings};

/// The possible numbers of partitions over which the series are spread.
const PARTITIONS: [usize; 3] = [1, 3, 7];

#[derive(Clone, Debug)]
pub(crate) struct Case {
    pub text: String,
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The step, or `None` for an instant query.
    pub step_ms: Option<i64>,
    pub delayed_names: bool,
    pub partitions: usize,
    /// Whether the data has native histograms, or had them before the case was shrunk.
    pub native: bool,
    /// The seed for the failures of workers.
    pub seed: u64,
}

/// The outcome of a case.
#[derive(Clone, Debug)]
pub(crate) enum Verdict {
    Same,
    /// PromQL leaves the result unspecified, or it depends on the order of additions.
    Open,
    Differs {
        expected: String,
        got: String,
    },
}

/// How a case runs on three workers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Workers {
    /// Whether one of them dies after a few batches.
    pub has_deaths: bool,
    pub broadcasts_joins: bool,
}

/// The outcome of a case on workers, and what happened meanwhile.
#[derive(Debug)]
pub(crate) struct WorkersOutcome {
    pub outcome: Result<QueryOutcome, QueryError>,
    pub deaths: u64,
    pub broadcast_joins: u64,
}

impl Case {
    /// Draws the times and settings for an expression: an instant or a range query, aligned with the samples or not.
    pub(crate) fn random(rng: &mut Rng, text: String, temper: ValuePattern) -> Self {
        // Use a cloned generator, so that recorded seeds still produce the same cases.
        let seed = rng.clone().u64(..);
        let off_ms = if temper == ValuePattern::Wild { 0 } else { 500 };
        let start_ms = match rng.u8(..3) {
            0 => rng.i64(-2..SPAN_MS / 60_000 + 6) * 60_000,
            1 => rng.i64(0..SPAN_MS / 15_000) * 15_000,
            _ => rng.i64(0..SPAN_MS / 1000) * 1000,
        } + off_ms;
        let step_ms = [7, 15, 15, 30, 60, 97, 300][rng.usize(..7)] * 1000;
        // An expression that returns a range vector can only be an instant query.
        let is_instant = rng.u8(..3) == 0 || text.ends_with(']');
        // Occasionally use more steps than fit into one 64-bit word of presence bits.
        let steps = if rng.u8(..8) == 0 { rng.i64(60..140) } else { rng.i64(0..25) };
        let end_ms = if is_instant { start_ms } else { start_ms + step_ms * steps + rng.i64(0..2) * 1000 };
        Self {
            text,
            start_ms,
            end_ms,
            step_ms: (!is_instant).then_some(step_ms),
            delayed_names: rng.bool(),
            partitions: PARTITIONS[rng.usize(..PARTITIONS.len())],
            native: false,
            seed,
        }
    }

    pub(crate) async fn verdict(&self, data: &Data) -> Verdict {
        let workers = Workers { has_deaths: self.seed % 2 == 1, broadcasts_joins: self.seed % 4 >= 2 };
        let on_workers = self.run_workers(data, workers).await.outcome;
        self.verdict_with(data, on_workers).await
    }

    /// Compares the reference evaluator with a single engine, and with the outcome that workers have had.
    pub(crate) async fn verdict_with(&self, data: &Data, on_workers: Result<QueryOutcome, QueryError>) -> Verdict {
        let expr = self.expr();
        let comparable = |reply: Reply| if self.native { reply.without_remarks() } else { reply };
        let alone = comparable(Reply::of_engine(self.run_engine(data).await, &expr));
        let spread = comparable(Reply::of_engine(on_workers, &expr));
        let (expected, is_open) = self.run_plain(&expr, data);
        // If several errors are possible, each execution may find a different one, so each is compared with the list
        // of all.
        let mut found = difference(&expected, &alone, self.tolerance()).or_else(|| {
            let (expected, got) = difference(&expected, &spread, self.tolerance())?;
            Some((expected, format!("over workers (seed {}): {got}", self.seed)))
        });
        if found.is_none() && self.step_ms.is_some() {
            let sliced = comparable(Reply::of_engine(self.run_engine_with(data, self.in_slices()).await, &expr));
            let differs = difference(&expected, &sliced, self.tolerance());
            found = differs.map(|(expected, got)| (expected, format!("in slices: {got}")));
        }
        let Some((shown, got)) = found else { return Verdict::Same };
        if is_open || self.hangs_on_order(&expr, data, &expected) || self.native && self.hangs_on_digits(&expr, data) {
            return Verdict::Open;
        }
        Verdict::Differs { expected: shown, got }
    }

    /// Compares like [`Case::verdict`], but with an expected result from Prometheus 2.42, whose sums are less precise.
    /// For errors, only their presence is compared. Some name collisions that fail in 2.42 are valid in current
    /// Prometheus, and some matches that a filter drops fail only in current Prometheus.
    pub(crate) async fn verdict_of(&self, data: &Data, expected: Outcome) -> Verdict {
        let expr = self.expr();
        let got = Reply::of_engine(self.run_engine(data).await, &expr).outcome;
        let shown = match (&expected, &got) {
            (Outcome::Error(_), Outcome::Error(_)) => None,
            (Outcome::Error(texts), _) if texts[0].contains(SAME_LABELSET) => None,
            (_, Outcome::Error(texts)) if texts[0].starts_with("multiple matches for labels") => None,
            _ => outcomes(&expected, &got, LOOSE),
        };
        match shown {
            None => Verdict::Same,
            Some(_) if self.hangs_on_digits(&expr, data) => Verdict::Open,
            Some((expected, got)) => Verdict::Differs { expected, got },
        }
    }

    /// Compares the results of two engines that hold the same data. `options` apply to the tested one.
    pub(crate) async fn verdict_between(
        &self,
        data: &Data,
        reference: &Engine,
        tested: &Engine,
        options: QueryOptions,
    ) -> Verdict {
        let expr = self.expr();
        // In a batch, only the query that reads a sample gets the annotations about it.
        let lacks_remarks = self.native || options.shared_scans.is_some();
        let comparable = |reply: Reply| if lacks_remarks { reply.without_remarks() } else { reply };
        let expected = comparable(Reply::of_engine(self.evaluate(reference).await, &expr));
        let got = comparable(Reply::of_engine(self.evaluate_with(tested, options).await, &expr));
        let Some((shown, shown_got)) = difference(&expected, &got, self.tolerance()) else { return Verdict::Same };
        // The reference evaluator lists all errors that an execution may find first.
        let (plain, is_open) = self.run_plain(&expr, data);
        if difference(&comparable(plain.clone()), &got, self.tolerance()).is_none() {
            return Verdict::Same;
        }
        if is_open || self.hangs_on_order(&expr, data, &plain) || self.native && self.hangs_on_digits(&expr, data) {
            return Verdict::Open;
        }
        Verdict::Differs { expected: shown, got: shown_got }
    }

    /// Compares a view that adds `label` with an engine that holds the union of its sources. The annotations of a view
    /// name the sources, so they are not compared. Partial sums are rounded, so values may cancel out differently.
    /// With [`Dialect::Old`], a source is Prometheus 2.42, which differs as [`Case::verdict_of`] describes.
    pub(crate) async fn verdict_of_view(
        &self,
        data: &Data,
        union: &Engine,
        view: &Engine,
        label: &str,
        dialect: Dialect,
    ) -> Verdict {
        let is_old = dialect == Dialect::Old;
        let expr = self.expr();
        let expected = Reply::of_engine(self.evaluate(union).await, &expr).without_remarks();
        let got = Reply::of_engine(self.evaluate(view).await, &expr).without_remarks();
        let Some((shown, shown_got)) = difference(&expected, &got, VIEW) else { return Verdict::Same };
        let (plain, is_open) = self.run_plain(&expr, data);
        let is_excused = match (&expected.outcome, &got.outcome) {
            (Outcome::Error(_), Outcome::Error(_)) => return Verdict::Same,
            (_, Outcome::Error(texts)) => {
                texts[0].contains("takes only scalars that read no series")
                    || matches!(plain.outcome, Outcome::Error(_))
                    || is_old && texts[0].contains(SAME_LABELSET)
            }
            // A source finds no error if it is not asked, or if the other side of a match is empty there.
            (Outcome::Error(texts), _) => {
                texts[0].contains(&format!("match group {{{label}="))
                    || ["=", "!="].iter().any(|op| self.text.contains(&format!("{label}{op}")))
                    || is_old && texts[0].starts_with("multiple matches for labels")
            }
            _ => false,
        };
        if is_excused || is_open || self.hangs_on_order(&expr, data, &plain) || self.hangs_on_digits(&expr, data) {
            return Verdict::Open;
        }
        Verdict::Differs { expected: shown, got: shown_got }
    }

    fn tolerance(&self) -> Tolerance {
        if self.native { NATIVE } else { TIGHT }
    }

    fn expr(&self) -> Expr {
        parse_expr(&self.text, &ParserOptions::ALL)
            .unwrap_or_else(|errors| panic!("{} does not parse: {errors}", self.text))
    }

    /// Returns the result of the reference evaluator, and whether a different result would be equally valid.
    fn run_plain(&self, expr: &Expr, data: &Data) -> (Reply, bool) {
        let result = plain::evaluate(expr, &data.series, self.settings());
        let is_open = result.is_open;
        let reply = Reply::of_plain(result, &self.text);
        (if self.native { reply.without_remarks() } else { reply }, is_open)
    }

    /// Returns whether the result of the reference evaluator changes when it reads the series in a different order.
    fn hangs_on_order(&self, expr: &Expr, data: &Data, expected: &Reply) -> bool {
        (0..3).any(|seed| {
            let mut other = data.clone();
            match seed {
                0 => other.series.reverse(),
                seed => Rng::with_seed(seed).shuffle(&mut other.series),
            }
            difference(expected, &self.run_plain(expr, &other).0, self.tolerance()).is_some()
        })
    }

    /// Returns whether perturbing the last digits of the values changes the result, for example by flipping a
    /// comparison.
    fn hangs_on_digits(&self, expr: &Expr, data: &Data) -> bool {
        let expected = self.run_plain(expr, data).0.outcome;
        [1.0 + 1e-12, 1.0 - 1e-12].into_iter().any(|factor| {
            let mut other = data.clone();
            other.scale(factor);
            outcomes(&expected, &self.run_plain(expr, &other).0.outcome, LOOSE).is_some()
        })
    }

    pub(crate) fn options(&self) -> EngineOptions {
        EngineOptions {
            parser: ParserOptions::ALL,
            delayed_name_removal: self.delayed_names,
            parallelism: self.partitions,
            ..EngineOptions::default()
        }
    }

    /// Returns the options that divide a range query into two to four time slices.
    pub(crate) fn in_slices(&self) -> QueryOptions {
        let length_ms = self.start_ms.abs_diff(self.end_ms) / (2 + self.seed % 3) + 1;
        QueryOptions { slice: Some(Duration::from_millis(length_ms)), ..QueryOptions::default() }
    }

    async fn run_engine(&self, data: &Data) -> Result<QueryOutcome, QueryError> {
        self.run_engine_with(data, QueryOptions::default()).await
    }

    async fn run_engine_with(&self, data: &Data, options: QueryOptions) -> Result<QueryOutcome, QueryError> {
        let source = Arc::new(data.source(self.partitions));
        self.evaluate_with(&Engine::new(source, self.options(), Arc::new(SystemClock::default()))?, options).await
    }

    pub(crate) async fn run_workers(&self, data: &Data, workers: Workers) -> WorkersOutcome {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let source = data.source(self.partitions);
        let cluster = match workers.has_deaths {
            true => Cluster::with_deaths(source, &clock, self.seed),
            false => Cluster::new(source, &clock, self.seed),
        };
        let engine = cluster.engine(self.options(), clock).expect("an engine");

        let options = QueryOptions { broadcasts_joins: workers.broadcasts_joins, ..QueryOptions::default() };
        let outcome = self.evaluate_with(&engine, options).await;
        let broadcast_joins = counter(&engine, "pharos_query_broadcast_joins_total", "");
        WorkersOutcome { outcome, deaths: cluster.deaths(), broadcast_joins }
    }

    pub(crate) async fn evaluate(&self, engine: &Engine) -> Result<QueryOutcome, QueryError> {
        self.evaluate_with(engine, QueryOptions::default()).await
    }

    pub(crate) async fn evaluate_with(
        &self,
        engine: &Engine,
        options: QueryOptions,
    ) -> Result<QueryOutcome, QueryError> {
        let tenant = TenantId::anonymous();
        match self.step_ms {
            None => engine.instant(&tenant, &self.text, self.start_ms, options).await,
            Some(step_ms) => {
                let step = Duration::from_millis(step_ms.unsigned_abs());
                let range = QueryRange { start_ms: self.start_ms, end_ms: self.end_ms, step };
                engine.range(&tenant, &self.text, range, options).await
            }
        }
    }

    fn settings(&self) -> Settings {
        let defaults = EngineOptions::default();
        let ms = |duration: Duration| i64::try_from(duration.as_millis()).expect("a few minutes");
        Settings {
            start_ms: self.start_ms,
            end_ms: self.end_ms,
            step_ms: self.step_ms,
            lookback_ms: ms(defaults.lookback),
            subquery_step_ms: ms(defaults.subquery_step),
            delayed_names: self.delayed_names,
            native: self.native,
        }
    }

    /// Returns the test script command that evaluates this case.
    pub(crate) fn eval_script(&self) -> String {
        let at = duration::format_ms;
        match self.step_ms {
            None => format!("eval instant at {} {}", at(self.start_ms), self.text),
            Some(step_ms) => {
                let start = at(self.start_ms);
                let end = at(self.end_ms);
                format!("eval range from {start} to {end} step {} {}", at(step_ms), self.text)
            }
        }
    }
}
