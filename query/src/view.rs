//! Views: read-only tenants whose series come from several sources, each of which adds its name as a label.
//! `docs/adr/0049-views.md` has the reasons.
//!
//! `split` divides an expression into the parts that the sources evaluate and the rest, `scope` prints those parts for
//! one source, `plan` lists the requests, and `combine` joins the responses. The engine sends the requests.
//!
//! Invariant: the series of two sources differ in the view's label, so no series spans sources.

mod split;

mod scope;

mod plan;

mod combine;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use pharos_model::{ReadScope, Sample, TenantId, TenantPattern};
use tokio::time::Instant;

pub(crate) use self::combine::{Part, combine, series_bytes};
pub(crate) use self::plan::{Request, ViewPlan};
pub use self::scope::SourceScope;
pub(crate) use self::split::Sums;
use crate::error::QueryError;
use crate::functions::Grid;
use crate::range::QueryRange;
use crate::source::RemoteMemory;
use crate::value::{HistogramSample, Point, QueryOutcome, Series, Value, VectorElement};
use crate::warning::{Warning, WarningKind};

/// Maximum number of tenants that the patterns of a view may match. A query sends requests to all of them at once.
const MATCHED_TENANTS_MAX: usize = 1_000;

/// A view with a source for each tenant that its patterns match, and a warning if some may be missing.
pub type ExpandedView = (Arc<View>, Option<Warning>);

/// The views that an engine serves: those of a cluster's document, or those of a test.
pub trait Views: fmt::Debug + Send + Sync {
    /// Returns the view with this name. It is called for every query, so it must be cheap.
    fn get(&self, name: &str) -> Option<Arc<View>>;

    /// Applies the view's patterns to the tenants that exist now. Without other tenants, there is nothing to add.
    fn expand(&self, view: Arc<View>, _allows_partial: bool) -> BoxFuture<'_, Result<ExpandedView, QueryError>> {
        Box::pin(async { Ok((view, None)) })
    }

    /// Adds the limits of a tenant that is a source.
    fn limit_reads(&self, scope: ReadScope) -> ReadScope;

    /// Fails if the limits of a tenant that is a source forbid a request. `range` is that of the caller's query, and
    /// `None` for an instant query.
    fn check_query<'a>(
        &'a self,
        tenant: &'a TenantId,
        text: &'a str,
        range: Option<QueryRange>,
    ) -> BoxFuture<'a, Result<(), String>>;

    /// Returns the view that a scope names. Fails if the scope also has other tenants.
    fn of_scope(&self, scope: &ReadScope) -> Result<Option<Arc<View>>, QueryError> {
        match scope.tenants().iter().find_map(|part| self.get(part.tenant.as_str())) {
            Some(view) if scope.is_cross_tenant() => {
                Err(QueryError::Execution(format!("view {} cannot be read together with other tenants", view.name)))
            }
            view => Ok(view),
        }
    }
}

#[derive(Clone, Debug)]
pub struct View {
    pub name: TenantId,
    /// The ID of the cluster. With the name, it identifies the view in a read path.
    pub cluster: String,
    /// The label whose value is the name of a series' source.
    pub label: String,
    /// It and `patterns` are both empty only if a restore has lost the view's definition.
    pub sources: Vec<ViewSource>,
    /// Each tenant that matches one becomes a source with its ID as the name, unless it already is a source.
    pub patterns: Vec<TenantPattern>,
}

#[derive(Clone, Debug)]
pub struct ViewSource {
    pub name: String,
    pub backend: Backend,
}

#[derive(Clone, Debug)]
pub enum Backend {
    /// A tenant of the engine that serves the view.
    Tenant(TenantId),
    Remote(Arc<dyn RemoteSource>),
}

/// Evaluates PromQL elsewhere: behind the Prometheus query API, or in another engine of a test.
pub trait RemoteSource: fmt::Debug + Send + Sync {
    /// Returns a complete result by the request's deadline, and charges it to `memory`.
    fn query<'a>(
        &'a self,
        request: SourceRequest<'a>,
        memory: &'a RemoteMemory,
    ) -> BoxFuture<'a, Result<SourceResponse, SourceError>>;
}

#[derive(Clone, Copy, Debug)]
pub struct SourceRequest<'a> {
    pub text: &'a str,
    /// The evaluation times. A single one means an instant query.
    pub grid: Grid,
    pub lookback: Duration,
    /// If this is `None`, the flags of the source decide.
    pub use_start_timestamps: Option<bool>,
    pub ends: Instant,
    /// The views and clusters that the query has passed through.
    pub read_path: &'a str,
}

/// The result of a request. An element of a vector is a series with one sample.
#[derive(Debug, Default)]
pub struct SourceResponse {
    pub series: Vec<Series>,
    pub warnings: Vec<Warning>,
    pub infos: Vec<String>,
}

#[derive(Debug)]
pub enum SourceError {
    /// The source gave no complete response. A retry may succeed.
    Unavailable(String),
    /// The source rejected the query, or its result cannot be used.
    Refused(String),
    /// This node has no memory for the response.
    Memory(QueryError),
}

impl View {
    /// Fails if the view has no definition, because an empty result would resolve alerts.
    pub fn check_defined(&self) -> Result<(), QueryError> {
        if !self.sources.is_empty() || !self.patterns.is_empty() {
            return Ok(());
        }
        let text = format!("the sources of view {} were not in the backup: push views.yml again", self.name);
        Err(QueryError::SourceUnavailable(text))
    }

    /// Returns the sources that are this tenant of the view's own cluster.
    pub fn sources_of<'a>(&'a self, tenant: &'a TenantId) -> Vec<SourceScope<'a>> {
        let names = self.names_of(tenant).chain(self.adds(tenant).then_some(tenant.as_str()));
        names.map(|source| SourceScope { label: &self.label, source, enforced: &[] }).collect()
    }

    /// Returns the view with the sources that its patterns select among `tenants`.
    pub fn with_matches(&self, tenants: BTreeSet<TenantId>) -> Result<Self, QueryError> {
        let matched: Vec<TenantId> = tenants.into_iter().filter(|tenant| self.adds(tenant)).collect();
        if matched.len() > MATCHED_TENANTS_MAX {
            let name = &self.name;
            let text = format!("the tenant_patterns of view {name} match more than {MATCHED_TENANTS_MAX} tenants");
            return Err(QueryError::Execution(text));
        }

        let mut view = self.clone();
        let source = |tenant: TenantId| ViewSource { name: tenant.to_string(), backend: Backend::Tenant(tenant) };
        view.sources.extend(matched.into_iter().map(source));
        Ok(view)
    }

    fn adds(&self, tenant: &TenantId) -> bool {
        self.patterns.iter().any(|pattern| pattern.matches(tenant.as_str())) && self.names_of(tenant).next().is_none()
    }

    fn names_of<'a>(&'a self, tenant: &'a TenantId) -> impl Iterator<Item = &'a str> {
        let is_own = move |source: &&ViewSource| matches!(&source.backend, Backend::Tenant(it) if it == tenant);
        self.sources.iter().filter(is_own).map(|source| source.name.as_str())
    }

    /// Returns the read path for the requests to the sources. Fails if the query has been here before.
    pub fn path_after(&self, read_path: &str) -> Result<String, QueryError> {
        let own = format!("{}:{}", self.cluster, self.name);
        if read_path.split(',').any(|passed| passed == own) {
            return Err(QueryError::Execution(format!("view {} is among its own sources", self.name)));
        }
        Ok(if read_path.is_empty() { own } else { format!("{read_path},{own}") })
    }

    /// Returns the warning for a result without a source that has failed, or an error if the caller needs all sources.
    pub fn leave_out(&self, source: &str, error: SourceError, allows_partial: bool) -> Result<Warning, QueryError> {
        let is_tolerated = allows_partial && !matches!(error, SourceError::Memory(_));
        let failure = self.failure(source, error);
        if is_tolerated { Ok(Warning::without_source(&failure)) } else { Err(failure) }
    }

    /// Returns the error of a query whose source has failed.
    pub fn failure(&self, source: &str, error: SourceError) -> QueryError {
        let described = |problem: String| format!("source {source} of view {}: {problem}", self.name);
        match error {
            SourceError::Unavailable(problem) => QueryError::SourceUnavailable(described(problem)),
            SourceError::Refused(problem) => QueryError::Execution(described(problem)),
            SourceError::Memory(error) => error,
        }
    }
}

impl SourceResponse {
    /// Converts the outcome of an engine, and charges it to `memory`.
    pub fn of_outcome(outcome: QueryOutcome, memory: &RemoteMemory) -> Result<Self, SourceError> {
        let series = match outcome.value {
            Value::Vector(elements) => elements.into_iter().map(series_of).collect(),
            Value::Matrix(series) => series,
            Value::Scalar(_) | Value::String { .. } => Vec::new(),
        };
        memory.try_grow(series_bytes(&series)).map_err(SourceError::Memory)?;
        Self { series, warnings: outcome.warnings, infos: outcome.infos }.if_complete()
    }

    /// Fails if the source lacks data that a retry may return.
    pub fn if_complete(self) -> Result<Self, SourceError> {
        // No retry returns samples that are lost, expired, dropped or hidden, so their warnings are passed on.
        let is_failure = |warning: &&Warning| {
            use WarningKind as K;
            matches!(warning.kind, K::Partial | K::RemoteStore | K::Importing | K::Truncated | K::Unknown)
        };
        match self.warnings.iter().find(is_failure) {
            Some(warning) => Err(SourceError::Unavailable(format!("its result may lack data: {warning}"))),
            None => Ok(self),
        }
    }
}

fn series_of(VectorElement { labels, ts, point }: VectorElement) -> Series {
    let mut series = Series { labels, ..Series::default() };
    match point {
        Point::Float(value) => series.samples = vec![Sample { ts, value }],
        Point::Histogram(histogram) => series.histograms = vec![HistogramSample { ts, histogram }],
    }
    series
}

/// Classifies the error of an engine that is a source.
impl From<QueryError> for SourceError {
    fn from(error: QueryError) -> Self {
        match &error {
            QueryError::Memory(_) => Self::Memory(error),
            QueryError::Parse(_)
            | QueryError::Execution(_)
            | QueryError::RemoteStore(_)
            | QueryError::TooManySamples { .. }
            | QueryError::MemoryLimit { .. }
            | QueryError::FetchLimit(_) => Self::Refused(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}
