//! Tests on the fixture block in `testdata/encodings`, which Prometheus 3.16 wrote (`testdata/make.go`). The block is
//! read intact, to compare with what Prometheus reads, and corrupted.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use pharos_model::histogram::Span;
use pharos_model::{CounterResetHint, FloatHistogram, TimeRange};

use super::chunk::{ChunkSample, Value};
use super::*;

const START_MS: i64 = 1_700_006_400_000;

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/encodings")
}

fn file(name: &str) -> Vec<u8> {
    std::fs::read(folder().join(name)).unwrap()
}

fn bits(float: f64) -> String {
    format!("{:x}", float.to_bits())
}

fn list<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    format!("[{}]", items.iter().map(text).collect::<Vec<_>>().join(" "))
}

fn histogram_text(histogram: &FloatHistogram) -> String {
    let hint = match histogram.counter_reset_hint {
        CounterResetHint::Unknown => 0,
        CounterResetHint::CounterReset => 1,
        CounterResetHint::NotCounterReset => 2,
        CounterResetHint::Gauge => 3,
    };
    let span = |span: &Span| format!("{}+{}", span.offset, span.length);
    let numbers = [histogram.zero_threshold, histogram.zero_count, histogram.count, histogram.sum].map(bits).join(" ");
    let buckets = |buckets: &[f64]| list(buckets, |count| bits(*count));
    let FloatHistogram { schema, positive_spans, negative_spans, .. } = histogram;
    let positive = format!("{} {}", list(positive_spans, span), buckets(&histogram.positive_buckets));
    let negative = format!("{} {}", list(negative_spans, span), buckets(&histogram.negative_buckets));
    format!("{hint} {schema} {numbers} {positive} {negative} {}", buckets(&histogram.custom_values))
}

fn put(text: &mut String, sample: &ChunkSample) {
    let start = if sample.start_ms == 0 { 0 } else { sample.start_ms - START_MS };
    let value = match &sample.value {
        Value::Float(value) => bits(*value),
        Value::Histogram(histogram) => histogram_text(histogram),
    };
    writeln!(text, "{} {start} {value}", sample.ts - START_MS).unwrap();
}

/// Reads everything in an index and a chunk file.
fn read(index: Vec<u8>, chunks: Vec<u8>) -> Result<String, String> {
    let index = Index::open(index, Path::new("index")).map_err(|error| error.to_string())?;
    let segments = Segments::open(vec![(PathBuf::from("000001"), chunks)]);
    let mut segments = segments.map_err(|error| error.to_string())?;
    let mut text = String::new();
    for series in index.series() {
        let (_, series) = series.map_err(|error| error.to_string())?;
        writeln!(text, "{}", series.labels).unwrap();
        for chunk in &series.chunks {
            let raw = segments.read(chunk).map_err(|error| error.to_string())?;
            let mut times = Vec::new();
            let decoded = chunk::decode(raw.encoding, raw.data, |sample| {
                times.push(sample.ts);
                put(&mut text, &sample);
            });
            decoded.map_err(|error| error.to_string())?;
            assert_eq!((times.first(), times.last()), (Some(&chunk.min_ts), Some(&chunk.max_ts)));
        }
    }
    Ok(text)
}

#[test]
fn every_encoding_is_read_as_prometheus_reads_it() {
    let found = read(file("index"), file("chunks/000001")).unwrap();
    let expected = String::from_utf8(file("samples.txt")).unwrap();
    for (found, expected) in found.lines().zip(expected.lines()) {
        assert_eq!(found, expected);
    }
    assert_eq!(found.lines().count(), expected.lines().count());
}

#[test]
fn a_folder_is_a_block() {
    assert_eq!(blocks_below(&folder()).unwrap(), [folder()]);
    let other = folder().with_file_name("thanos-histograms");
    assert_eq!(blocks_below(folder().parent().unwrap()).unwrap(), [folder(), other]);
    let block = Block::open(&folder()).unwrap();
    let BlockFiles { index, tombstones } = block.files().unwrap();
    let all: Vec<_> = index.series().map(|series| series.unwrap()).collect();
    assert_eq!((all.len() as u64, block.bytes), (block.meta.stats.num_series, 1312 + 2917));
    let deleted = [(30, 60), (100, 130)].map(|(from, to)| TimeRange::new(START_MS + from * 1000, START_MS + to * 1000));
    assert_eq!((tombstones.of(all[0].0), tombstones.of(all[1].0)), (&deleted[..], &[][..]));
    let mut reader = index.series();
    for (series, expected) in all.iter().rev() {
        assert_eq!(&reader.get(*series).unwrap(), expected);
    }
    assert_eq!(block.segments().unwrap().read(&all[0].1.chunks[0]).unwrap().encoding, 1);
}

#[test]
fn damage_is_an_error_or_changes_nothing() {
    let files = [file("index"), file("chunks/000001")];
    let whole = read(files[0].clone(), files[1].clone()).unwrap();
    let mut errors = 0;
    for which in 0..files.len() {
        let mut check = |damage: &dyn Fn(&mut Vec<u8>)| {
            let mut damaged = files.clone();
            damage(&mut damaged[which]);
            let [index, chunks] = damaged;
            match read(index, chunks) {
                Ok(text) => assert_eq!(text, whole),
                Err(_) => errors += 1,
            }
        };
        for at in (0..files[which].len()).step_by(5) {
            check(&|file| file[at] ^= 0x41);
            check(&|file| file.truncate(at));
        }
    }
    assert!(errors > 1_500, "{errors}");
    let tombstones = file("tombstones");
    for at in 0..tombstones.len() {
        let mut damaged = tombstones.clone();
        damaged[at] ^= 0x41;
        assert!(Tombstones::decode(&damaged).is_err() && Tombstones::decode(&tombstones[..at]).is_err(), "{at}");
    }
}

#[test]
fn an_error_names_the_file_and_the_place() {
    let mut chunks = file("chunks/000001");
    chunks[20] ^= 1;
    let error = read(file("index"), chunks).unwrap_err();
    assert_eq!(error, "000001, at byte 8");
}

#[test]
fn a_damaged_entry_of_the_index_costs_only_its_series() {
    let read = |index: Vec<u8>| {
        let index = Index::open(index, Path::new("index")).unwrap();
        Vec::from_iter(index.series().map(Result::ok))
    };
    let whole = read(file("index"));
    for (at, series) in whole.iter().enumerate() {
        // The first byte of an entry is its length.
        for offset in [0, 3] {
            let mut damaged = file("index");
            damaged[series.as_ref().unwrap().0.0 as usize * 16 + offset] ^= 0x41;
            let mut expected = whole.clone();
            expected[at] = None;
            assert_eq!(read(damaged), expected);
        }
    }
}

/// Covers chunks that have a valid checksum but corrupt data.
#[test]
fn no_data_makes_a_decoder_panic() {
    let index = Index::open(file("index"), Path::new("index")).unwrap();
    let mut segments = Segments::open(vec![(PathBuf::from("000001"), file("chunks/000001"))]).unwrap();
    for series in index.series() {
        for chunk in series.unwrap().1.chunks {
            let RawChunk { encoding, data } = segments.read(&chunk).unwrap();
            for at in 0..data.len().min(200) {
                for change in [0x01, 0x80, 0xff] {
                    let mut data = data.to_vec();
                    data[at] ^= change;
                    let _ = chunk::decode(encoding, &data, drop);
                }
                let _ = chunk::decode(encoding, &data[..at], drop);
            }
        }
    }
    assert_eq!(chunk::decode(9, &[0; 10], drop), Err(chunk::ChunkError::Encoding(9)));
}

/// Version 1 refers to symbols and series by their file offsets.
#[test]
fn an_index_of_the_first_version_is_read() {
    let mut index = vec![0xba, 0xaa, 0xd7, 0, 1];
    let mut put_part = |part: &[u8], has_length: bool| {
        let at = index.len();
        match has_length {
            true => index.extend((part.len() as u32).to_be_bytes()),
            false => index.push(part.len() as u8),
        }
        index.extend(part);
        index.extend(crc32c(part).to_be_bytes());
        at
    };
    let texts = ["__name__", "job", "up", "x"];
    let mut table = 4u32.to_be_bytes().to_vec();
    let references = texts.map(|text| {
        table.push(text.len() as u8);
        table.extend(text.as_bytes());
        // The symbols start after the header and the table's length.
        (5 + 4 + table.len() - text.len() - 1) as u8
    });
    let symbols = put_part(&table, true);
    let [name, job, up, x] = references;
    let series = put_part(&[1, name, up, 1, 4, 3, 8], false);
    put_part(&[2, name, up, job, x, 0], false);
    let end = index.len();
    index.extend([0; 3]);
    let mut contents = Vec::new();
    [symbols, series, 0, 0, end + 3, end + 3].iter().for_each(|at| contents.extend((*at as u64).to_be_bytes()));
    index.extend(&contents);
    index.extend(crc32c(&contents).to_be_bytes());

    let index = Index::open(index, Path::new("index")).unwrap();
    let all: Vec<_> = index.series().map(|series| series.unwrap()).collect();
    let labels: Vec<_> = all.iter().map(|(_, series)| series.labels.to_string()).collect();
    assert_eq!(labels, [r#"{__name__="up"}"#, r#"{__name__="up", job="x"}"#]);
    assert_eq!(all[0].1.chunks, [ChunkMeta { min_ts: 2, max_ts: 5, reference: 8 }]);
    assert_eq!(index.series().get(all[1].0).unwrap(), all[1].1);
}
