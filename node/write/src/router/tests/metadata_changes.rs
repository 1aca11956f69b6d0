//! Tests that the shared routing of a tenant follows every change that affects it.

use pharos_cluster::generation::Generation;
use pharos_cluster::meta::{EraChange, LayoutChange, Topology};
use pharos_model::Era;
use pharos_model::layout::SpreadTarget;
use pharos_watch::Latest;

use super::*;

impl Bench {
    async fn routing(&self) -> Arc<TenantRouting> {
        self.router.route(&TenantId::anonymous()).await.unwrap().routing
    }

    fn topology(&self) -> Arc<Topology> {
        self.cluster.meta().topology().latest()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_share_a_routing_until_the_layout_epoch_rises() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let first = bench.routing().await;
    assert!(Arc::ptr_eq(&first, &bench.routing().await));

    bench.cluster.meta().change_layouts(LayoutChange::Advance { epoch: 1 }).await.unwrap();
    let second = bench.routing().await;
    assert_eq!((first.layout_epoch, second.layout_epoch), (0, 1));

    bench.router.route(&TenantId::new("other").unwrap()).await.unwrap();
    assert_eq!(bench.cluster.meta().registry_status().tenants, 2);
    assert!(Arc::ptr_eq(&second, &bench.routing().await), "another tenant's registration changes nothing");
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_era_applies_to_the_next_batch_and_outdates_handles() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let series = LabelSet::from_pairs([("__name__", "m")]);
    let handle = bench.append(vec![sample(&series, NOW_MS)]).await.unwrap().handles[0].unwrap();

    let targets: Arc<[_]> = [SpreadTarget { job: "j".to_owned(), instance: None }].into();
    let spread = [(TenantId::anonymous().to_string(), targets)].into();
    let eras = [Era { from_ms: NOW_MS + 10, partitions: PARTITIONS, spread }].into();
    bench.cluster.meta().change_eras(EraChange::Restore { eras, founder: NodeId(1) }).await.unwrap();

    let known = [9, 10].map(|after_ms| KnownSample { series: handle, ts: NOW_MS + after_ms, value: 1.0 }).into();
    let outcome = bench.router.append(Arc::new(SampleBatch { known, ..SampleBatch::default() })).await.unwrap();
    assert_eq!((outcome.unknown_handles, outcome.rejected), (vec![1], vec![]));
    assert_eq!(bench.routing().await.newest_era, 1);
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_size_turns_the_registry_on_although_the_routing_is_cached() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let series = LabelSet::from_pairs([("__name__", "m")]);
    bench.append(vec![sample(&series, NOW_MS)]).await.unwrap();
    let default_write_limits = WriteLimits { shard_size: 1, ..WriteLimits::default() };
    bench.router.set_series_limits(SeriesLimits { default_write_limits, ..SeriesLimits::default() });
    let routing = bench.routing().await;
    assert_eq!((routing.layout_epoch, routing.newest_layout().width()), (1, PARTITIONS), "its data stays in place");
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_outdates_the_routing_and_the_handles_of_its_partition() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let tenant = TenantId::anonymous();
    let before = bench.topology();
    let mut after = bench.topology();
    Arc::make_mut(&mut after).placement[1].generation = Generation(1);
    let build = |topology: &Arc<Topology>| {
        Arc::new(TenantRouting::new(&tenant, &topology.schedule().of_wide_tenant(&tenant), 0, Arc::clone(topology)))
    };
    assert!(build(&before).is_of(&before, 0) && !build(&before).is_of(&after, 0));

    let known =
        [0, 1].map(|id| KnownSample { series: handle(PartitionId(id), SeriesRef(7)), ts: 1, value: 1.0 }).into();
    let batch = build(&after).without_old_handles(Arc::new(SampleBatch { known, ..SampleBatch::default() }));
    let handles: Vec<_> = batch.known.iter().map(|sample| open_handle(sample.series)).collect();
    assert_eq!(handles, [(0, SeriesRef(7)), (1, SeriesRef(u32::MAX))]);
    bench.cluster.shutdown().await;
}
