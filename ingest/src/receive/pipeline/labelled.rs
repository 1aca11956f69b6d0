//! Appends samples that the node has computed itself, and therefore has by their labels, through the series cache.
//!
//! Labels take about fifty times the space of a sample, in the WAL and between nodes.

use std::sync::Arc;

use pharos_append::{AppendError, AppendOutcome, KnownSample, SampleBatch, SamplePosition, SeriesHandle};

use super::Receiver;

/// A batch that is sent for some of the caller's samples, with the caller's index of each.
struct Attempt {
    batch: SampleBatch,
    known: Vec<usize>,
    fresh: Vec<usize>,
}

impl Receiver {
    /// Appends the fresh samples and histograms of a batch, each by the handle of its series if that is cached. The
    /// outcome refers to the fresh samples of `batch`, and has no handles.
    pub async fn append_labelled(&self, batch: &SampleBatch) -> Result<AppendOutcome, AppendError> {
        self.maintain_cache();
        let tenant_key = self.label_hasher.hash(batch.tenant.as_str().as_bytes());
        let keys: Vec<u128> =
            batch.fresh.iter().map(|fresh| self.label_hasher.hash(fresh.labels.as_bytes()) ^ tenant_key).collect();
        let mut handles = Vec::new();
        self.cache.resolve(&keys, &mut handles);

        let mut attempt = Attempt::new(batch, handles.into_iter().enumerate());
        let mut total = AppendOutcome::default();
        // The loop repeats only for samples with stale handles. They are resent by labels, which cannot be stale.
        while !(attempt.known.is_empty() && attempt.fresh.is_empty()) {
            let Attempt { batch: sent, known, fresh } = attempt;
            let outcome = self.sink.append(Arc::new(sent)).await?;
            let new_handles = fresh.iter().zip(outcome.handles).filter_map(|(at, handle)| Some((keys[*at], handle?)));
            self.cache.insert(&new_handles.collect::<Vec<_>>());

            total.rejected.extend(outcome.rejected.into_iter().map(|(position, reason)| match position {
                SamplePosition::Known(at) => (SamplePosition::Fresh(known[at]), reason),
                SamplePosition::Fresh(at) => (SamplePosition::Fresh(fresh[at]), reason),
            }));
            total.duplicates += outcome.duplicates;
            total.memory_refusal = total.memory_refusal.or(outcome.memory_refusal);
            total.limit_refusal = total.limit_refusal.or(outcome.limit_refusal);

            let mut stale: Vec<usize> = outcome.unknown_handles.into_iter().map(|at| known[at]).collect();
            stale.sort_unstable();
            attempt = Attempt::new(batch, stale.into_iter().map(|at| (at, None)));
        }

        total.rejected.sort_by_key(|(position, _)| *position);
        Ok(total)
    }
}

impl Attempt {
    /// Takes the samples of `all` at the given ascending indexes, each with its handle if it has one.
    fn new(all: &SampleBatch, samples: impl Iterator<Item = (usize, Option<SeriesHandle>)>) -> Self {
        let mut batch =
            SampleBatch { tenant: all.tenant.clone(), in_order_only: all.in_order_only, ..SampleBatch::default() };
        let mut known = Vec::new();
        let mut fresh = Vec::new();

        for (at, handle) in samples {
            let histogram = all.histograms.fresh.binary_search_by_key(&at, |(at, _)| *at).ok();
            let histogram = histogram.map(|found| all.histograms.fresh[found].1.clone());
            let labelled = &all.fresh[at];
            if let Some(series) = handle {
                batch.histograms.known.extend(histogram.map(|histogram| (known.len(), histogram)));
                batch.known.push(KnownSample { series, ts: labelled.sample.ts, value: labelled.sample.value });
                known.push(at);
            } else {
                batch.histograms.fresh.extend(histogram.map(|histogram| (fresh.len(), histogram)));
                batch.fresh.push(labelled.clone());
                fresh.push(at);
            }
        }

        Self { batch, known, fresh }
    }
}

#[cfg(test)]
mod tests {
    use async_trait::async_trait;
    use parking_lot::Mutex;
    use pharos_append::{FreshSample, RejectReason, Sink};
    use pharos_model::clock::ManualClock;
    use pharos_model::{LabelSet, Sample, TenantId};
    use prometheus::Registry;

    use super::*;
    use crate::receive::{MetadataStore, Metrics, ReceiverConfig};

    /// A store that rejects negative values, and whose handles are indexes into `series`.
    #[derive(Debug, Default)]
    struct Store {
        series: Mutex<Vec<Option<String>>>,
        /// The series of each stored sample, followed by `*` if it came with its labels.
        stored: Mutex<Vec<String>>,
    }

    #[async_trait]
    impl Sink for Store {
        async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
            let mut series = self.series.lock();
            let mut outcome = AppendOutcome::default();
            for (at, known) in batch.known.iter().enumerate() {
                match &series[known.series.0 as usize] {
                    None => outcome.unknown_handles.push(at),
                    Some(_) if known.value < 0.0 => {
                        outcome.rejected.push((SamplePosition::Known(at), RejectReason::OutOfOrder))
                    }
                    Some(name) => self.stored.lock().push(name.clone()),
                }
            }
            for (at, fresh) in batch.fresh.iter().enumerate() {
                if fresh.sample.value < 0.0 {
                    outcome.rejected.push((SamplePosition::Fresh(at), RejectReason::OutOfOrder));
                    outcome.handles.push(None);
                    continue;
                }
                let name = format!("{}/{}", batch.tenant, fresh.labels.get_or_empty("name"));
                self.stored.lock().push(format!("{name}*"));
                outcome.handles.push(Some(SeriesHandle(series.len() as u64)));
                series.push(Some(name));
            }
            Ok(outcome)
        }
    }

    fn receiver() -> (Arc<Receiver>, Arc<Store>) {
        let store = Arc::new(Store::default());
        let metrics = Metrics::register(&Registry::new()).unwrap();
        let metadata = Arc::new(MetadataStore::new(0));
        (Receiver::new(ReceiverConfig::new(1), store.clone(), metadata, Arc::new(ManualClock::at(0)), metrics), store)
    }

    /// Appends a sample for each name, and returns the indexes of the rejected ones.
    async fn append(receiver: &Receiver, tenant: &str, samples: &[(&str, f64)]) -> Vec<SamplePosition> {
        let fresh = samples.iter().map(|(name, value)| FreshSample {
            labels: LabelSet::from_pairs([("name", *name)]),
            sample: Sample { ts: 1, value: *value },
        });
        let tenant = TenantId::new(tenant).unwrap();
        let batch = SampleBatch { tenant, fresh: fresh.collect(), ..SampleBatch::default() };
        let outcome = receiver.append_labelled(&batch).await.unwrap();
        outcome.rejected.into_iter().map(|(position, _)| position).collect()
    }

    #[tokio::test]
    async fn labels_are_sent_once_for_each_series_of_each_tenant() {
        let (receiver, store) = receiver();
        append(&receiver, "one", &[("a", 1.0)]).await;
        append(&receiver, "one", &[("b", 1.0), ("a", 1.0)]).await;
        append(&receiver, "two", &[("a", 1.0)]).await;
        assert_eq!(*store.stored.lock(), ["one/a*", "one/a", "one/b*", "two/a*"]);
    }

    #[tokio::test]
    async fn a_stale_handle_is_replaced_and_rejections_keep_their_indexes() {
        let (receiver, store) = receiver();
        append(&receiver, "one", &[("a", 1.0), ("b", 1.0), ("c", 1.0)]).await;
        store.stored.lock().clear();
        store.series.lock()[..2].fill(None);
        let rejected = append(&receiver, "one", &[("d", -1.0), ("a", 1.0), ("b", -1.0), ("c", -1.0)]).await;
        assert_eq!(rejected, [0, 2, 3].map(SamplePosition::Fresh));
        append(&receiver, "one", &[("a", 1.0)]).await;
        assert_eq!(*store.stored.lock(), ["one/a*", "one/a"]);
    }
}
