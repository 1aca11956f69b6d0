//! Evaluation of queries that include samples from remote stores (`remote_read`) or from an overlay.
//!
//! All input of such a query is first gathered on this node, because the samples of one series may be spread over
//! several stores and functions need them together.

use std::sync::Arc;

use pharos_model::TimeRange;
use pharos_promql::{Expr, Span};

use super::run::{Evaluated, QueryRun};
use super::{QueryOptions, Times};
use crate::annotation::Annotation;
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::functions::Severity;
use crate::lower::Lowered;
use crate::memory::ResultMemory;
use crate::plan::{Query, RawRange, Selector, TimeShift};
use crate::resolution::Resolution;
use crate::source::{
    GatheredSource, InMemorySeries, RemoteMemory, RemoteSelector, RemoteSeries, SelectRequest, merged, read_in_scope,
};
use crate::value::{Series, Value};
use crate::warning::{Warning, WarningKind};

/// The outcome of querying the remote stores.
#[derive(Default)]
pub(super) struct RemoteOutcome {
    pub(super) warnings: Vec<Warning>,
    /// The result over the merged samples, or `None` if no remote store has matching series. The query then runs as if
    /// no remote stores were configured.
    pub(super) evaluated: Option<(Arc<QueryContext>, Evaluated)>,
}

impl QueryRun<'_> {
    /// Reads the query's selectors from the remote stores and evaluates the query on the merged remote and local
    /// samples.
    pub(super) async fn evaluate_with_remote(
        &self,
        tree: &Expr,
        lowered: &Lowered,
    ) -> Result<RemoteOutcome, QueryError> {
        let stores = self.engine.remote_stores.as_deref().filter(|stores| !stores.is_empty());
        let overlay = self.options.overlay.as_deref();
        if stores.is_none() && overlay.is_none() {
            return Ok(RemoteOutcome::default());
        }

        let mut context = self.context(None);
        let source = Arc::new(GatheredSource::new(Arc::clone(&context.source)));
        (context.source, context.shared_scans, context.keeps_matchers) = (source.clone(), None, true);
        let context = Arc::new(context);
        lowered.annotations.iter().for_each(|annotation| context.annotations.add(annotation.clone()));
        let prepared = self.prepare(lowered.query.clone(), &context).await?;

        let selectors = selectors(self.requests(&prepared, &context));
        let memory = RemoteMemory::new(context.reserve_result(), context.limits.memory_bytes_max);
        let RemoteSeries { series, warnings, missing_recent } = match (stores, self.scope()) {
            (None, _) => RemoteSeries::none(selectors.len()),
            (Some(stores), Some(scope)) => {
                read_in_scope(stores, scope, &self.options.read_path, &selectors, &memory).await?
            }
            (Some(stores), None) => stores.read(self.tenant, &self.options.read_path, &selectors, &memory).await?,
        };

        if let Some(failure) = missing_recent.filter(|_| self.options.requires_recent_remote) {
            return Err(QueryError::RemoteStore(failure));
        }
        if overlay.is_none() && series.iter().flatten().all(Vec::is_empty) {
            return Ok(RemoteOutcome { warnings, evaluated: None });
        }

        let mut gathered = Vec::with_capacity(selectors.len());
        let mut paid = Vec::new();
        for (selector, mut parts) in selectors.into_iter().zip(series) {
            let (own, own_memory, annotations) = self.own_samples(tree, &selector).await?;
            let has_expired = annotations.iter().any(|it| it.note.severity == Severity::Warning(WarningKind::Expired));
            let is_alone = parts.iter().all(Vec::is_empty) && overlay.is_none_or(|it| !it.may_affect(&selector));
            if has_expired && is_alone && self.options.resolution != Resolution::Raw {
                gathered.push((selector, None));
                continue;
            }

            annotations.into_iter().for_each(|annotation| context.annotations.add(annotation));
            paid.push(own_memory);
            parts.insert(0, own);
            if let Some(overlay) = overlay {
                parts.iter_mut().flatten().for_each(|stored| overlay.adjust(stored));
                parts.insert(0, overlay.select(&selector, &memory)?);
            }
            let series: InMemorySeries = merged(parts);
            gathered.push((selector, Some(series)));
        }
        source.fill(gathered);

        self.registered.listed.set_context(&context);
        let _waiting = context.cancel_on_drop();
        let evaluated = self.value(&prepared, &context).await;
        Ok(RemoteOutcome { warnings, evaluated: Some((context, evaluated)) })
    }

    /// Returns the cluster's own samples for a selector, including staleness markers, with their memory reservation
    /// and the annotations of reading them.
    async fn own_samples(
        &self,
        tree: &Expr,
        selector: &RemoteSelector,
    ) -> Result<(Vec<Series>, ResultMemory, Vec<Annotation>), QueryError> {
        let TimeRange { start_ms, end_ms } = selector.range;
        let range = RawRange {
            // Add 1 ms, because the window of a range selector is left-open.
            range_ms: end_ms.saturating_sub(start_ms).saturating_add(1),
            selection: Default::default(),
            lookback_ms: RawRange::WITH_MARKERS,
        };
        // A fixed time asks for the start timestamps.
        let shift = TimeShift { offset_ms: 0, at: self.settings().use_start_timestamps.then_some(end_ms) };
        let selector = Selector { matchers: selector.matchers.clone(), shift };
        let query = Query::Raw { selector, range, span: Span { start: 0, end: 0 } };
        let lowered = Lowered { query, annotations: Vec::new() };

        let options = QueryOptions {
            max_samples: Some(u64::MAX),
            scope: self.options.scope.clone(),
            source: self.options.source.clone(),
            ..QueryOptions::default()
        };
        let run = QueryRun {
            engine: self.engine,
            tenant: self.tenant,
            expression: self.expression,
            times: Times::instant(end_ms),
            options: &options,
            registered: self.registered,
            memory: Arc::clone(&self.memory),
            check: None,
        };

        let (context, evaluated) = Box::pin(run.run_with_retries(tree, &lowered)).await?;
        let (Value::Matrix(series), _) = evaluated? else { unreachable!("samples are a matrix") };
        Ok((series, context.take_result_memory(), context.annotations.list()))
    }
}

/// Merges requests with the same matchers and overlapping time ranges into one selector each.
fn selectors(mut requests: Vec<SelectRequest>) -> Vec<RemoteSelector> {
    requests.retain(|request| !request.range.is_empty());
    requests.sort_by_key(|request| request.range.start_ms);
    let mut selectors: Vec<RemoteSelector> = Vec::new();
    for SelectRequest { matchers, range, .. } in requests {
        let same = |known: &&mut RemoteSelector| known.matchers == matchers && known.range.overlaps(range);
        match selectors.iter_mut().find(same) {
            Some(known) => known.range = known.range.union(range),
            None => selectors.push(RemoteSelector { matchers, range }),
        }
    }
    selectors
}
