//! Runs the queries of a replay on the engine. They queue with the tenant's requests, so they never delay live rules.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_memory::{Account, MemoryError, MemoryKind};
use pharos_model::vector::Point;
use pharos_model::{Matcher, TenantId, TimeRange};
use pharos_query::{Engine, QueryError, QueryOptions, QueryOutcome, QueryRange, Series, Value, Warning, WarningKind};
use pharos_rules::replay::{
    History, Inputs, OutputSeries, Overlay, RangeResult, ReplayError, Steps, StoredSamples, Window,
};

use super::overlay::{HiddenSeries, RuleOverlay};
use crate::App;
use crate::alerting::rules::elements;

/// Maximum number of samples that a query of several steps holds. A larger query is split.
const RANGE_SAMPLES_MAX: u64 = 8_000_000;
const WARNINGS_MAX: usize = 20;
/// Memory is reserved in multiples of this size.
const RESERVATION_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct ClusterHistory {
    engine: Arc<Engine>,
    tenant: TenantId,
    options: QueryOptions,
    memory: Account,
    reserved_bytes: Mutex<usize>,
    warnings: Mutex<BTreeSet<Warning>>,
    hidden: Arc<HiddenSeries>,
    is_backfill: bool,
    /// Converts the error of a query with one step.
    instant_error: fn(QueryError) -> ReplayError,
}

impl ClusterHistory {
    pub(crate) fn new(app: &App, tenant: TenantId, options: QueryOptions) -> Self {
        Self {
            engine: Arc::clone(&app.engine),
            tenant,
            // A replay reads each range once, and would only evict the results of dashboards.
            options: QueryOptions { bypass_cache: true, reader: pharos_query::engine::Reader::Replay, ..options },
            memory: app.memory.account(MemoryKind::Query),
            reserved_bytes: Mutex::default(),
            warnings: Mutex::default(),
            hidden: Arc::default(),
            is_backfill: false,
            instant_error: replay_error,
        }
    }

    /// Makes queries fail if a remote store does not respond, because a second backfill does not correct a stored result.
    pub(crate) fn for_backfill(self) -> Self {
        Self { is_backfill: true, ..self }
    }

    /// Takes a single evaluation that times out or finds no memory for one that is too large, instead of trying again.
    pub(crate) fn blaming_slow_rules(self) -> Self {
        Self { instant_error: range_error, ..self }
    }

    /// Returns the warnings of the queries so far, with those about their input first.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.warnings.lock().iter().map(Warning::to_string).chain(self.hidden.warning()).collect()
    }

    async fn evaluate(&self, text: &str, steps: Steps, overlay: Overlay) -> Result<QueryOutcome, ReplayError> {
        let mut options = self.options.clone();
        if !overlay.is_empty() {
            let hidden = (!self.is_backfill).then(|| Arc::clone(&self.hidden));
            options.overlay = Some(Arc::new(RuleOverlay { outputs: overlay, hidden }));
        }
        if steps.count == 1 {
            return self.engine.instant(&self.tenant, text, steps.start_ms, options).await.map_err(self.instant_error);
        }
        options.max_samples = Some(self.engine.options().max_samples.min(RANGE_SAMPLES_MAX));
        let step = Duration::from_millis(steps.interval_ms.unsigned_abs());
        let range = QueryRange { start_ms: steps.start_ms, end_ms: steps.end_ms(), step };
        self.engine.range(&self.tenant, text, range, options).await.map_err(range_error)
    }
}

impl History for ClusterHistory {
    fn inputs(&self, expression: &str) -> Result<Inputs, String> {
        let inputs = self.engine.inputs(expression).map_err(|error| error.to_string())?;
        let windows = self.engine.windows(expression).map_err(|error| error.to_string())?.into_iter();
        let windows = windows
            .map(|it| (it.matchers, if it.is_pinned { Window::Pinned(it.range) } else { Window::Moving(it.range) }));
        Ok(Inputs {
            selectors: inputs.selectors,
            needs_instant_queries: inputs.depends_on_range,
            windows: windows.collect(),
        })
    }

    fn query<'a>(
        &'a self,
        expression: &'a str,
        steps: Steps,
        overlay: Overlay,
    ) -> BoxFuture<'a, Result<RangeResult, ReplayError>> {
        Box::pin(async move {
            let mut outcome = self.evaluate(expression, steps, overlay).await?;
            if self.is_backfill {
                check_available(&outcome.warnings)?;
                // These warnings concern a whole range. The job names the slots that they affect, and skips those.
                outcome
                    .warnings
                    .retain(|warning| !matches!(warning.kind, WarningKind::LostFile | WarningKind::Expired));
            }
            let mut warnings = self.warnings.lock();
            warnings.extend(outcome.warnings.drain(..));
            while warnings.len() > WARNINGS_MAX {
                warnings.pop_last();
            }
            by_step(outcome, steps)
        })
    }

    fn samples(&self, matchers: Vec<Matcher>, range: TimeRange) -> BoxFuture<'_, Result<StoredSamples, ReplayError>> {
        Box::pin(async move {
            let reading = self.engine.samples(&self.tenant, matchers, range, self.options.clone());
            let outcome = reading.await.map_err(range_error)?;
            check_available(&outcome.warnings)?;
            let Value::Matrix(matrix) = outcome.value else { unreachable!("samples are a matrix") };
            Ok(StoredSamples {
                series: matrix.into_iter().map(in_time_order).collect(),
                memory: Box::new(outcome.memory),
            })
        })
    }

    fn memory_bytes_max(&self) -> usize {
        self.memory.limit()
    }

    fn reserve(&self, bytes: usize) -> Result<(), ReplayError> {
        let mut reserved = self.reserved_bytes.lock();
        let bytes = bytes.next_multiple_of(RESERVATION_BYTES);
        if bytes > *reserved {
            self.memory.try_grow(bytes - *reserved).map_err(|error| replay_error(error.into()))?;
        } else if bytes < *reserved {
            self.memory.shrink(*reserved - bytes);
        }
        *reserved = bytes;
        Ok(())
    }
}

fn check_available(warnings: &[Warning]) -> Result<(), ReplayError> {
    let failure =
        warnings.iter().find(|warning| matches!(warning.kind, WarningKind::RemoteStore | WarningKind::Importing));
    failure.map_or(Ok(()), |failure| Err(ReplayError::Unavailable(failure.to_string())))
}

pub(crate) fn replay_error(error: QueryError) -> ReplayError {
    match error {
        QueryError::RemoteStore(text) => ReplayError::Unavailable(text),
        QueryError::Parse(_) | QueryError::Execution(_) => ReplayError::Failed(error.to_string()),
        QueryError::TooManySamples { .. }
        | QueryError::MemoryLimit { .. }
        | QueryError::FetchLimit(_)
        | QueryError::Memory(MemoryError::TooMuch { .. }) => ReplayError::TooLarge(error.to_string()),
        _ => ReplayError::Unavailable(error.to_string()),
    }
}

/// Converts the error of a query that may succeed over a shorter range.
fn range_error(error: QueryError) -> ReplayError {
    match error {
        QueryError::Timeout { .. } | QueryError::Memory(_) => ReplayError::TooLarge(error.to_string()),
        error => replay_error(error),
    }
}

fn in_time_order(Series { labels, samples, histograms, .. }: Series) -> OutputSeries {
    let floats = samples.into_iter().map(|sample| (sample.ts, Point::Float(sample.value)));
    let histograms = histograms.into_iter().map(|sample| (sample.ts, Point::Histogram(sample.histogram)));
    let mut samples: Vec<_> = floats.chain(histograms).collect();
    samples.sort_by_key(|(ts, _)| *ts);
    OutputSeries { labels, samples }
}

fn by_step(outcome: QueryOutcome, steps: Steps) -> Result<RangeResult, ReplayError> {
    let mut series = Vec::new();
    let mut at_steps = vec![Vec::new(); steps.count];
    match outcome.value {
        Value::Matrix(matrix) if steps.count > 1 => {
            for Series { labels, samples, histograms, .. } in matrix {
                let floats = samples.into_iter().map(|sample| (sample.ts, Point::Float(sample.value)));
                let histograms = histograms.into_iter().map(|sample| (sample.ts, Point::Histogram(sample.histogram)));
                for (ts, point) in floats.chain(histograms) {
                    at_steps[((ts - steps.start_ms) / steps.interval_ms) as usize].push((series.len(), point));
                }
                series.push(labels);
            }
        }
        value => {
            for element in elements(value).map_err(ReplayError::Failed)? {
                at_steps[0].push((series.len(), element.point));
                series.push(element.labels);
            }
        }
    }

    Ok(RangeResult { series, steps: at_steps, memory: Box::new(outcome.memory) })
}
