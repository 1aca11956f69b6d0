//! Applies the operations of a history to real partitions, the way a node does, and to their models.

use std::sync::Arc;
use std::time::Duration;

use pharos_append::SamplePosition;
use pharos_model::{BlockSpan, Clock, Matcher, TimeRange, TimestampMs};

use super::model::{Model, Source};
use super::operations::{Crash, Operation, Samples, Settings};
use super::queries::{self, series_labels};
use super::{DAY_MS, HOUR_MS, PARTITIONS};
use crate::compact::{Compactor, LeftOut, MergeLimits, MergeRule};
use crate::deletion::Deletion;
use crate::downsample::RESOLUTIONS_MS;
use crate::head::SealRule;
use crate::import::{ImportPart, Importer, ReadSeries};
use crate::manifest::{CommitError, ImportPosition};
use crate::read::SampleColumns;
use crate::record::{AppendLimits, AppendRecordBuilder, AppendResponse};
use crate::retention::{
    ExpiryContext, Keep, Newest, READS_MAX, SelectorRetention, SeriesCutoff, SeriesExpiry, SeriesRetention, newest_ms,
    tenant_newest_ms,
};
use crate::seal::Sealer;
use crate::test_node::{TestNode, owner, tenant};

const BLOCK_MS: i64 = 2 * HOUR_MS;
/// How far the node's clock advances between steps. It outlasts every grace period and notice.
const PAUSE: Duration = Duration::from_secs(25 * 3600);

/// One partition and its model.
#[derive(Debug)]
struct Replica {
    node: TestNode,
    term: u64,
    model: Model,
}

#[derive(Debug)]
pub(super) struct World {
    replicas: [Replica; PARTITIONS],
    settings: Settings,
    /// The sample time, which is at or after every sample.
    now_ms: TimestampMs,
    /// The number of values and imports so far.
    serial: usize,
}

/// The timestamps and values of one series.
type Row = (usize, Vec<TimestampMs>, Vec<f64>);

impl World {
    pub(super) fn new(settings: Settings) -> Self {
        let replicas = std::array::from_fn(|_| Replica { node: TestNode::new(), term: 1, model: Model::default() });
        Self { replicas, settings, now_ms: 100 * DAY_MS, serial: 0 }
    }

    pub(super) async fn apply(&mut self, operation: Operation) {
        self.replicas.iter().for_each(|replica| replica.node.clock.advance(PAUSE));
        match operation {
            Operation::Write { partition, samples } => self.write(partition, &samples).await,
            Operation::Import { partition, samples, crash } => self.import(partition, &samples, crash).await,
            Operation::Delete { partition, series, age_ms, length_ms, crash } => {
                let range = TimeRange::new(self.now_ms - age_ms, self.now_ms - age_ms + length_ms);
                self.replicas[partition].delete(series, range, crash).await;
            }
            Operation::Seal { partition, crash } => self.seal(partition, crash).await,
            Operation::FlushLate { partition, crash } => self.replicas[partition].flush_late(crash).await,
            Operation::Compact { partition, crash } => self.compact(partition, crash).await,
            Operation::Wait { partition, time_ms } => {
                self.now_ms += time_ms;
                self.write(partition, &Samples { series: vec![0], age_ms: 0, step_ms: 0, count: 1 }).await;
                for partition in 0..PARTITIONS {
                    self.seal(partition, None).await;
                    self.compact(partition, None).await;
                    self.seal(partition, None).await;
                    self.check_expired(partition).await;
                }
            }
            Operation::Restart { partition } => {
                self.replicas[partition].node.reopen_partition();
                self.replicas[partition].restart();
                self.replicas[partition].check().await;
            }
            Operation::Configure(settings) => self.settings = settings,
        }
    }

    /// Gives the samples their values. A sample that exists keeps its value, and any other gets one that is probably
    /// new, so that a deleted sample is recognized if it comes back.
    fn rows(&mut self, partition: usize, samples: &Samples) -> Vec<Row> {
        let ts: Vec<_> = (0..samples.count).map(|i| self.now_ms - samples.age_ms + i * samples.step_ms).collect();
        self.now_ms = self.now_ms.max(ts[ts.len() - 1]);
        let mut value = |series, ts| {
            self.serial += 1;
            // The values are those of a counter that is sometimes reset.
            self.replicas[partition].model.value(series, ts).unwrap_or((1 + self.serial % 97) as f64)
        };
        let row = |&series: &usize| (series, ts.clone(), ts.iter().map(|ts| value(series, *ts)).collect());
        samples.series.iter().map(row).collect()
    }

    async fn write(&mut self, partition: usize, samples: &Samples) {
        let rows = self.rows(partition, samples);
        let samples: Vec<_> = rows
            .iter()
            .flat_map(|(series, ts, values)| ts.iter().zip(values).map(|(ts, value)| (*series, *ts, *value)))
            .collect();
        let out_of_order_window_ms = self.settings.out_of_order_window_ms;
        let limits = AppendLimits { out_of_order_window_ms, max_timestamp_ms: i64::MAX, series_max: 100 };
        let mut record = AppendRecordBuilder::new(tenant(), limits);
        record.use_version_7_rules(true);
        samples.iter().for_each(|(series, ts, value)| record.push_fresh(&series_labels(*series), *ts, *value));
        let replica = &mut self.replicas[partition];
        let extent = replica.node.partition.extent(&tenant());
        let floor_ms = extent.map_or(TimestampMs::MIN, |extent| extent.sealed_until_ms);
        let newest_ms = extent.and_then(|extent| extent.max_ts).unwrap_or(TimestampMs::MIN);
        let response = AppendResponse::decode(&replica.node.partition.apply(&record.finish())).unwrap();
        for (at, (series, ts, value)) in samples.into_iter().enumerate() {
            if response.rejected.iter().all(|rejected| rejected.position != SamplePosition::Fresh(at)) {
                let source = if ts < floor_ms { Source::Late(self.serial) } else { Source::Head };
                replica.model.add(series, ts, value, source);
            } else {
                let is_in_window = out_of_order_window_ms > 0 && ts >= newest_ms.saturating_sub(out_of_order_window_ms);
                assert!(!is_in_window, "series {series} at {ts} is rejected within the window");
            }
        }
        replica.check().await;
    }

    async fn import(&mut self, partition: usize, samples: &Samples, crash: Option<Crash>) {
        let rows = self.rows(partition, samples);
        let number = self.serial;
        let replica = &mut self.replicas[partition];
        replica.schedule(crash);
        if !replica.import(&rows, number).await {
            replica.restart_after(crash);
            assert!(replica.import(&rows, number).await, "an import fails without a fault");
        }
        for (series, ts, values) in rows {
            ts.into_iter()
                .zip(values)
                .for_each(|(ts, value)| replica.model.add(series, ts, value, Source::Import(number)));
        }
        replica.check().await;
    }

    /// Returns the newest sample of the tenant as a node finds it.
    async fn tenant_newest_ms(&self) -> Option<TimestampMs> {
        let mut manifests = Vec::new();
        for replica in &self.replicas {
            manifests.push(replica.node.manifest().await);
        }
        tenant_newest_ms(self.newest_in_heads_ms(), &manifests, TimestampMs::MAX)
    }

    fn newest_in_heads_ms(&self) -> Option<TimestampMs> {
        self.replicas.iter().filter_map(|replica| replica.node.partition.extent(&tenant())?.max_ts).max()
    }

    async fn seal(&mut self, partition: usize, crash: Option<Crash>) {
        let settings = self.settings;
        let retention = Keep {
            // With retention rules, files expire together with compaction.
            time_ms: settings.raw_ms.filter(|_| settings.rule_ms.is_none()),
            after_ms: None,
            downsampled_ms: settings.downsampled_ms,
            downsamples: settings.downsamples,
            tenant_newest_ms: self.tenant_newest_ms().await,
        };
        let rule = SealRule::default();
        let replica = &mut self.replicas[partition];
        replica.model.allow_expiry(&settings, self.now_ms);
        let sealer = Sealer { rule, retention, ..replica.node.sealer() };
        replica.schedule(crash);
        // The second run expires the files that the first has written.
        for _ in 0..2 {
            if sealer.run(&tenant(), owner(replica.term), replica.node.clock.now_ms()).await.is_err() {
                replica.restart_after(crash);
                return replica.check().await;
            }
        }
        replica.check().await;
        // With downsampling, files also wait for compaction.
        if !settings.downsamples {
            self.check_expired(partition).await;
        }
    }

    /// Checks that raw samples beyond the global retention are left only in files that reach into it.
    async fn check_expired(&self, partition: usize) {
        let keep_ms = self.settings.raw_ms.filter(|_| self.settings.rule_ms.is_none());
        let Some((keep_ms, newest_ms)) = keep_ms.zip(self.newest_in_heads_ms()) else { return };
        let replica = &self.replicas[partition];
        let manifest = replica.node.manifest().await;
        let retained = manifest.files.iter().filter(|file| newest_ms - file.end_ms < keep_ms);
        let until_ms = retained.map(|file| file.min_ts).fold(newest_ms - keep_ms, i64::min);
        replica.model.check_expired(&queries::samples(&replica.node, None).await, until_ms, replica.dropped_until_ms());
    }

    async fn compact(&mut self, partition: usize, crash: Option<Crash>) {
        let settings = self.settings;
        let sample_ms = self.tenant_newest_ms().await.unwrap_or(TimestampMs::MIN);
        let replica = &mut self.replicas[partition];
        replica.model.allow_expiry(&settings, self.now_ms);
        loop {
            replica.schedule(crash);
            let compacted = replica.compact_once(&settings, Newest { sample_ms, settled_ms: TimestampMs::MAX }).await;
            if compacted.is_none() {
                replica.restart_after(crash);
            }
            replica.check().await;
            if compacted != Some(true) {
                return;
            }
        }
    }
}

impl Replica {
    fn schedule(&self, crash: Option<Crash>) {
        crash.into_iter().for_each(|Crash { after, takes_effect }| self.node.faults.fail_after(after, takes_effect));
    }

    /// Restarts after a failure, which only a scheduled crash may have caused.
    fn restart_after(&mut self, crash: Option<Crash>) {
        assert!(crash.is_some(), "an operation failed without a fault");
        self.restart();
    }

    fn restart(&mut self) {
        self.node.restart();
        self.term += 1;
    }

    fn dropped_until_ms(&self) -> TimestampMs {
        self.node.partition.extent(&tenant()).map_or(TimestampMs::MIN, |extent| extent.dropped_until_ms)
    }

    /// Returns whether the import succeeded.
    async fn import(&self, rows: &[Row], number: usize) -> bool {
        let ts = &rows[0].1;
        let own_rows = rows.to_vec();
        let window = BlockSpan::new(ts[0], ts[ts.len() - 1] + 1);
        let read = move |i: usize, samples: &mut SampleColumns| {
            (_, samples.ts, samples.values) = own_rows[i].clone();
            Ok(())
        };
        let part = ImportPart {
            block: format!("B{number}"),
            from: None,
            to: ImportPosition { until_ms: window.end_ms, series: 0 },
            window,
            labels: rows.iter().map(|(series, ..)| series_labels(*series)).collect(),
            has_start_timestamps: false,
            read: ReadSeries::Raw(Box::new(read)),
        };
        let importer = Importer { catalog: self.node.catalog.clone(), metrics: self.node.metrics.clone() };
        importer.run(&tenant(), part, owner(self.term), self.node.clock.now_ms()).await.is_ok()
    }

    async fn flush_late(&mut self, crash: Option<Crash>) {
        self.schedule(crash);
        if self.node.flush_late(BLOCK_MS, owner(self.term)).await.is_err() {
            self.restart_after(crash);
        }
        if self.node.partition.late_generations(&tenant()).is_empty() {
            self.model.note_flushed();
        }
        self.check().await;
    }

    async fn delete(&mut self, series: usize, range: TimeRange, crash: Option<Crash>) {
        let tenant = tenant();
        let matchers = [Matcher::equal("series", series.to_string())];
        let deletion = Deletion { tenant: &tenant, matchers: &matchers, range };
        let run = async |Self { node, term, .. }: &Self| {
            deletion.run(&node.reader(), &*node.log(), owner(*term), node.clock.now_ms()).await
        };
        self.schedule(crash);
        if run(self).await.is_err() {
            self.restart_after(crash);
            run(self).await.unwrap();
        }
        self.model.delete(series, range);
        self.check().await;
    }

    /// Applies the retention rules and runs one compaction. Returns whether there was one, or `None` after a failure.
    async fn compact_once(&self, settings: &Settings, newest: Newest) -> Option<bool> {
        let retention = match settings.rule_ms {
            Some(_) => Some(self.expire_series(settings, newest).await.ok()?),
            None => None,
        };
        let newest_ms = newest_ms(&*self.node.catalog.current(&tenant()).await.ok()?, newest);
        let shortest_ms = settings.raw_ms.into_iter().chain(settings.rule_ms).min();
        let memory_bytes_target = if settings.lacks_memory { 0 } else { usize::MAX };
        let compactor = Compactor {
            rule: MergeRule {
                span_ms_max: settings.compacted_span_ms_max,
                shortens_first_level: settings.downsamples,
                overdue_until_ms: shortest_ms.map_or(TimestampMs::MIN, |keep_ms| newest_ms.saturating_sub(keep_ms)),
                limits: MergeLimits {
                    memory_bytes_target,
                    output_bytes_max: memory_bytes_target,
                    ..MergeLimits::LARGEST
                },
                ..MergeRule::for_blocks(BLOCK_MS)
            },
            resolutions_ms: if settings.downsamples { RESOLUTIONS_MS.to_vec() } else { Vec::new() },
            retention,
            ..self.node.compactor()
        };
        let compacted = compactor.run(&tenant(), owner(self.term), self.dropped_until_ms()).await;
        compacted.ok().map(|compacted| compacted.is_some())
    }

    async fn expire_series(&self, settings: &Settings, newest: Newest) -> Result<LeftOut, CommitError> {
        let node = &self.node;
        let selector = SelectorRetention { matchers: vec![Matcher::equal("series", "0")], keep_ms: settings.rule_ms };
        let cutoff = SeriesCutoff {
            rules: Arc::new(SeriesRetention { selectors: vec![selector], default_ms: settings.raw_ms }),
            newest_ms: newest_ms(&*node.catalog.current(&tenant()).await?, newest),
            downsampled_ms: settings.downsampled_ms,
            downsamples: settings.downsamples,
        };
        let context = ExpiryContext {
            catalog: node.catalog.clone(),
            cache: node.cache.clone(),
            metrics: node.metrics.clone(),
            clock: node.clock.clone(),
            reads_max: READS_MAX,
        };
        let rewrite = SeriesExpiry::default().run(&context, &tenant(), owner(self.term), &cutoff).await?;
        Ok(LeftOut { cutoff, rewrite })
    }

    /// Compares the queries at every resolution with the model.
    async fn check(&mut self) {
        self.node.faults.clear();
        let raw = queries::samples(&self.node, None).await;
        self.model.check_raw(&raw);
        let manifest = self.node.manifest().await;
        // Without downsampled files, all resolutions read the same raw files.
        let resolutions_ms =
            if manifest.downsampled.is_empty() { &[HOUR_MS][..] } else { &[0, RESOLUTIONS_MS[0], HOUR_MS] };
        for &resolution_ms in resolutions_ms {
            self.model.check_values(&queries::samples(&self.node, Some(resolution_ms)).await);
            self.model.check_totals(&queries::totals(&self.node, resolution_ms).await, resolution_ms);
        }
        let dropped_until_ms = self.dropped_until_ms();
        self.model.note_downsampled(&raw, &manifest, dropped_until_ms);
    }
}
