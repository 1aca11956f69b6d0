//! Tests of the router on the real Raft groups of a single node.

mod metadata_changes;
mod new_series;

use pharos_append::{BatchHistograms, BatchStartTimestamps, FreshSample, KnownSample, RejectReason, SeriesExemplar};
use pharos_cluster::agreed_clock::{AgreedClock, ClockMetrics, SavedClock};
use pharos_cluster::checkpoint::CheckpointPolicy;
use pharos_cluster::metrics::Metrics;
use pharos_cluster::node::{ClusterOptions, NewIds, NodeDir, NodeOptions, RaftNode};
use pharos_cluster::proposer::ProposerOptions;
use pharos_fs::Disk;
use pharos_model::clock::SystemClock;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{Exemplar, FloatHistogram, LabelSet, NodeId, Sample, Supervisor, TenantId, TimeRange, partition};
use pharos_replica::stores::StoreOptions;
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::partition as store;
use pharos_storage::record::{Command, SeriesRef};
use pharos_storage::select::{SampleColumns, SelectRequest};
use pharos_wal::LogOptions;
use prometheus::Registry;

use super::handles::open_handle;
use super::*;

const PARTITIONS: u16 = 2;
const NOW_MS: i64 = 1_700_000_000_000;

struct Bench {
    router: WriteRouter,
    cluster: Arc<RaftNode>,
    dir: tempfile::TempDir,
}

impl Bench {
    async fn open(proposer: ProposerOptions) -> Self {
        Self::with_rules(proposer, WriteRules::default()).await
    }

    async fn with_rules(proposer: ProposerOptions, write_rules: WriteRules) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let stores = Arc::new(Stores::new(StoreOptions {
            files: Arc::new(Disk),
            root: dir.path().join("head"),
            metrics: store::Metrics::register(&Registry::new()).unwrap(),
            copies: CopyBudget::default(),
            hash_seed: 1,
        }));
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let options = NodeOptions {
            partitions: PARTITIONS,
            fresh: NewIds { node: NodeId(1), cluster: 1 },
            log: LogOptions::default(),
            proposer,
            checkpoints: CheckpointPolicy::default(),
            leader_wait_max: Duration::from_secs(20),
            drain_max: Duration::from_secs(20),
            cluster: ClusterOptions::alone(),
            clock: clock.clone(),
            metrics: Metrics::register(&Registry::new()).unwrap(),
            supervisor: Supervisor::register(&Registry::new(), clock.clone(), tokio::time::sleep).unwrap(),
        };
        let node_dir = NodeDir::lock(Arc::new(Disk), &dir.path().join("node")).unwrap();
        let cluster = Arc::new(RaftNode::open(node_dir, options, stores.opener()).await.unwrap());
        let router = WriteRouter::new(cluster.clone(), stores, clock, write_rules);
        router.set_out_of_order_window(Duration::from_secs(3600));
        Self { router, cluster, dir }
    }

    async fn append(&self, fresh: Vec<FreshSample>) -> Result<AppendOutcome, AppendError> {
        self.router.append(Arc::new(SampleBatch { fresh, ..SampleBatch::default() })).await
    }
}

fn sample(labels: &LabelSet, ts: i64) -> FreshSample {
    FreshSample { labels: labels.clone(), sample: Sample { ts, value: 1.0 } }
}

/// Returns incompressible labels that all belong to one target.
fn long_labels(i: u64) -> LabelSet {
    let mut state = i + 1;
    let mut letter = || {
        for shift in [13, 7, 17] {
            state ^= if shift == 7 { state >> shift } else { state << shift };
        }
        char::from(b'a' + (state % 26) as u8)
    };
    let noise: String = (0..2_000).map(|_| letter()).collect();
    LabelSet::from_pairs([("__name__", "m"), ("job", "j"), ("instance", "i"), ("noise", &noise)])
}

#[test]
fn a_handle_carries_partition_and_reference() {
    let handle = handle(PartitionId(23), SeriesRef(u32::MAX));
    assert_eq!(open_handle(handle), (23, SeriesRef(u32::MAX)));
}

#[test]
fn a_command_that_exceeds_a_raft_entry_is_a_permanent_error() {
    let error = append_error(0, ProposeError::TooLarge { bytes: 2, max: 1 });
    assert!(matches!(error, AppendError::TooLarge { .. }), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_batch_does_not_overflow_the_queue_by_itself() {
    let options = ProposerOptions { queue_bytes_max: 2 << 20, ..ProposerOptions::default() };
    let bench = Bench::open(options).await;
    let samples: Vec<_> = (0..4_000).map(|i| sample(&long_labels(i), NOW_MS)).collect();
    let parts = split(
        &SampleBatch { fresh: samples.clone(), ..SampleBatch::default() },
        &Selection::default(),
        RULES,
        &fixed(PARTITIONS),
    );
    let bytes: usize = parts.iter().flat_map(|of| &of.parts).map(|part| part.command.len()).sum();
    assert!(parts.len() == 1 && bytes > 2 * options.queue_bytes_max, "{bytes} bytes");
    let outcome = bench.append(samples).await.unwrap();
    assert_eq!(outcome.handles.iter().flatten().count(), 4_000);
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_of_several_records_does_not_linger() {
    let bench = Bench::open(ProposerOptions::default()).await;
    // They fill a little more than one record, and not a Raft entry.
    let fresh: Vec<_> = (0..400).map(|i| sample(&long_labels(i), NOW_MS)).collect();
    let batch = SampleBatch { fresh, linger: Duration::from_secs(86_400), ..SampleBatch::default() };
    let outcome = bench.router.append(Arc::new(batch)).await.unwrap();
    assert_eq!(outcome.handles.iter().flatten().count(), 400);
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_in_order_only_batch_rejects_out_of_order_samples() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let series = LabelSet::from_pairs([("__name__", "m")]);
    let handle = bench.append(vec![sample(&series, NOW_MS)]).await.unwrap().handles[0].unwrap();
    let late = |in_order_only| {
        let known = vec![KnownSample { series: handle, ts: NOW_MS - 1_000, value: 2.0 }];
        bench.router.append(Arc::new(SampleBatch { known, in_order_only, ..SampleBatch::default() }))
    };
    assert_eq!(late(true).await.unwrap().rejected, [(SamplePosition::Known(0), RejectReason::OutOfOrder)]);
    assert_eq!(late(false).await.unwrap().rejected, []);
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_needs_the_metadata_only_once_a_fence_has_refused_it() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let series = LabelSet::from_pairs([("__name__", "m")]);
    let status = || bench.cluster.meta().registry_status();
    bench.append(vec![sample(&series, NOW_MS)]).await.unwrap();
    assert_eq!((status().epoch, status().tenants), (0, 0));
    let sending = SendOptions { linger: Duration::ZERO, timeout: WRITE_MAX, repeat: OnUnknownOutcome::Retry };
    for partition in 0..PARTITIONS {
        bench.cluster.propose(PartitionId(partition), fence::census(1), sending).await.unwrap();
    }
    let outcome = bench.append(vec![sample(&series, NOW_MS), sample(&series, NOW_MS + 1)]).await.unwrap();
    assert_eq!((outcome.duplicates, outcome.rejected.len(), status().epoch, status().tenants), (1, 0, 1, 1));
    bench.cluster.shutdown().await;
}

const RULES: RecordRules = RecordRules {
    has_delta_ids: false,
    limits: AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: i64::MAX, series_max: u32::MAX },
    time: RecordTime::UNKNOWN,
    start_timestamps: StartTimestampMode { stored: false, zero_samples: false },
};

#[test]
fn shuffled_series_are_sorted_and_keep_the_order_of_their_samples() {
    let series = |position: usize| position * 37 % 100;
    let known = |at| KnownSample { series: handle(PartitionId(0), SeriesRef(series(at) as u32)), ts: 1, value: 1.0 };
    let batch = SampleBatch { known: (0..300).map(known).collect(), ..SampleBatch::default() };
    let part = split(&batch, &Selection::default(), RULES, &fixed(PARTITIONS)).remove(0).parts.remove(0);
    let mut expected: Vec<usize> = (0..300).collect();
    expected.sort_by_key(|position| series(*position));
    assert_eq!(part.positions.known, expected);
    assert!(part.command.len() < 100, "{}", part.command.len());
}

#[test]
fn the_positions_of_a_part_refer_to_the_batch() {
    let tenant = TenantId::anonymous();
    let series: Vec<_> = (0..6).map(|i| LabelSet::from_pairs([("i", i.to_string())])).collect();
    let of = |series: &LabelSet| usize::from(partition::of_series(&tenant, series, PARTITIONS).0);
    let batch = SampleBatch {
        known: (0..6)
            .map(|i| KnownSample { series: handle(PartitionId(i % 2), SeriesRef(1)), ts: 1, value: 1.0 })
            .collect(),
        fresh: series.iter().map(|series| sample(series, 1)).collect(),
        exemplars: series
            .iter()
            .map(|series| SeriesExemplar {
                series: series.clone(),
                exemplar: Exemplar { labels: LabelSet::empty(), value: 1.0, ts: 1 },
            })
            .collect(),
        ..SampleBatch::default()
    };
    for PartitionParts { partition, parts } in split(&batch, &Selection::default(), RULES, &fixed(PARTITIONS)) {
        let [Part { positions, .. }] = &parts[..] else { panic!("{} parts of a small batch", parts.len()) };
        assert_eq!(positions.known, (0..6).filter(|i| i % 2 == partition).collect::<Vec<_>>());
        assert_eq!(positions.fresh, (0..6).filter(|&i| of(&series[i]) == partition).collect::<Vec<_>>());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histograms_stay_with_their_series_across_partitions() {
    let bench = Bench::open(ProposerOptions::default()).await;
    let series = |i: i32| LabelSet::from_pairs([("__name__", format!("m{i}"))]);
    let histogram = |count: f64| {
        let histogram = FloatHistogram { count, zero_count: count, ..FloatHistogram::default() };
        PackedHistogram::try_from(&histogram).unwrap()
    };
    // Of eight series in two partitions, every second one is a histogram. They are sent with labels first, then by
    // handle.
    let positions = || (0..8).filter(|position| position % 2 == 1);
    let histograms =
        BatchHistograms { fresh: positions().map(|at| (at, histogram(at as f64))).collect(), ..Default::default() };
    let fresh: Vec<_> = (0..8).map(|i| sample(&series(i), NOW_MS)).collect();
    let outcome =
        bench.router.append(Arc::new(SampleBatch { fresh, histograms, ..SampleBatch::default() })).await.unwrap();
    assert_eq!(outcome.rejected, []);
    let handles = outcome.handles.iter().map(|handle| handle.unwrap());
    let known = handles.map(|series| KnownSample { series, ts: NOW_MS + 1, value: 2.0 }).collect();
    let histograms = BatchHistograms {
        known: positions().map(|at| (at, histogram(10.0 + at as f64))).collect(),
        ..Default::default()
    };
    let outcome =
        bench.router.append(Arc::new(SampleBatch { known, histograms, ..SampleBatch::default() })).await.unwrap();
    assert_eq!((outcome.rejected, outcome.unknown_handles), (vec![], vec![]));
    let request = SelectRequest {
        tenant: TenantId::anonymous(),
        matchers: Vec::new(),
        range: TimeRange::ALL,
        newest_only: false,
        totals_only: false,
        start_timestamps: true,
        downsampling: None,
    };
    let mut found = Vec::new();
    for (_, partition) in bench.router.stores.all() {
        let selection = partition.select(&request);
        let mut samples = SampleColumns::default();
        for i in 0..selection.len() {
            selection.read(i, TimeRange::ALL, &mut samples).unwrap();
            let counts: Vec<_> = samples.histograms.iter().map(|histogram| histogram.count).collect();
            found.push((selection.labels(i), samples.values.clone(), counts));
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    let expected = (0..8).map(|i| match i % 2 {
        1 => (series(i), vec![], vec![f64::from(i), 10.0 + f64::from(i)]),
        _ => (series(i), vec![1.0, 2.0], vec![]),
    });
    assert_eq!(found, expected.collect::<Vec<_>>());
    bench.cluster.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_timestamps_stay_with_their_series_across_partitions() {
    let start_timestamps = StartTimestampMode { stored: true, zero_samples: false };
    let bench =
        Bench::with_rules(ProposerOptions::default(), WriteRules { start_timestamps, ..WriteRules::default() }).await;
    let series = |i: i64| LabelSet::from_pairs([("__name__", format!("m{i}"))]);
    // Of eight series in two partitions, every third one has a start timestamp. They are sent with labels first, then
    // by handle.
    let start_timestamps =
        |ts: i64| -> Vec<_> { (0..8).filter(|at| at % 3 == 1).map(|at| (at, ts - at as i64)).collect() };
    let fresh: Vec<_> = (0..8).map(|i| sample(&series(i), NOW_MS)).collect();
    let batch = SampleBatch {
        fresh,
        start_timestamps: BatchStartTimestamps { fresh: start_timestamps(NOW_MS), ..Default::default() },
        ..SampleBatch::default()
    };
    let outcome = bench.router.append(Arc::new(batch)).await.unwrap();
    let handles = outcome.handles.iter().map(|handle| handle.unwrap());
    let known = handles.map(|series| KnownSample { series, ts: NOW_MS + 1, value: 2.0 }).collect();
    let batch = SampleBatch {
        known,
        start_timestamps: BatchStartTimestamps { known: start_timestamps(NOW_MS + 1), ..Default::default() },
        ..SampleBatch::default()
    };
    bench.router.append(Arc::new(batch)).await.unwrap();
    let request = SelectRequest {
        tenant: TenantId::anonymous(),
        matchers: Vec::new(),
        range: TimeRange::ALL,
        newest_only: false,
        totals_only: false,
        start_timestamps: true,
        downsampling: None,
    };
    let mut found = Vec::new();
    for (_, partition) in bench.router.stores.all() {
        let selection = partition.select(&request);
        let mut samples = SampleColumns::default();
        for i in 0..selection.len() {
            selection.read(i, TimeRange::ALL, &mut samples).unwrap();
            found.push((selection.labels(i), samples.start_ts.clone()));
        }
    }
    found.sort_by(|a, b| a.0.cmp(&b.0));
    let expected = (0..8).map(|i| match i % 3 {
        1 => (series(i), vec![NOW_MS - i, NOW_MS + 1 - i]),
        _ => (series(i), vec![]),
    });
    assert_eq!(found, expected.collect::<Vec<_>>());
    bench.cluster.shutdown().await;
}

#[test]
fn a_selection_keeps_histograms_start_timestamps_and_exemplars_with_their_series() {
    let series: Vec<_> = (0..3).map(|i| LabelSet::from_pairs([("i", i.to_string())])).collect();
    let histogram = |sum| PackedHistogram::try_from(&FloatHistogram { sum, ..FloatHistogram::default() }).unwrap();
    let exemplar = Exemplar { labels: LabelSet::empty(), value: 1.0, ts: 5 };
    let batch = SampleBatch {
        known: vec![KnownSample { series: handle(PartitionId(0), SeriesRef(1)), ts: 5, value: 1.0 }],
        fresh: series[..2].iter().map(|labels| sample(labels, 5)).collect(),
        histograms: BatchHistograms { known: Vec::new(), fresh: vec![(0, histogram(1.0)), (1, histogram(2.0))] },
        start_timestamps: BatchStartTimestamps { known: Vec::new(), fresh: vec![(0, 1), (1, 2)] },
        exemplars: series.iter().map(|of| SeriesExemplar { series: of.clone(), exemplar: exemplar.clone() }).collect(),
        ..SampleBatch::default()
    };
    let rules = RecordRules { start_timestamps: StartTimestampMode { stored: true, zero_samples: false }, ..RULES };
    for (is_repeat, known, with_exemplars) in [(false, 1, &series[1..]), (true, 0, &series[1..2])] {
        let ceilings = vec![Some(7)];
        let selection = Selection { fresh: Some(vec![false, true]), is_repeat, ceilings, ..Selection::default() };
        let part = split(&batch, &selection, rules, &fixed(1)).remove(0).parts.remove(0);
        let Ok(Command::Append(record)) = Command::decode(&part.command) else { panic!("it is an append record") };
        assert_eq!((record.known_refs.len(), part.positions.fresh, record.ceiling_bytes), (known, vec![1], Some(7)));
        assert_eq!(record.histograms, [(known as u32, histogram(2.0))]);
        assert_eq!(record.start_timestamps.all.last(), Some(&2));
        assert_eq!(record.exemplars.into_iter().map(|exemplar| exemplar.series).collect::<Vec<_>>(), with_exemplars);
    }
}

fn fixed(partitions: u16) -> TenantRouting {
    let tenant = TenantId::anonymous();
    TenantRouting::new(&tenant, &pharos_model::Schedule::fixed(partitions).of_wide_tenant(&tenant), 0, Arc::default())
}

#[test]
fn a_batch_that_spans_eras_is_divided_at_their_starts() {
    let tenant = TenantId::anonymous();
    let era = |(from_ms, partitions)| pharos_model::Era { from_ms, partitions, spread: Default::default() };
    let schedule = pharos_model::Schedule::new(1, [(10, 2), (20, 3), (30, 4)].map(era).into());
    let routing = TenantRouting::new(&tenant, &schedule.of_wide_tenant(&tenant), 0, Arc::default());
    let series = LabelSet::from_pairs([("a", "b")]);
    let positions = |times: &[i64]| {
        let batch = SampleBatch { fresh: times.iter().map(|ts| sample(&series, *ts)).collect(), ..Default::default() };
        let of_era = |times| {
            let partitions = split(&batch, &Selection { times: Some(times), ..Selection::default() }, RULES, &routing);
            partitions.into_iter().flat_map(|it| it.parts).flat_map(|part| part.positions.fresh).collect::<Vec<_>>()
        };
        routing.divide(times.iter().copied()).into_iter().map(of_era).collect::<Vec<_>>()
    };
    assert_eq!(positions(&[9, 10, 19, 20]), [vec![0], vec![1, 2], vec![3]]);
    assert_eq!(positions(&[10, 19]), Vec::<Vec<usize>>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_settled_time_stores_current_samples_and_rejects_none_for_its_age() {
    let mut bench = Bench::open(ProposerOptions::default()).await;
    let metrics = ClockMetrics::register(&Registry::new()).unwrap();
    let clock = Arc::new(AgreedClock::new(Arc::new(SystemClock::default()), metrics));
    bench.router.clock = clock.clone();
    bench.router.set_out_of_order_window(Duration::ZERO);
    let now_ms = clock.now_ms();
    let outage_from_ms = now_ms - 60 * 3_600_000;
    let append = |series, ts| bench.append(vec![sample(&long_labels(series), ts)]);

    assert!(append(0, now_ms + 300_000).await.unwrap().rejected.is_empty());
    for refused in join_all([append(0, now_ms), append(1, outage_from_ms)]).await {
        assert!(matches!(refused, Err(AppendError::Unavailable { .. })), "{refused:?}");
    }
    clock.begin(Some(SavedClock::of_sample(outage_from_ms)));
    for retried in join_all([append(0, now_ms), append(1, outage_from_ms)]).await {
        assert!(retried.unwrap().rejected.is_empty());
    }
}
