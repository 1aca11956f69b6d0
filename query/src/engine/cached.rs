//! Range query evaluation through the results cache. It uses the cached steps, evaluates the missing ones, and caches
//! the steps that are not expected to change.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_memory::{Account, MemoryBudget, MemoryKind, Reclaimable};
use pharos_model::{TimeRange, TimestampMs};
use pharos_promql::Expr;

use super::run::QueryRun;
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::plan::{Plan, Query, passes};
use crate::resolution::Resolution;
use crate::results_cache::store::{extent_bytes, retained_range};
use crate::results_cache::{
    Entry, Extent, ExtentStore, InputRange, Key, Metrics, Outcome, Steps, extents, is_of_each_step, reach_of,
};
use crate::value::Value;

/// Steps that depend on samples younger than this are not cached, because such samples are still arriving. Correctness
/// does not depend on this delay, since changes are tracked however late they arrive and for any out-of-order window.
/// But each change invalidates the cached steps for its time.
const SETTLED_AFTER_MS: i64 = 5 * 60_000;
/// Queries further than this from the epoch are not cached. No real query gets there, and time arithmetic within this
/// bound cannot overflow.
const TIME_MAX_MS: i64 = i64::MAX / 4;
/// Maximum number of gaps that are evaluated separately. If there are more, the whole range from the first gap to the
/// last is evaluated.
const GAPS_MAX: usize = 2;

/// The cached results by query key. The lock is held only to access the entries, never during evaluation.
#[derive(Debug)]
pub(super) struct ResultsCache {
    store: Mutex<ExtentStore>,
    memory: Account,
    metrics: Metrics,
}

impl ResultsCache {
    /// Creates a cache that is charged to the query memory budget and evicts entries when queries need the memory.
    pub(super) fn new(bytes_max: usize, budget: &MemoryBudget, metrics: Metrics) -> Arc<Self> {
        let memory = budget.account(MemoryKind::ResultsCache);
        let cache = Arc::new(Self { store: Mutex::new(ExtentStore::new(bytes_max)), memory, metrics });
        let weak = Arc::downgrade(&cache);
        budget.set_cache(weak);
        cache
    }

    /// Inserts an entry, replacing the previous one for the key. Evicts entries if the memory budget cannot cover the
    /// growth.
    fn insert(&self, key: Key, entry: Entry) {
        let mut store = self.store.lock();
        let before = store.bytes();
        let mut evicted = store.insert(key, entry);
        if let Some(more) = store.bytes().checked_sub(before)
            && self.memory.try_grow(more).is_err()
        {
            evicted += store.evict(more);
        }
        self.memory.shrink(before.saturating_sub(store.bytes()));
        self.metrics.holds(store.bytes(), evicted);
    }
}

impl Reclaimable for ResultsCache {
    fn reclaim(&self, bytes: usize) -> usize {
        let given = {
            let mut store = self.store.lock();
            let before = store.bytes();
            let evicted = store.evict(bytes);
            self.metrics.holds(store.bytes(), evicted);
            before - store.bytes()
        };
        self.memory.shrink(given);
        given
    }
}

/// A query whose result can be cached per step.
struct CacheableQuery {
    key: Key,
    /// The plan after the rewrite passes.
    plan: Plan,
    reach: InputRange,
    steps: Steps,
    /// The time up to which samples are old enough that they are not expected to change.
    until_ms: TimestampMs,
    /// The steps that may be cached, because they depend only on samples up to `until_ms`.
    settled: Steps,
}

impl QueryRun<'_> {
    /// Returns the query result and the time spent sorting it.
    pub(super) async fn evaluate_with_cache(
        &self,
        tree: &Expr,
        query: Query,
        context: &Arc<QueryContext>,
    ) -> Result<(Value, Duration), QueryError> {
        if let Some(cache) = &self.engine.results_cache
            && self.times.step_ms.is_some()
        {
            if let Some(cacheable) = self.cacheable(tree, &query) {
                return self.evaluate_cached(cache, cacheable, context).await;
            }
            self.engine.metrics.results_cache.count_request(Outcome::Bypass);
        }

        if context.slice_ms.is_some()
            && let Query::Rows(plan) = &query
            && let Some(steps) = Steps::of(&self.times.grid())
        {
            let plan = passes::rewrite(plan.clone());
            let (extent, sorting) = Box::pin(self.evaluate_steps(&plan, steps, context)).await?;
            return Ok((Value::Matrix(Arc::unwrap_or_clone(extent.series)), sorting));
        }

        self.value(&self.prepare(query, context).await?, context).await
    }

    fn cacheable(&self, tree: &Expr, query: &Query) -> Option<CacheableQuery> {
        let Query::Rows(plan) = query else { return None };
        // A query with a single step is not cached, because `step()` returns a different value for it.
        let has_steps = self.times.start_ms < self.times.end_ms;
        let is_exact = matches!(self.options.resolution, Resolution::Raw | Resolution::Auto);
        if !is_exact || self.options.bypass_cache || self.options.per_step_stats || !has_steps || !is_of_each_step(tree)
        {
            return None;
        }

        let plan = passes::rewrite(plan.clone());
        let reach = reach_of(&plan)?;
        let steps = Steps::of(&self.times.grid())?;
        if steps.first_ms < -TIME_MAX_MS || steps.last_ms > TIME_MAX_MS {
            return None;
        }

        let until_ms = self.engine.clock.now_ms().saturating_sub(SETTLED_AFTER_MS);
        let settled = steps.until(reach.stable_until(until_ms)?)?;

        let settings = self.settings();
        let key = Key {
            tenant: self.tenant.clone(),
            matchers: self.enforced_matchers(&reach, steps)?,
            expr: tree.to_string(),
            step_ms: steps.step_ms,
            phase_ms: steps.first_ms.rem_euclid(steps.step_ms),
            lookback_ms: settings.lookback_ms,
            subquery_step_ms: settings.subquery_step_ms,
            use_start_timestamps: settings.use_start_timestamps,
        };

        Some(CacheableQuery { key, plan, reach, steps, until_ms, settled })
    }

    /// Returns the enforced matchers for the cache key, or `None` if results in the query's scope cannot be cached.
    fn enforced_matchers(&self, reach: &InputRange, steps: Steps) -> Option<String> {
        let Some(scope) = &self.options.scope else { return Some(String::new()) };
        let [only] = scope.tenants() else { return None };
        // The oldest readable sample moves with the clock, and so do the results of the steps that reach it.
        let too_old = scope.oldest_ms.get(&only.tenant).map(|oldest_ms| TimeRange::new(TimestampMs::MIN, *oldest_ms));
        let is_cut = too_old.and_then(|old| reach.steps_of(old)).is_some_and(|cut| cut.overlaps(range_of(steps)));
        let matchers: Vec<String> = only.matchers.iter().map(ToString::to_string).collect();
        (only.tenant == *self.tenant && !is_cut).then(|| matchers.join(","))
    }

    async fn evaluate_cached(
        &self,
        cache: &ResultsCache,
        cacheable: CacheableQuery,
        context: &Arc<QueryContext>,
    ) -> Result<(Value, Duration), QueryError> {
        let CacheableQuery { key, plan, reach, steps, until_ms, settled } = cacheable;
        let before = cache.store.lock().get(&key);
        let since = before.as_ref().map(|entry| &entry.basis);
        let known = before.as_ref().map_or_else(Vec::new, |entry| entry.extents.clone());

        // A dashboard usually lacks only its newest steps. They are needed whatever has changed, so the check can go
        // with their fragments.
        let mut computed = Vec::new();
        let mut sorting = Duration::ZERO;
        let tracked = if context.bundles_fragments
            && let &[gap] = missing_ranges(&known, steps).as_slice()
            && let Some(check) = self.check_on_workers(context, until_ms, since).map(Arc::new)
        {
            let run = QueryRun { check: Some(Arc::clone(&check)), memory: Arc::clone(&self.memory), ..*self };
            let (extent, sorted_in) = Box::pin(run.evaluate_steps(&plan, gap, context)).await?;
            computed.push(extent);
            sorting += sorted_in;
            check.outcome().expect("the first plan has made the check").clone()
        } else {
            self.changes_since(context, &plan, until_ms, since).await?
        };

        let gone = tracked.changed.iter().filter_map(|samples| reach.steps_of(*samples));
        let known = gone.fold(known, extents::without);

        let gaps = missing_ranges(&known, steps);
        let known = gaps.iter().fold(known, |known, gap| extents::without(known, range_of(*gap)));
        let used = extents::within(&known, steps);
        self.count(&used, &gaps);
        let left: Vec<Steps> = gaps.iter().flat_map(|gap| extents::missing(&computed, *gap)).collect();
        for gap in left {
            let (extent, sorted_in) = self.evaluate_steps(&plan, gap, context).await?;
            computed.push(extent);
            sorting += sorted_in;
        }

        // Results with annotations are not cached, because annotations cannot be attributed to steps.
        if context.annotations.is_empty() {
            let fresh: Vec<_> = computed.iter().filter_map(|extent| until(extent, settled.last_ms)).collect();
            if !fresh.is_empty() {
                let extents = extents::joined(extents::within_range(known, retained_range(steps)), fresh);
                cache.insert(key, Entry { basis: tracked.basis, extents });
            }
        }
        let started = self.now();
        // The computed series are already charged to the query. Those from the cache are copied, so charge them here.
        let copied = used.iter().map(extent_bytes).sum();
        context
            .hold_for_result(copied)
            .map_err(|error| QueryError::from_datafusion(&error, context.limits.memory_bytes_max))?;
        let series = extents::into_series(used.into_iter().chain(computed).collect());
        Ok((Value::Matrix(series), sorting + (self.now() - started)))
    }

    fn count(&self, used: &[Extent], gaps: &[Steps]) {
        let metrics = &self.engine.metrics.results_cache;
        metrics.count_request(match (used, gaps) {
            (_, []) => Outcome::Hit,
            ([], _) => Outcome::Miss,
            _ => Outcome::Partial,
        });
        let cached_steps = used.iter().map(|extent| extent.steps.grid().n).sum();
        metrics.count_steps(cached_steps, gaps.iter().map(|gap| gap.grid().n).sum());
    }
}

/// Returns the step ranges that must be evaluated.
fn missing_ranges(known: &[Extent], steps: Steps) -> Vec<Steps> {
    let missing = extents::missing(known, steps);
    match (missing.first(), missing.last()) {
        (Some(first), Some(last)) if missing.len() > GAPS_MAX => vec![Steps { last_ms: last.last_ms, ..*first }],
        _ => missing,
    }
}

fn range_of(steps: Steps) -> TimeRange {
    TimeRange::new(steps.first_ms, steps.last_ms)
}

/// Returns the part of a range of results whose steps are at or before `until_ms`.
fn until(extent: &Extent, until_ms: TimestampMs) -> Option<Extent> {
    Some(extents::cut(extent, extent.steps.until(until_ms)?))
}

#[cfg(test)]
mod tests;
