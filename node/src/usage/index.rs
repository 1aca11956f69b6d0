//! The lookups that the report and the preview make. They do not count as reads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use pharos_memory::Account;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Matcher, ReadScope, StringList, TenantId, TimeRange, TimestampMs};
use pharos_query::QueryError;

use super::Reads;
use crate::IndexRequest;

/// A series is active for this long after its newest sample.
const ACTIVE_MS: i64 = 20 * 60_000;

/// The series of one tenant that have samples in a range.
#[derive(Clone, Copy)]
pub(super) struct Index<'a> {
    pub reads: &'a Reads,
    pub tenant: &'a TenantId,
    pub range: TimeRange,
}

impl<'a> Index<'a> {
    pub(super) fn of_active_series(reads: &'a Reads, tenant: &'a TenantId) -> Self {
        Self { reads, tenant, range: TimeRange::new(reads.node.clock().now_ms() - ACTIVE_MS, TimestampMs::MAX) }
    }

    /// Returns the metric names of the matching series.
    pub(super) fn names(self, selector: Vec<Matcher>) -> BoxFuture<'a, Result<StringList, QueryError>> {
        async move {
            let find = |memory| self.reads.node.label_values(METRIC_NAME, self.request(&selector, memory));
            Ok(self.reads.lookups.run(self.tenant, find).await?.0)
        }
        .boxed()
    }

    /// Returns the matching series, sorted.
    pub(super) fn series(self, selector: Vec<Matcher>) -> BoxFuture<'a, Result<Vec<LabelSet>, QueryError>> {
        async move {
            let find = |memory| self.reads.node.series(self.request(&selector, memory));
            Ok(self.reads.lookups.run(self.tenant, find).await?.0)
        }
        .boxed()
    }

    /// Counts the matching series in the heads by their value of a label. Those without it have the empty value.
    pub(super) fn counts(
        self,
        label: &'a str,
        selector: Vec<Matcher>,
    ) -> BoxFuture<'a, Result<HashMap<String, u64>, QueryError>> {
        async move {
            let scope = ReadScope::of(self.tenant.clone());
            let names = [label.to_owned()];
            let index = self.reads.node.scoped(&scope);
            let count = |memory| index.label_counts(Some(&names[..]), self.request(&selector, memory));
            let (mut counts, _memory) = self.reads.lookups.run(self.tenant, count).await?;

            let mut values = counts.labels.remove(label).unwrap_or_default();
            let without = counts.series.saturating_sub(values.values().sum::<u64>());
            values.extend((without > 0).then(|| (String::new(), without)));
            Ok(values)
        }
        .boxed()
    }

    /// Returns the bytes of each metric in data files.
    pub(super) fn stored_bytes(self) -> BoxFuture<'a, Result<BTreeMap<String, u64>, QueryError>> {
        async move {
            let find = |memory| self.reads.node.stored_bytes(self.request(&[], memory));
            Ok(self.reads.lookups.run(self.tenant, find).await?.0)
        }
        .boxed()
    }

    fn request(self, selector: &[Matcher], memory: Arc<Account>) -> IndexRequest {
        let tenant = self.tenant.clone();
        let matcher_sets = vec![selector.to_vec()];
        IndexRequest { tenant, matcher_sets, range: self.range, limit: usize::MAX, memory, outage: None }
    }
}
