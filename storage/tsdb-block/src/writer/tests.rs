//! Tests that read written blocks back, using the reader that is itself tested against Prometheus.

use std::sync::Arc;

use pharos_model::{CounterResetHint, FloatHistogram};

use super::*;
use crate::bytes::Cursor;
use crate::chunk::{ChunkSample, Value};
use crate::{Block, blocks_below, ulid};

#[derive(Debug, Default)]
struct Columns {
    ts: Vec<TimestampMs>,
    values: Vec<f64>,
    histogram_ts: Vec<TimestampMs>,
    histograms: Vec<Arc<FloatHistogram>>,
}

impl Columns {
    fn samples(&self) -> SeriesSamples<'_> {
        let Self { ts, values, histogram_ts, histograms } = self;
        SeriesSamples { ts, values, histogram_ts, histograms, start_timestamps: &[] }
    }
}

/// Reads all series of a block.
fn read(folder: &Path) -> Vec<(LabelSet, Columns)> {
    let block = Block::open(folder).unwrap();
    let files = block.files().unwrap();
    let mut segments = block.segments().unwrap();
    let series = files.index.series().map(|series| series.unwrap().1);
    let decode = |series: crate::Series| {
        let mut columns = Columns::default();
        for chunk in &series.chunks {
            let raw = segments.read(chunk).unwrap();
            let take = |ChunkSample { ts, value, .. }| match value {
                Value::Float(value) => {
                    columns.ts.push(ts);
                    columns.values.push(value);
                }
                Value::Histogram(histogram) => {
                    columns.histogram_ts.push(ts);
                    columns.histograms.push(Arc::new(histogram));
                }
            };
            chunk::decode(raw.encoding, raw.data, take).unwrap();
        }
        (series.labels, columns)
    };
    series.map(decode).collect()
}

fn write(folder: &Path, series: &[(LabelSet, Columns)]) -> (PathBuf, WrittenBlock) {
    let labels = series.iter().flat_map(|(labels, _)| labels.iter());
    let texts = labels.flat_map(|label| [label.name.to_owned(), label.value.to_owned()]).collect();
    let name = ulid(1, [7; 10]);
    let mut writer = BlockWriter::create(folder, name.clone(), texts).unwrap();
    series.iter().for_each(|(labels, columns)| writer.append(labels, columns.samples()).unwrap());
    (folder.join(name), writer.finish().unwrap())
}

/// Formats series for comparison. Values are shown as bits, and hints are omitted because a reader trusts them only
/// within a chunk.
fn text(series: &[(LabelSet, Columns)]) -> Vec<String> {
    let text = |(labels, columns): &(LabelSet, Columns)| {
        let values: Vec<_> = columns.values.iter().map(|value| value.to_bits()).collect();
        let histograms = columns.histograms.iter().map(|histogram| {
            let is_gauge = histogram.counter_reset_hint == CounterResetHint::Gauge;
            (is_gauge, FloatHistogram { counter_reset_hint: CounterResetHint::Unknown, ..(**histogram).clone() })
        });
        let histograms: Vec<_> = histograms.collect();
        format!("{labels} {:?} {values:?} {:?} {histograms:?}", columns.ts, columns.histogram_ts)
    };
    series.iter().map(text).collect()
}

#[test]
fn a_block_comes_back() {
    let folder = tempfile::tempdir().unwrap();
    let kept = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/encodings"));
    let (path, written) = write(folder.path(), &kept);
    assert_eq!(blocks_below(folder.path()).unwrap(), std::slice::from_ref(&path));
    assert_eq!(text(&read(&path)), text(&kept));
    let meta = Block::open(&path).unwrap().meta;
    assert_eq!((meta.stats, meta.min_time, meta.max_time), (written.stats, written.min_ts, written.max_ts + 1));
    assert_eq!(written.stats.num_series, kept.len() as u64);
}

/// Checks the postings lists, which readers use to find series.
#[test]
fn each_label_has_its_series() {
    let folder = tempfile::tempdir().unwrap();
    let sample = || Columns { ts: vec![1], values: vec![2.0], ..Columns::default() };
    let labels = [[("a", "1"), ("b", "x")], [("a", "1"), ("b", "y")], [("a", "2"), ("b", "x")]];
    let series: Vec<_> = labels.iter().map(|pairs| (LabelSet::from_pairs(*pairs), sample())).collect();
    let (path, _) = write(folder.path(), &series);
    let index = fs::read(path.join("index")).unwrap();
    let number = |at: usize| u64::from_be_bytes(*index[at..].first_chunk().unwrap()) as usize;
    let part = |at: usize| {
        let mut cursor = Cursor::new(&index[at..], "a part");
        let length = cursor.u32().unwrap() as usize;
        let part = cursor.take(length).unwrap();
        assert_eq!(cursor.u32().unwrap(), crate::crc32c(part));
        part
    };
    let block = Block::open(&path).unwrap().files().unwrap();
    let references: Vec<u64> = block.index.series().map(|series| series.unwrap().0.0).collect();
    // The table's offset is the last of the six entries in the table of contents, just before the checksum.
    let mut table = Cursor::new(part(number(index.len() - 12)), "the table");
    let mut found = Vec::new();
    for _ in 0..table.u32().unwrap() {
        assert_eq!(table.uvarint().unwrap(), 2);
        let [name, value] = [(); 2].map(|()| std::str::from_utf8(table.prefixed().unwrap()).unwrap());
        let mut list = Cursor::new(part(table.uvarint().unwrap() as usize), "a list");
        let series = (0..list.u32().unwrap()).map(|_| u64::from(list.u32().unwrap()));
        let series: Vec<_> =
            series.map(|reference| references.iter().position(|one| *one == reference).unwrap()).collect();
        found.push(format!("{name}={value} {series:?}"));
    }
    assert_eq!(found, ["= [0, 1, 2]", "a=1 [0, 1]", "a=2 [2]", "b=x [0, 2]", "b=y [1]"]);
}

#[test]
fn an_unfinished_or_empty_writer_leaves_no_block() {
    let folder = tempfile::tempdir().unwrap();
    let (_, nothing) = write(folder.path(), &[(LabelSet::from_pairs([("a", "1")]), Columns::default())]);
    assert_eq!((nothing.stats, fs::read_dir(folder.path()).unwrap().count()), (Stats::default(), 0));
    drop(BlockWriter::create(folder.path(), ulid(1, [7; 10]), BTreeSet::new()).unwrap());
    assert!(blocks_below(folder.path()).unwrap().is_empty());
    let series =
        [(LabelSet::from_pairs([("a", "1")]), Columns { ts: vec![1], values: vec![2.0], ..Columns::default() })];
    let (path, _) = write(folder.path(), &series);
    assert_eq!(blocks_below(folder.path()).unwrap(), [path]);
}
