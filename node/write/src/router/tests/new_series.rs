//! Tests of the admission of new series by the memory guard and the global limits together.

use pharos_replica::catalogs::Catalogs;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::manifest_pointers::MetaPointers;
use pharos_replica::peers::partition_locator::PartitionLocator;
use pharos_replica::shippers::Shippers;
use pharos_storage::datafile::FileCache;
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::shipping::ShippingContext;

use super::*;
use crate::router::candidates::{group_lookups, pending_series};
use crate::series_limit::GlobalLimits;

impl Bench {
    /// Opens a node with ample memory, on which a tenant may have `series_max` series.
    async fn guarded(series_max: Option<u64>) -> (Self, Arc<MemoryGuard>) {
        let global = GlobalLimits { series: series_max, series_per_metric: None };
        let default_write_limits = WriteLimits { global, ..WriteLimits::default() };
        let limits = SeriesLimits { default_write_limits, ..SeriesLimits::default() };
        let mut bench =
            Self::with_rules(ProposerOptions::default(), WriteRules { limits, ..WriteRules::default() }).await;
        let cluster = &bench.cluster;
        let clock = bench.router.clock.clone();
        let registry = Registry::new();
        let url = format!("file://{}", bench.dir.path().join("objects").display());
        let bucket = Bucket::open(&url, [], Arc::new(Disk), ObjectMetrics::register(&registry).unwrap()).unwrap();
        let metrics = StorageMetrics::register(&registry).unwrap();
        let local = Arc::new(LocalPartitions {
            cluster: cluster.clone(),
            locator: PartitionLocator::of(cluster, None),
            stores: bench.router.stores.clone(),
            catalogs: Catalogs::new(bucket, Arc::new(MetaPointers(cluster.meta().clone())), 0, None, 1),
            cache: Arc::new(FileCache::new(1 << 20, metrics.clone())),
            metrics,
            shippers: Shippers::new(ShippingContext::new(None, 0, clock.clone(), &registry).unwrap()),
            is_clustered: false,
        });
        let guard = MemoryGuard::new(local.clone(), local.locator.liveness.clone(), clock, 1 << 40, &registry).unwrap();
        bench.router.guard = Some(guard.clone());
        (bench, guard)
    }
}

/// Returns one sample for each metric name and `id` label.
fn samples(series: &[(&str, usize)], ts: i64) -> Vec<FreshSample> {
    let labels = |(metric, id): &(&str, usize)| LabelSet::from_pairs([("__name__", *metric), ("id", &id.to_string())]);
    series.iter().map(|series| sample(&labels(series), ts)).collect()
}

/// Returns why each fresh sample was rejected, and checks that exactly the others have a handle.
fn rejections(outcome: &AppendOutcome) -> Vec<Option<RejectReason>> {
    let mut reasons = vec![None; outcome.handles.len()];
    for (position, reason) in &outcome.rejected {
        let SamplePosition::Fresh(at) = position else { panic!("the batch has only fresh samples") };
        assert_eq!(reasons[*at].replace(*reason), None, "sample {at} is rejected twice");
    }
    assert!(reasons.iter().zip(&outcome.handles).all(|(reason, handle)| reason.is_some() != handle.is_some()));
    reasons
}

const STORED: Option<RejectReason> = None;
const MEMORY: Option<RejectReason> = Some(RejectReason::MemoryLimit);
const LIMIT: Option<RejectReason> = Some(RejectReason::SeriesLimit);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_guard_refuses_only_new_series_with_or_without_a_distant_limit() {
    for series_max in [None, Some(1_000)] {
        let (bench, guard) = Bench::guarded(series_max).await;
        bench.append(samples(&[("flood", 0)], NOW_MS)).await.unwrap();
        guard.refuse_metric("flood");
        let outcome = bench.append(samples(&[("flood", 1), ("flood", 0), ("m", 0)], NOW_MS + 1)).await.unwrap();
        assert_eq!(rejections(&outcome), [MEMORY, STORED, STORED]);
        assert!(outcome.memory_refusal.unwrap().contains(r#"metric "flood""#));
        bench.cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn series_that_exist_or_that_the_guard_refuses_take_no_headroom() {
    let (bench, guard) = Bench::guarded(Some(4)).await;
    bench.append(samples(&[("flood", 0), ("m", 0)], NOW_MS)).await.unwrap();
    guard.refuse_metric("flood");
    let series = [("flood", 1), ("flood", 2), ("m", 0), ("m", 1), ("m", 2), ("m", 3), ("flood", 0)];
    let outcome = bench.append(samples(&series, NOW_MS + 1)).await.unwrap();
    assert_eq!(rejections(&outcome), [MEMORY, MEMORY, STORED, STORED, STORED, LIMIT, STORED]);
    assert!(outcome.memory_refusal.is_some() && outcome.limit_refusal.is_some());

    let at_the_limit = bench.append(samples(&series, NOW_MS + 2)).await.unwrap();
    assert_eq!(rejections(&at_the_limit), rejections(&outcome));
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_kinds_of_limits_have_a_bounded_reserve_for_alerting() {
    let of_one_target = |metric: &str, id: usize| {
        let id = id.to_string();
        sample(&LabelSet::from_pairs([("__name__", metric), ("job", "j"), ("instance", "i"), ("id", &id)]), NOW_MS)
    };
    for is_global in [true, false] {
        let (bench, _guard) = Bench::guarded(Some(2)).await;
        if !is_global {
            bench.router.set_series_limits(SeriesLimits { default: Some(2), ..SeriesLimits::default() });
        }
        bench.append(vec![of_one_target("m", 0), of_one_target("m", 1)]).await.unwrap();

        let fresh = ["up", "m", "ALERTS", "ALERTS_FOR_STATE"].map(|metric| of_one_target(metric, 2));
        let outcome = bench.append(fresh.into()).await.unwrap();
        assert_eq!(rejections(&outcome), [STORED, LIMIT, STORED, STORED], "{is_global}");

        // Under a global limit, the series of alerts take nothing from the reserve of `up`.
        let flood = bench.append((3..203).map(|id| of_one_target("up", id)).collect()).await.unwrap();
        let stored = rejections(&flood).iter().filter(|reason| **reason == STORED).count();
        assert_eq!(stored, if is_global { 99 } else { 97 });
        bench.cluster.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_batches_fill_a_limit_exactly() {
    let (bench, _guard) = Bench::guarded(Some(25)).await;
    let batch = |metric| bench.append(samples(&(0..10).map(|id| (metric, id)).collect::<Vec<_>>(), NOW_MS));
    let outcomes = join_all(["a", "b", "c", "d"].map(batch)).await;
    let all: Vec<_> = outcomes.into_iter().flat_map(|outcome| rejections(&outcome.unwrap())).collect();
    assert_eq!([STORED, LIMIT].map(|wanted| all.iter().filter(|reason| **reason == wanted).count()), [25, 15]);
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_a_fence_refuses_is_admitted_again_within_the_limit() {
    let (bench, guard) = Bench::guarded(Some(6)).await;
    guard.refuse_metric("flood");
    let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
    bench.cluster.propose(PartitionId(0), fence::census(1), sending).await.unwrap();
    let series: Vec<_> = [("flood", 0)].into_iter().chain((0..7).map(|id| ("m", id))).collect();
    let fresh = samples(&series, NOW_MS);
    let partition_of = |fresh: &FreshSample| partition::of_series(&TenantId::anonymous(), &fresh.labels, PARTITIONS);
    let unfenced = fresh[1..7].iter().filter(|fresh| partition_of(fresh) == PartitionId(1)).count();
    assert!((1..6).contains(&unfenced), "the admitted series must be in both partitions");
    let outcome = bench.append(fresh).await.unwrap();
    assert_eq!(rejections(&outcome), [MEMORY, STORED, STORED, STORED, STORED, STORED, STORED, LIMIT]);
    assert_eq!(outcome.duplicates, unfenced, "only the partition without a fence stored the first attempt");
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pending_series_is_looked_up_once_and_only_if_a_policy_may_refuse_it() {
    let (bench, guard) = Bench::guarded(None).await;
    guard.refuse_metric("flood");
    let fresh = samples(&[("flood", 0), ("flood", 0), ("flood", 0), ("m", 0), ("flood", 1)], NOW_MS);
    let batch = SampleBatch { fresh, ..SampleBatch::default() };
    let looked_up = |is_near_limit| {
        let series = pending_series(&batch, &[false, true, true, true, false]);
        let mut lookups = group_lookups(&batch, &fixed(1), &guard.plan(), series, is_near_limit);
        let series = lookups.remove(&Some(PartitionId(0))).unwrap();
        series.iter().map(|series| (series.samples.start, series.samples.end)).collect::<Vec<_>>()
    };
    assert_eq!(looked_up(false), [(1, 3)]);
    assert_eq!(looked_up(true), [(1, 3), (3, 4)]);
    bench.cluster.shutdown().await;
}
