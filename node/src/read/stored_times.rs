//! Tells an import when the cluster has samples of some series, in a form that is far smaller than the samples.

use std::collections::BTreeMap;

use pharos_model::sample::is_stale;
use pharos_model::{Matcher, TenantId, TimeRange, TimestampMs};
use pharos_query::{QueryError, QueryOptions, Value};
use serde::{Deserialize, Serialize};

use super::index_query::IndexRequest;
use crate::App;

/// The ascending timestamps of each series, by the hash of its labels.
pub type StoredTimes = BTreeMap<u64, Vec<EvenTimes>>;

/// Evenly spaced timestamps: the first, their distance and their number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EvenTimes(TimestampMs, i64, i64);

impl EvenTimes {
    pub fn times(self) -> impl Iterator<Item = TimestampMs> {
        let Self(first_ms, step_ms, count) = self;
        (0..count).map(move |number| first_ms + number * step_ms)
    }
}

impl App {
    /// Returns false only if the tenant has no sample in the range.
    pub async fn may_have_samples(&self, tenant: &TenantId, range: TimeRange) -> Result<bool, QueryError> {
        let request = |memory| IndexRequest {
            tenant: tenant.clone(),
            matcher_sets: Vec::new(),
            range,
            limit: 1,
            memory,
            outage: None,
        };
        let (names, _memory) = self.lookups.run(tenant, |memory| self.node.label_names(request(memory))).await?;
        Ok(!names.is_empty())
    }

    /// Returns the times of the raw samples that the cluster itself stores, without staleness markers. Remote read
    /// endpoints and `max_query_lookback` have no effect, because they would make an import lose or double samples.
    pub async fn stored_times(
        &self,
        tenant: &TenantId,
        matchers: Vec<Matcher>,
        range: TimeRange,
    ) -> Result<StoredTimes, QueryError> {
        // A read that has already passed through this cluster goes to no other store.
        let read_path = self.node.cluster_id().to_owned();
        let options = QueryOptions { read_path, is_unobserved: true, ..QueryOptions::default() };
        let outcome = Box::pin(self.engine.samples(tenant, matchers, range, options)).await?;
        let Value::Matrix(matrix) = &outcome.value else { unreachable!("samples are a matrix") };

        let mut stored = StoredTimes::new();
        for series in matrix {
            let floats = series.samples.iter().filter(|sample| !is_stale(sample.value)).map(|sample| sample.ts);
            let histograms = series.histograms.iter().filter(|it| !is_stale(it.histogram.sum)).map(|it| it.ts);
            let mut times = Vec::from_iter(floats.chain(histograms));
            times.sort_unstable();
            stored.insert(series.labels.hash64(), runs(&times));
        }
        Ok(stored)
    }
}

fn runs(times: &[TimestampMs]) -> Vec<EvenTimes> {
    let mut runs: Vec<EvenTimes> = Vec::new();
    for &ts in times {
        match runs.last_mut() {
            Some(EvenTimes(first_ms, step_ms, count)) if *count == 1 || *first_ms + *count * *step_ms == ts => {
                *step_ms = (ts - *first_ms) / *count;
                *count += 1;
            }
            _ => runs.push(EvenTimes(ts, 0, 1)),
        }
    }
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_keep_every_timestamp() {
        let times = [5, 20, 35, 50, 66, 80, 95];
        assert_eq!(runs(&times), [EvenTimes(5, 15, 4), EvenTimes(66, 14, 2), EvenTimes(95, 0, 1)]);
        assert_eq!(Vec::from_iter(runs(&times).into_iter().flat_map(EvenTimes::times)), times);
    }
}
