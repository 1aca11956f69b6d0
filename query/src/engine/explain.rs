//! Query explanation: the operator tree with estimated output sizes and, if the query is run, measured ones.

mod tree;
mod view;

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use pharos_memory::MemoryKind;
use pharos_model::duration::format_ms;
use pharos_model::{TenantId, TimestampMs};

use self::tree::{Read, Tree, reads};
use super::admission::over_time;
use super::partitions::Assignment;
use super::run::{PlannedQuery, QueryRun};
use super::{Engine, Expression, QueryOptions, QueryRange, Times};
use crate::distributed::{WorkerId, estimate_on_worker};
use crate::error::QueryError;
use crate::exec::context::PHASE_EVALUATION;
use crate::exec::{OperatorTotals, QueryContext, raw_request};
use crate::lower::Lowered;
use crate::plan::PlanEstimate;
use crate::source::{Estimate, SelectRequest, estimate, partitions_of, scoped_requests};
use crate::value::{Series, Value};
use crate::warning::Warning;

/// A request to explain a query.
#[derive(Clone, Copy, Debug)]
pub struct ExplainRequest<'a> {
    pub text: &'a str,
    pub times: ExplainTimes,
    /// Whether to run the query and measure it.
    pub analyze: bool,
}

/// The evaluation times of the query to explain.
#[derive(Clone, Copy, Debug)]
pub enum ExplainTimes {
    Instant(TimestampMs),
    Range(QueryRange),
}

/// A query's plan and its annotations.
#[derive(Clone, Debug, PartialEq)]
pub struct Explanation {
    pub plan: Explained,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

/// An operator and its input operators.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Explained {
    pub operator: &'static str,
    pub detail: String,
    pub estimated: PlanEstimate,
    /// The measured output and time of the operator. `None` unless the query was run.
    pub measured: Option<OperatorTotals>,
    /// The statistics per worker. Empty for operators that run on the coordinator.
    pub workers: Vec<OnWorker>,
    pub children: Vec<Explained>,
}

/// The statistics of an operator on one worker.
#[derive(Clone, Debug, PartialEq)]
pub struct OnWorker {
    pub worker: WorkerId,
    pub estimated: PlanEstimate,
    pub measured: Option<OperatorTotals>,
}

impl Engine {
    /// Plans an expression and, if requested, runs it within the usual query limits. Dropping the future cancels it.
    pub fn explain<'a>(
        &'a self,
        tenant: &'a TenantId,
        request: ExplainRequest<'a>,
        options: QueryOptions,
    ) -> BoxFuture<'a, Result<Explanation, QueryError>> {
        Box::pin(async move {
            let times = match request.times {
                ExplainTimes::Instant(at) => Times::instant(at),
                ExplainTimes::Range(range) => Times::range(range),
            };
            let (registered, options) = self.begin(tenant, request.text, times, options);
            let memory = Arc::new(self.options.memory.account(MemoryKind::Query));
            let expression = Expression::text(request.text);
            let run = QueryRun {
                engine: self,
                tenant,
                expression,
                times,
                options: &options,
                registered: &registered,
                memory,
                check: None,
            };

            let explained = async {
                if let Some(view) = run.global_view()? {
                    let explained =
                        tokio::time::timeout_at(registered.ends, run.explain_view(view, request.analyze)).await;
                    return explained.map_err(over_time(PHASE_EVALUATION))?;
                }
                let _turn = self.turn(&registered, tenant).await?;
                let explained = tokio::time::timeout_at(registered.ends, run.explain(request.analyze)).await;
                explained.map_err(over_time(PHASE_EVALUATION))?
            };

            let explained = registered.listed.unless_canceled(explained).await;
            registered.listed.set_outcome(explained.as_ref().map(|_| 0));
            explained
        })
    }
}

impl QueryRun<'_> {
    /// Explains the query, with the retries of a normal query.
    async fn explain(&self, analyze: bool) -> Result<Explanation, QueryError> {
        let (_, lowered) = self.lowered().await?;
        let mut plan = self.read_plan(&lowered.query);
        let mut assignment = self.assign(&plan, &lowered.query)?;
        loop {
            match self.explain_on(&lowered, assignment, analyze).await {
                Err(error) => assignment = plan.retry(error, |plan| self.assign(plan, &lowered.query)).await?,
                explained => return explained,
            }
        }
    }

    async fn explain_on(
        &self,
        lowered: &Lowered,
        assignment: Assignment,
        analyze: bool,
    ) -> Result<Explanation, QueryError> {
        let Assignment { partitions, snapshot } = assignment;
        let mut query = self.context(snapshot);
        // The plan that is shown should not depend on which series exist at the moment.
        query.empty_reads = Vec::new().into();
        query.measures = analyze;
        let query = Arc::new(query);

        self.registered.listed.set_context(&query);
        let _waiting = query.cancel_on_drop();
        lowered.annotations.iter().for_each(|annotation| query.annotations.add(annotation.clone()));

        self.catch_up(&query, &partitions).await?;
        let prepared = self.prepare(lowered.query.clone(), &query).await?;
        let estimates = try_join_all(self.reads(&prepared, &query).into_iter().map(|read| self.estimate(read))).await?;

        let started = self.now();
        let value = if analyze { Some(self.value(&prepared, &query).await?.0) } else { None };
        let took = self.now() - started;
        self.engine.metrics.read(&query);

        let plan = match &prepared {
            PlannedQuery::Rows(rows) => {
                Tree { estimates: estimates.into(), sources: Vec::new(), analyze }.of(&rows.physical)
            }
            other => {
                let estimated = estimates.into_iter().fold(PlanEstimate::default(), PlanEstimate::plus);
                leaf(other, estimated, value.as_ref().map(|value| (value, took)))
            }
        };

        let (warnings, infos) = query.annotations.render(self.expression.text);
        Ok(Explanation { plan, warnings, infos })
    }

    /// Returns the select requests that a query sends to its source.
    pub(super) fn requests(&self, prepared: &PlannedQuery, query: &QueryContext) -> Vec<SelectRequest> {
        self.reads(prepared, query).into_iter().map(|read| read.request).collect()
    }

    /// Returns the query's reads in plan order.
    fn reads(&self, prepared: &PlannedQuery, query: &QueryContext) -> Vec<Read> {
        match prepared {
            PlannedQuery::Rows(rows) => reads(&rows.physical, self.tenant),
            PlannedQuery::Raw { selector, range, .. } => {
                let request = raw_request(selector, *range, self.times.start_ms, self.tenant);
                let read = |share| Read { request: request.clone(), share };
                match &query.snapshot {
                    Some(snapshot) => {
                        let shares = snapshot.divide(partitions_of(&*query.source, &request));
                        shares.into_iter().map(|share| read(Some(share))).collect()
                    }
                    None => vec![read(None)],
                }
            }
            PlannedQuery::Text(_) | PlannedQuery::Nothing => Vec::new(),
        }
    }

    async fn estimate(&self, read: Read) -> Result<PlanEstimate, QueryError> {
        let Some(scope) = self.scope() else { return self.estimate_of_tenant(read).await };
        let mut sum = PlanEstimate::default();
        for (_, request) in scoped_requests(scope, &read.request) {
            sum = sum.plus(self.estimate_of_tenant(Read { request, share: read.share.clone() }).await?);
        }
        Ok(sum)
    }

    async fn estimate_of_tenant(&self, read: Read) -> Result<PlanEstimate, QueryError> {
        let Read { request, share } = read;
        let Estimate { series, samples, bytes } = match (share, &self.engine.workers) {
            (Some(share), Some(workers)) => estimate_on_worker(&*workers.channels, &share, request).await?,
            _ => {
                let source = self.options.source.as_deref().unwrap_or(&*self.engine.source);
                let units: Vec<_> = partitions_of(source, &request).collect();
                estimate(source, &units, &request).await?
            }
        };
        Ok(PlanEstimate { series, samples, bytes })
    }
}

/// Returns the explanation of a query that has no operators.
fn leaf(prepared: &PlannedQuery, estimated: PlanEstimate, result: Option<(&Value, Duration)>) -> Explained {
    let measured = result.map(|(value, took)| OperatorTotals { figures: figures(value), seconds: took.as_secs_f64() });
    let (operator, detail) = match prepared {
        PlannedQuery::Raw { selector, range, .. } => {
            ("Samples", format!("[{}]{}", format_ms(range.range_ms), selector.shift))
        }
        PlannedQuery::Text(_) => ("Text", String::new()),
        PlannedQuery::Nothing | PlannedQuery::Rows(_) => ("Empty", "no step to evaluate".into()),
    };
    Explained { operator, detail, estimated, measured, ..Explained::default() }
}

fn figures(value: &Value) -> PlanEstimate {
    let Value::Matrix(list) = value else { return PlanEstimate::default() };
    let of_series = |series: &Series| {
        let histograms = series.histograms.iter().map(|sample| &sample.histogram);
        let weight: usize = histograms.clone().map(|histogram| histogram.size_in_samples()).sum();
        let bytes: usize = histograms.map(|histogram| histogram.size_bytes()).sum();
        let floats = series.samples.len();
        (floats + weight, series.labels.as_bytes().len() + size_of_val(series.samples.as_slice()) + bytes)
    };
    list.iter().map(of_series).fold(PlanEstimate::default(), |sum, (samples, bytes)| PlanEstimate {
        series: sum.series + 1,
        samples: sum.samples + samples as u64,
        bytes: sum.bytes + bytes as u64,
    })
}

#[cfg(test)]
mod tests;
