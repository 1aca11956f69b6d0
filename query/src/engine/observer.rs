//! Tells the node which selectors are read and how long queries run, and lets it warn about the selectors.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use pharos_model::{Matcher, ReadScope, TenantId, TimeRange, TimestampMs};

use super::run::QueryRun;
use super::{Engine, QueryOptions};
use crate::plan::classic::stored_matchers;
use crate::plan::{Op, Plan, Query, Scan};
use crate::warning::Warning;

/// The kind of request that reads series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    #[default]
    Query,
    Sql,
    Rule,
    /// A backtest or a backfill.
    Replay,
    RemoteRead,
    Federation,
    Exemplars,
    /// A lookup of labels or series.
    Lookup,
}

impl Reader {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Sql => "sql",
            Self::Rule => "rule",
            Self::Replay => "backtest",
            Self::RemoteRead => "remote_read",
            Self::Federation => "federation",
            Self::Exemplars => "exemplars",
            Self::Lookup => "lookup",
        }
    }
}

/// Sees the selectors of each query before it runs, even if the results cache then serves it. It must not block.
pub trait ReadObserver: fmt::Debug + Send + Sync {
    /// Returns `false` while [`Self::observe`] would do nothing.
    fn is_active(&self) -> bool;

    /// Returns warnings for the result.
    fn observe(&self, scope: &ReadScope, reader: Reader, selectors: &[&[Matcher]]) -> Vec<Warning>;

    /// Returns `false` while [`Self::observe_times`] would return nothing.
    fn lacks_history(&self) -> bool;

    /// Returns warnings about the samples in `range` that are not stored yet. With `newest_at`, the read needs only the
    /// newest samples as of that time or later.
    fn observe_times(&self, scope: &ReadScope, range: TimeRange, newest_at: Option<TimestampMs>) -> Vec<Warning>;

    /// Learns that a query has held a concurrency slot for this long, whatever its outcome.
    fn ran(&self, _tenant: &TenantId, _duration: Duration) {}
}

impl Engine {
    /// Passes the selectors to the observer, and returns its warnings.
    pub(super) fn observe<'a>(
        &self,
        tenant: &TenantId,
        options: &QueryOptions,
        selectors: impl FnOnce() -> Vec<&'a [Matcher]>,
    ) -> Vec<Warning> {
        let observer = self.observer.as_ref().filter(|it| !options.is_unobserved && it.is_active());
        let Some(observer) = observer else { return Vec::new() };
        match &options.scope {
            Some(scope) => observer.observe(scope, options.reader, &selectors()),
            None => observer.observe(&ReadScope::of(tenant.clone()), options.reader, &selectors()),
        }
    }
}

impl QueryRun<'_> {
    /// The selectors come from the plan, because the syntax tree lacks the one that `info()` implies.
    pub(super) fn observe(&self, query: &Query) -> Vec<Warning> {
        let written = || match query {
            Query::Rows(plan) | Query::Subquery { inner: plan, .. } => with_selectors(Vec::new(), plan),
            Query::Raw { selector, .. } => vec![&selector.matchers[..]],
            Query::Text(_) => Vec::new(),
        };
        if !self.engine.options.histograms_as_classic {
            return self.engine.observe(self.tenant, self.options, written);
        }

        let stored: Vec<_> = written().into_iter().map(stored_matchers).collect();
        self.engine.observe(self.tenant, self.options, || stored.iter().map(Vec::as_slice).collect())
    }

    /// This must precede the read, or history that arrives in between would hide that the read lacks it.
    pub(super) fn history_warnings(&self, query: &Query) -> BTreeSet<Warning> {
        let observer = self.engine.observer.as_ref().filter(|it| !self.options.is_unobserved && it.lacks_history());
        let Some(observer) = observer else { return BTreeSet::new() };
        let scope = self.options.scope.clone().unwrap_or_else(|| ReadScope::of(self.tenant.clone()));

        let mut warnings = BTreeSet::new();
        for request in self.first_requests(query) {
            let TimeRange { start_ms, end_ms } = request.range;
            let range = TimeRange::new(start_ms, end_ms.max(self.times.end_ms));
            warnings.extend(observer.observe_times(&scope, range, request.newest_only.then_some(end_ms)));
        }
        warnings
    }
}

fn with_selectors<'a>(mut found: Vec<&'a [Matcher]>, plan: &'a Plan) -> Vec<&'a [Matcher]> {
    if let Op::Scan(Scan { selector, .. }) | Op::Raw { selector, .. } = &plan.op {
        found.push(&selector.matchers);
    }
    plan.inputs.iter().fold(found, with_selectors)
}
