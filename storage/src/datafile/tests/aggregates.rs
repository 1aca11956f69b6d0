//! Round-trip tests of the aggregates in downsampled files.

use std::collections::BTreeSet;
use std::num::NonZeroUsize;

use super::*;
use crate::datafile::schema::SampleColumn;
use crate::datafile::{Aggregates, Index};
use crate::downsample::Downsampled;

const RESOLUTION_MS: i64 = 60_000;
const AGGREGATES: [Aggregate; 4] = [Aggregate::Last, Aggregate::Sum, Aggregate::Min, Aggregate::Max];

type Fewer = BTreeMap<LabelSet, Downsampled>;

fn downsampled(rows: &Rows) -> Fewer {
    let fewer = rows.iter().map(|(labels, samples)| {
        let mut fewer = Downsampled::default();
        fewer.take(labels, samples, RESOLUTION_MS);
        (labels.clone(), fewer)
    });
    fewer.collect()
}

fn write_downsampled(rows: &Fewer) -> (FileSummary, Vec<u8>) {
    let start_timestamps =
        rows.values().any(|row| !(row.samples.start_ts.is_empty() && row.samples.histogram_start_ts.is_empty()));
    let aggregates = NonZeroUsize::new(rows.values().map(|row| row.samples.len()).max().unwrap_or(1));
    let columns = FileColumns { start_timestamps, aggregates, ..FileColumns::default() };
    let mut writer = Writer::new(Vec::new(), columns).unwrap();
    for (labels, row) in rows {
        writer.append_downsampled(labels, &row.samples, &row.aggregates).unwrap();
    }
    writer.finish().unwrap()
}

async fn read(bucket: &Bucket, identity: &FileIdentity, aggregate: Aggregate, range: TimeRange) -> Vec<SampleColumns> {
    let (file, _) = DataFile::open(bucket, None, identity).await.unwrap();
    let file = Arc::new(file);
    let mut reader = RowReader::new(Arc::clone(&file), aggregate == Aggregate::Last, aggregate);
    let all: Vec<u32> = (0..file.index().len() as u32).collect();
    reader.fetch_pages(file.fetch(bucket, reader.missing(&all, all.len(), 0)).await.unwrap());
    let of_row = |row: u32| {
        let mut samples = SampleColumns::default();
        reader.read(row, HistogramRequest { range, form: HistogramDetail::Whole }, &mut samples).unwrap();
        samples.complete_start_timestamps();
        samples
    };
    all.into_iter().map(of_row).collect()
}

fn expected(row: &Downsampled, aggregate: Aggregate) -> (Vec<f64>, Vec<i64>) {
    let Aggregates { counts, sums, mins, maxs, .. } = &row.aggregates;
    // A series with both floats and histograms retains all its samples.
    if aggregate == Aggregate::Last || !row.samples.histogram_ts.is_empty() {
        return (row.samples.values.clone(), Vec::new());
    }
    let left_out: Vec<i64> = counts.iter().map(|count| (count - 1).max(0)).collect();
    let none = left_out.iter().all(|left_out| *left_out == 0);
    let values = match aggregate {
        Aggregate::Sum => sums,
        Aggregate::Min => mins,
        _ => maxs,
    };
    (values.clone(), if none { Vec::new() } else { left_out })
}

fn is_same(aggregate: Aggregate, found: f64, expected: f64) -> bool {
    found.to_bits() == expected.to_bits()
        || aggregate == Aggregate::Sum
            && expected.is_finite()
            && (found - expected).abs() <= expected.abs() * 4.0 * f64::EPSILON
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn aggregates_round_trip(rows in rows()) {
        let fewer = downsampled(&rows);
        let (summary, file) = write_downsampled(&fewer);
        for index in [Some(summary.index.clone()), None] {
            let bucket = block_on(bucket_with(file.clone(), index));
            for aggregate in AGGREGATES {
                let found = block_on(read(&bucket, &identity(&summary), aggregate, TimeRange::ALL));
                for (row, found) in fewer.values().zip(found) {
                    let (values, left_out) = expected(row, aggregate);
                    prop_assert_eq!(&found.ts, &row.samples.ts);
                    prop_assert_eq!(found.left_out, left_out);
                    for (found, expected) in found.values.iter().zip(&values) {
                        prop_assert!(is_same(aggregate, *found, *expected), "{aggregate:?}: {found} and {expected}");
                    }
                }
            }
        }
    }
}

#[tokio::test]
async fn a_range_read_returns_the_aggregates_of_its_windows() {
    let mut rows = Rows::new();
    let ts: Vec<i64> = (1..=400).map(|i| i * 15_000).collect();
    let values = ts.iter().map(|ts| (ts / 15_000 % 40) as f64 / 10.0).collect();
    rows.insert(labels(&[("__name__", "a")]), SampleColumns { ts, values, ..SampleColumns::default() });
    let fewer = downsampled(&rows);
    let (summary, file) = write_downsampled(&fewer);
    let bucket = bucket_with(file, Some(summary.index.clone())).await;
    let range = TimeRange::new(10 * RESOLUTION_MS + 1, 20 * RESOLUTION_MS);
    let found = read(&bucket, &identity(&summary), Aggregate::Max, range).await.remove(0);
    assert_eq!((found.ts[0], found.ts.len(), found.left_out), (11 * RESOLUTION_MS, 10, vec![3; 10]));
    assert_eq!(
        found.values,
        (11..=20).map(|at| if at == 20 { 3.9 } else { f64::from(at * 4 % 40) / 10.0 }).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn the_ends_of_a_counter_are_its_first_and_last_sample_of_each_window_within_the_range() {
    let ts: Vec<i64> = (0..12).map(|i| 10_000 + i * 15_000).collect();
    let values = vec![1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, 0.5, 1.5, 2.5, 3.5, 4.5];
    let rows =
        Rows::from([(labels(&[("__name__", "a_total")]), SampleColumns { ts, values, ..SampleColumns::default() })]);
    let (summary, file) = write_downsampled(&downsampled(&rows));
    for index in [Some(summary.index.clone()), None] {
        let bucket = bucket_with(file.clone(), index).await;
        let identity = identity(&summary);
        let (opened, _) = DataFile::open(&bucket, None, &identity).await.unwrap();
        assert_eq!(opened.index().row_layout(0).tail_secs, Some(20));
        let range = TimeRange::new(RESOLUTION_MS - 20_000 + 1, 3 * RESOLUTION_MS);
        let found = read(&bucket, &identity, Aggregate::Ends { tail_secs: 20 }, range).await.remove(0);
        assert_eq!(found.ts, [55_000, 70_000, 100_000, 115_000, 130_000, 175_000]);
        assert_eq!(found.values, [4.0, 5.0, 7.0, 0.5, 1.5, 4.5]);
        assert_eq!(found.left_out, [2, 0, 1, 0, 0, 2]);
    }
}

/// Returns values typical of exporters: integer and fractional counters, gauges and constants.
fn value_of(series: usize, round: i64) -> f64 {
    let noise = (round as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15 ^ series as u64) >> 40;
    match series % 10 {
        0..=3 => (round * 100 + (noise % 100) as i64) as f64,
        4..=5 => (round * 1_500 + (noise % 1_000) as i64) as f64 / 100.0,
        6 => (noise % 10_000) as f64 / 100.0,
        _ => series as f64,
    }
}

/// Uses a week of samples at 15 s, the longest span of a file at that interval.
#[test]
fn copies_take_a_small_part_of_all_samples() {
    let mut all = Rows::new();
    let mut fine = Fewer::new();
    let mut coarse = Fewer::new();
    for series in 0..50 {
        let ts: Vec<i64> = (1..=40_320).map(|round| round * 15_000).collect();
        let values = ts.iter().map(|ts| value_of(series, ts / 15_000)).collect();
        let labels = labels(&[("__name__", &format!("metric_{series:04}")), ("instance", "a:9100"), ("job", "node")]);
        let samples = SampleColumns { ts, values, ..SampleColumns::default() };
        let mut of_minutes = Downsampled::default();
        let mut of_hours = Downsampled::default();
        of_minutes.take(&labels, &samples, 300_000);
        of_hours.take_from(&of_minutes, 3_600_000);
        all.insert(labels.clone(), samples);
        fine.insert(labels.clone(), of_minutes);
        coarse.insert(labels, of_hours);
    }
    let bytes = |(summary, file): (FileSummary, Vec<u8>)| (file.len() + summary.index.len()) as f64;
    let whole = bytes(write(&all));
    let shares = [&fine, &coarse].map(|rows| bytes(write_downsampled(rows)) / whole);
    println!("5 min: {:.4}, 1 h: {:.4} of {whole} bytes", shares[0], shares[1]);
    assert!(shares[0] <= 0.3 && shares[1] <= 0.03, "{shares:?}");
    let index = Index::open(&write_downsampled(&fine).0.index).unwrap();
    let rows = SampleColumn::ALL.iter().flat_map(|column| index.pages(*column)).map(|page| page.rows);
    assert_eq!(rows.max(), Some(8), "one series is read without many others");
}

/// Reads the fixtures of every format version. If `PHAROS_KEEP_FILES` is set, rewrites the newest fixture, for use with
/// the next version.
#[tokio::test]
async fn the_kept_downsampled_files_are_read() {
    let path = |name: &str, suffix: &str| format!("{}/testdata/{name}.{suffix}", env!("CARGO_MANIFEST_DIR"));
    let ts: Vec<i64> = (0..40).map(|i| 1_700_000_000_000 + i * 15_000 + i % 3).collect();
    let counter =
        SampleColumns { ts, values: (0..40).map(|i| f64::from(i % 23) / 2.0).collect(), ..SampleColumns::default() };
    let first = downsampled(&kept_rows_with_starts());
    let mut newest = kept_rows_with_starts();
    newest.insert(labels(&[("__name__", "requests_total")]), counter);
    let newest = downsampled(&newest);
    if std::env::var_os("PHAROS_KEEP_FILES").is_some() {
        let (summary, file) = write_downsampled(&newest);
        std::fs::write(path("durations", "parquet"), file).unwrap();
        std::fs::write(path("durations", "idx"), summary.index).unwrap();
    }
    assert!(newest.values().any(|row| row.aggregates.durations_ms.iter().any(|duration_ms| *duration_ms > 0)));
    for (name, fewer, has_durations) in [("downsampled", first, false), ("durations", newest, true)] {
        let [file, index] = ["parquet", "idx"].map(|suffix| std::fs::read(path(name, suffix)).unwrap());
        let bytes = file.len() as u64;
        let crc = crc32fast::hash(&file);
        let rows = fewer.len() as u64;
        let identity = FileIdentity { key: KEY.to_owned(), index_key: index_key(KEY), bytes, crc, rows };
        for index in [Some(index), None] {
            let bucket = bucket_with(file.clone(), index).await;
            for aggregate in AGGREGATES {
                for (row, found) in fewer.values().zip(read(&bucket, &identity, aggregate, TimeRange::ALL).await) {
                    let (values, left_out) = expected(row, aggregate);
                    assert_eq!((&found.ts, &found.left_out), (&row.samples.ts, &left_out));
                    assert!(found.values.iter().zip(&values).all(|(found, value)| is_same(aggregate, *found, *value)));
                }
            }
            let ends = read(&bucket, &identity, Aggregate::Ends { tail_secs: 0 }, TimeRange::ALL).await;
            for (row, found) in fewer.values().zip(ends) {
                let firsts = row.samples.ts.iter().zip(&row.aggregates.durations_ms).map(|(ts, ms)| ts - ms);
                let all: BTreeSet<_> = firsts.filter(|_| has_durations).chain(row.samples.ts.clone()).collect();
                assert_eq!(found.ts, Vec::from_iter(all), "{name}");
            }
        }
    }
}
