//! Tests queries that are planned with an outdated layout.

use std::sync::atomic::AtomicU64;

use super::*;

/// A source that prunes to the wrong partition until it has waited for the metadata.
#[derive(Debug)]
struct Lagging {
    inner: MemorySource,
    epoch: AtomicU64,
}

#[async_trait]
impl SeriesSource for Lagging {
    fn partitions(&self) -> usize {
        self.inner.partitions()
    }

    fn partition_of(&self, era: usize, request: &SelectRequest) -> Option<PartitionId> {
        let PartitionId(right) = self.inner.partition_of(era, request)?;
        Some(PartitionId((right + u16::from(self.layout_epoch() == 0)) % self.partitions() as u16))
    }

    fn layout_epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    async fn refresh_layouts(&self) -> Result<(), ReadError> {
        self.epoch.store(1, Ordering::SeqCst);
        Ok(())
    }

    async fn catch_up(&self, _: &TenantId, _: &[PartitionId]) -> Result<(), ReadError> {
        self.refresh_layouts().await
    }

    async fn has_nothing(&self, units: &[ReadUnit], request: &SelectRequest) -> Result<bool, ReadError> {
        self.refresh_layouts().await?;
        self.inner.has_nothing(units, request).await
    }

    async fn select(
        &self,
        units: &[ReadUnit],
        request: &SelectRequest,
        projection: Projection,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        self.refresh_layouts().await?;
        self.inner.select(units, request, projection).await
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.inner.track_changes(tracked, since).await
    }
}

#[test]
fn an_outdated_layout_on_any_node_hides_no_series() {
    let inner = MemorySource::new(6);
    let labels = LabelSet::from_pairs([("__name__", "m"), ("instance", "i"), ("job", "j")]);
    inner.append(&labels, [Sample { ts: 0, value: 7.0 }]);
    let source = |epoch: u64| Arc::new(Lagging { inner: inner.clone(), epoch: AtomicU64::new(epoch) });
    for case @ (holder, own_epoch, other_epoch) in [("own", 0, 0), ("other", 0, 0), ("other", 0, 1), ("other", 1, 0)] {
        let placement = FixedPlacement { replicas: vec![vec![worker(holder)]; 6], local_worker: Some(worker("own")) };
        let workers = || InProcess::new([(worker("other"), Worker::new(source(other_epoch), clock(), 1))]);
        let engine = || {
            let options = EngineOptions { results_cache_bytes: 1 << 20, ..EngineOptions::default() };
            let engine = Engine::new(source(own_epoch), options, Arc::new(ManualClock::at(10_000_000))).unwrap();
            engine.with_workers(Arc::new(placement.clone()), Arc::new(workers())).unwrap()
        };
        let text = r#"scalar(m{job="j",instance="i"})"#;
        let outcome = block_on(engine().instant(&TenantId::anonymous(), text, 0, QueryOptions::default())).unwrap();
        assert_eq!(outcome.value, Value::Scalar(Sample { ts: 0, value: 7.0 }), "{case:?}");

        // The check of the results cache also probes the selector.
        let range = QueryRange { start_ms: 0, end_ms: 1_000, step: Duration::from_secs(1) };
        let outcome = block_on(engine().range(&TenantId::anonymous(), text, range, QueryOptions::default())).unwrap();
        let Value::Matrix(series) = outcome.value else { panic!() };
        assert_eq!(series[0].samples[0].value, 7.0, "{case:?}");
    }
}
