//! The limits on what a query reads. For several tenants, the strictest value of a limit that fails the
//! query applies. A limit that hides samples applies only to its own tenant.

use pharos_model::ReadScope;
use pharos_model::scope::FetchLimit;

use super::{CheckedQuery, LimitError, TenantLimits};

pub(super) const KEYS: [&str; 2] = [FetchLimit::Series.key(), FetchLimit::ChunkBytes.key()];

impl TenantLimits {
    /// Returns the scope with the limits of its tenants.
    pub fn limit_reads(&self, mut scope: ReadScope) -> ReadScope {
        let lower = |max: Option<u64>, other: Option<u64>| max.into_iter().chain(other).filter(|it| *it > 0).min();
        let mut limits = scope.limits;
        let now_ms = self.clock.now_ms();
        let mut oldest_ms = std::mem::take(&mut scope.oldest_ms);
        for part in scope.tenants() {
            let keys = self.of(&part.tenant);
            limits.series_max = lower(limits.series_max, keys.max_fetched_series_per_query);
            limits.chunk_bytes_max = lower(limits.chunk_bytes_max, keys.max_fetched_chunk_bytes_per_query);
            let lookback = keys.max_query_lookback.filter(|lookback| lookback.0 > 0);
            oldest_ms.extend(lookback.map(|it| (part.tenant.clone(), now_ms.saturating_sub(it.0))));
        }
        (scope.limits, scope.oldest_ms) = (limits, oldest_ms);
        scope
    }

    /// Runs [`Self::check_query`] for each tenant of a scope.
    pub fn check_scoped_query(&self, scope: &ReadScope, query: CheckedQuery<'_>) -> Result<(), LimitError> {
        scope.tenants().iter().try_for_each(|part| self.check_query(&part.tenant, query))
    }

    /// Counts a query that exceeded a limit.
    pub fn count_refusal(&self, limit: FetchLimit) {
        self.refused.with_label_values(&[limit.key()]).inc();
    }
}
