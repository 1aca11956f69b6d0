//! Applies a [`ReadScope`] to the requests to remote stores, and to their responses.

use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, ReadScope, TenantScope, TimestampMs};

use super::remote_stores::{RemoteMemory, RemoteSelector, RemoteSeries, RemoteStores};
use crate::error::QueryError;
use crate::value::Series;

/// One tenant of a scope.
#[derive(Clone, Copy, Debug)]
pub struct RemoteScope<'a> {
    pub scope: &'a ReadScope,
    pub part: &'a TenantScope,
}

impl RemoteScope<'_> {
    /// Returns the selector to send to the tenant's stores, or `None` if it can match nothing.
    pub fn selector(self, requested: &RemoteSelector) -> Option<RemoteSelector> {
        let matchers = self.scope.matchers(self.part, &requested.matchers)?;
        Some(RemoteSelector { matchers, range: self.scope.range(&self.part.tenant, requested.range)? })
    }

    /// Returns the labels that the caller sees, or `None` if the store has ignored an enforced matcher.
    pub fn labels(self, remote: LabelSet) -> Option<LabelSet> {
        all_match(&self.part.matchers, &remote).then(|| self.scope.labels(&self.part.tenant, remote))
    }

    fn series(self, remote: Series) -> Option<Series> {
        let Series { labels, mut samples, mut histograms, start_timestamps } = remote;
        let oldest_ms = self.scope.oldest_ms.get(&self.part.tenant).copied().unwrap_or(TimestampMs::MIN);
        samples.retain(|sample| sample.ts >= oldest_ms);
        histograms.retain(|sample| sample.ts >= oldest_ms);
        Some(Series { labels: self.labels(labels)?, samples, histograms, start_timestamps })
    }
}

/// Runs [`RemoteStores::read`] for each tenant of a scope.
pub(crate) async fn read_in_scope(
    stores: &dyn RemoteStores,
    scope: &ReadScope,
    read_path: &str,
    selectors: &[RemoteSelector],
    memory: &RemoteMemory,
) -> Result<RemoteSeries, QueryError> {
    let mut all = RemoteSeries::none(selectors.len());
    for part in scope.tenants() {
        let remote = RemoteScope { scope, part };
        let (positions, own): (Vec<usize>, Vec<RemoteSelector>) =
            selectors.iter().enumerate().filter_map(|(at, requested)| Some((at, remote.selector(requested)?))).unzip();

        let read = stores.read(&part.tenant, read_path, &own, memory).await?;
        all.warnings.extend(read.warnings);
        all.missing_recent = all.missing_recent.or(read.missing_recent);
        for (at, of_stores) in positions.into_iter().zip(read.series) {
            for of_store in of_stores {
                all.series[at].push(of_store.into_iter().filter_map(|series| remote.series(series)).collect());
            }
        }
    }

    Ok(all)
}
