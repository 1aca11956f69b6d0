//! Measures the cost of compaction over the whole life of a sample: four weeks of blocks are compacted into days, then
//! into weeks. Reports the CPU time of the process, including reading and writing, and the stored bytes per sample.

use std::sync::Arc;

use bytes::Bytes;
use pharos_fs::Disk;
use pharos_model::clock::SystemClock;
use pharos_model::{BlockSpan, LabelSet, PartitionId, TenantId, TimestampMs};
use pharos_storage::compact::{Compactor, MergeRule};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache, FileColumns, Writer};
use pharos_storage::downsample::RESOLUTIONS_MS;
use pharos_storage::manifest::{Catalog, Edit, FileEntry, MemoryPointers, WriterTerm, data_key, index_key};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::select::SampleColumns;
use prometheus::Registry;

const SERIES: usize = 200;
const INTERVAL_MS: i64 = 15_000;
const BLOCK_MS: i64 = 7_200_000;
const BLOCKS: i64 = 336;
const PARTITION: PartitionId = PartitionId(0);
const OWNER: WriterTerm = WriterTerm { node: 1, term: 1 };
/// The frequency of the ticks in which Linux reports CPU time.
const TICKS_PER_SECOND: f64 = 100.0;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    for resolutions_ms in [Vec::new(), RESOLUTIONS_MS.to_vec()] {
        println!("with {} downsampling resolutions", resolutions_ms.len());
        Box::pin(join_all(resolutions_ms)).await;
    }
}

async fn join_all(resolutions_ms: Vec<i64>) {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let registry = Registry::new();
    let url = format!("file://{}", folder.path().display());
    let metrics = ObjectMetrics::register(&registry).expect("new metrics");
    let bucket = Bucket::open(&url, [], Arc::new(Disk), metrics).expect("a folder");
    let catalog = Arc::new(Catalog::new(PARTITION, bucket, Arc::new(MemoryPointers::default()), i64::MAX));
    let tenant = TenantId::anonymous();
    let began = cpu_seconds();
    let mut samples = 0;
    for block in 0..BLOCKS {
        samples += Box::pin(seal(&catalog, &tenant, block * BLOCK_MS)).await;
    }
    report("blocks", began, samples, &catalog, &tenant).await;
    let metrics = StorageMetrics::register(&registry).expect("new metrics");
    let cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone()));
    let rule = |blocks: i64| MergeRule { span_ms_max: blocks * BLOCK_MS, ..MergeRule::for_blocks(BLOCK_MS) };
    let all = cpu_seconds();
    for (name, blocks) in [("days", 12), ("weeks", 84)] {
        let catalog = catalog.clone();
        let cache = cache.clone();
        let metrics = metrics.clone();
        let clock = Arc::new(SystemClock::default());
        let rule = rule(blocks);
        let resolutions_ms = resolutions_ms.clone();
        let compactor = Compactor {
            catalog,
            cache,
            metrics,
            clock,
            rule,
            memory: CopyBudget::default(),
            resolutions_ms,
            retention: None,
        };
        let began = cpu_seconds();
        while compactor.run(&tenant, OWNER, TimestampMs::MAX).await.expect("files can be joined").is_some() {}
        report(name, began, samples, &compactor.catalog, &tenant).await;
    }
    println!("all compactions: {:.3} CPU-us a sample", (cpu_seconds() - all) * 1e6 / samples as f64);
    let manifest = catalog.current(&tenant).await.expect("a manifest");
    let bytes =
        |files: &mut dyn Iterator<Item = &FileEntry>| files.map(|file| file.bytes + file.index_bytes).sum::<u64>();
    let raw = bytes(&mut manifest.files.iter().filter(|file| file.level == 2));
    for resolution_ms in resolutions_ms {
        let is_of = |file: &&FileEntry| file.level == 2 && file.resolution_ms == resolution_ms;
        let share = bytes(&mut manifest.downsampled.iter().filter(is_of)) as f64 / raw as f64;
        println!("downsampled to {} min: {share:.4} of all samples", resolution_ms / 60_000);
    }
}

async fn report(name: &str, began: f64, samples: u64, catalog: &Catalog, tenant: &TenantId) {
    let cost = (cpu_seconds() - began) * 1e6 / samples as f64;
    let manifest = catalog.current(tenant).await.expect("a manifest");
    let bytes: u64 = manifest.files.iter().map(|file| file.bytes + file.index_bytes).sum();
    let files = manifest.files.len();
    let bytes = bytes as f64 / samples as f64;
    println!("{name}: {files} files, {cost:.3} CPU-us and {bytes:.3} bytes a sample");
}

/// Writes a data file for one block of all series, and returns the number of samples in it.
async fn seal(catalog: &Catalog, tenant: &TenantId, start_ms: TimestampMs) -> u64 {
    let span = BlockSpan { start_ms, end_ms: start_ms + BLOCK_MS };
    let labels_with_column = ["instance", "job"].map(str::to_owned).into();
    let mut writer =
        Writer::new(Vec::new(), FileColumns { labels_with_column, start_timestamps: false, aggregates: None })
            .expect("a schema");
    for series in 0..SERIES {
        let ts: Vec<i64> = (span.start_ms..span.end_ms).step_by(INTERVAL_MS as usize).collect();
        let values = ts.iter().map(|ts| value(series, ts / INTERVAL_MS)).collect();
        let labels =
            [("__name__", format!("metric_{series:04}")), ("instance", "a:9100".into()), ("job", "node".into())];
        let samples = SampleColumns { ts, values, ..SampleColumns::default() };
        writer.append(&LabelSet::from_pairs(labels), &samples).expect("a row in order");
    }
    let (summary, file) = writer.finish().expect("a data file");
    let key = data_key(tenant, PARTITION, span, 0, OWNER);
    catalog.bucket().put(&key, Bytes::from(file)).await.expect("room on the disk");
    catalog.bucket().put(&index_key(&key), Bytes::from(summary.index.clone())).await.expect("room on the disk");
    let (min_ts, max_ts) = summary.times.expect("samples");
    let entry = FileEntry {
        key,
        start_ms,
        end_ms: span.end_ms,
        min_ts,
        max_ts,
        level: 0,
        rows: summary.rows,
        samples: summary.samples,
        bytes: summary.bytes,
        index_bytes: summary.index.len() as u64,
        crc: summary.crc,
        owner: OWNER,
        read_at_version: 0,
        resolution_ms: 0,
    };
    catalog.begin_change(tenant).await.commit(&Edit::AddFile(entry), OWNER, 0).await.expect("a commit");
    summary.samples
}

/// Returns a value typical of an exporter: an integer counter, a float counter, a gauge or a constant, depending on
/// `series`.
fn value(series: usize, round: i64) -> f64 {
    let noise = (round as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15 ^ series as u64) >> 40;
    match series % 10 {
        0..=3 => (round * 100 + (noise % 100) as i64) as f64,
        4..=5 => (round * 1_500 + (noise % 1_000) as i64) as f64 / 100.0,
        6 => (noise % 10_000) as f64 / 100.0,
        _ => series as f64,
    }
}

/// Returns the CPU time that this process has used in user and kernel mode.
fn cpu_seconds() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").expect("Linux");
    let fields = stat.rsplit_once(") ").expect("a name in parentheses").1.split(' ');
    fields.skip(11).take(2).map(|ticks| ticks.parse::<f64>().expect("a number") / TICKS_PER_SECOND).sum()
}
