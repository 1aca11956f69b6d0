//! Writes the samples of a WAL as a block.
//!
//! The WAL is ordered by time, and a block by series. A first pass finds the series, and a second divides the samples among
//! temporary files by ranges of series. Memory thus holds all labels, but only the samples of one file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pharos_model::binary::{put_prefixed, put_signed, put_varint};
use pharos_model::{LabelSet, TimeRange, TimestampMs};

use super::Wal;
use super::records::{self, Kind, Record, Sample};
use super::segment::Segment;
use crate::bytes::Cursor;
use crate::chunk::{SeriesSamples, Value};
use crate::{BlockError, BlockWriter, Reason, WriteError};

/// The [`disk_bytes`] of the samples of one temporary file. That is about a million floats.
const RANGE_BYTES_MAX: u64 = 16 << 20;
const BUFFER_BYTES_MAX: usize = 16 << 10;

/// The result of the first pass.
#[derive(Debug)]
pub struct WalSurvey<'a> {
    wal: &'a Wal,
    from_ms: TimestampMs,
    /// The [`disk_bytes`] of each series.
    series: BTreeMap<LabelSet, u64>,
    deleted: HashMap<u64, Vec<TimeRange>>,
    /// The first damage. It costs the rest of its segment.
    pub damage: Option<BlockError>,
}

/// The temporary file of a range of series. In its samples, `series` is the position in the order of the labels.
#[derive(Debug)]
struct Spill {
    path: PathBuf,
    buffer: Vec<u8>,
    last_ms: TimestampMs,
}

impl Wal {
    /// Reads all segments. Samples before `from_ms` are in blocks already, unless they arrived out of order.
    pub fn survey(&self, from_ms: TimestampMs) -> WalSurvey<'_> {
        let mut series: BTreeMap<LabelSet, u64> = BTreeMap::new();
        let mut references: HashMap<u64, (LabelSet, u64)> = HashMap::new();
        let mut deleted: HashMap<u64, Vec<TimeRange>> = HashMap::new();
        let mut add = |(labels, bytes): (LabelSet, u64)| *series.entry(labels).or_default() += bytes;

        let damage = self.replay(from_ms, |record| match record {
            Record::Series(all) => {
                all.into_iter()
                    .filter_map(|(number, labels)| references.insert(number, (labels, 0)))
                    .for_each(&mut add);
            }
            Record::Samples(samples) => {
                for sample in samples {
                    references.entry(sample.series).and_modify(|(_, bytes)| *bytes += disk_bytes(&sample));
                }
            }
            Record::Tombstones(all) => {
                for (number, range) in all {
                    deleted.entry(number).or_default().push(range);
                }
            }
            Record::Other => {}
        });

        references.into_values().for_each(add);
        series.retain(|_, bytes| *bytes > 0);
        WalSurvey { wal: self, from_ms, series, deleted, damage }
    }

    /// Visits all readable records, and returns the first damage.
    fn replay(&self, from_ms: TimestampMs, mut visit: impl FnMut(Record<'_>)) -> Option<BlockError> {
        let in_order = self.in_order.iter().map(|path| (path, from_ms));
        let out_of_order = self.out_of_order.iter().map(|path| (path, TimestampMs::MIN));

        let mut damage = None;
        for (path, from_ms) in in_order.chain(out_of_order) {
            if let Err(reason) = replay_segment(path, from_ms, &mut visit) {
                damage.get_or_insert(reason.in_file(path));
            }
        }
        damage
    }
}

fn replay_segment(path: &Path, from_ms: TimestampMs, visit: &mut impl FnMut(Record<'_>)) -> Result<(), Reason> {
    let mut segment = Segment::open(path)?;
    while let Some(bytes) = segment.next_record()? {
        let mut record = records::decode(&bytes)?;
        if let Record::Samples(samples) = &mut record {
            samples.retain(|sample| sample.ts >= from_ms);
        }
        visit(record);
    }
    Ok(())
}

/// Estimates what a sample takes in its temporary file and in the block, in which the counts of histograms are floats.
fn disk_bytes(sample: &Sample<'_>) -> u64 {
    let factor = match sample.kind {
        Kind::Float => 1,
        Kind::IntegerHistogram => 9,
        Kind::FloatHistogram => 2,
    };
    8 + factor * sample.value.len() as u64
}

impl WalSurvey<'_> {
    /// Estimates the space that [`Self::write_block`] needs.
    pub fn disk_bytes(&self) -> u64 {
        self.series.values().sum()
    }

    /// Writes the block [`Wal::ulid`] into an empty directory, unless there are no samples.
    pub fn write_block(&self, folder: &Path) -> Result<(), WriteError> {
        let series = Vec::from_iter(self.series.keys());
        let files = self.divide(&series, folder)?;

        let labels = series.iter().flat_map(|labels| labels.iter());
        let mut texts = BTreeSet::new();
        texts.extend(labels.flat_map(|label| [label.name, label.value]).map(str::to_owned));
        let mut writer = BlockWriter::create(folder, self.wal.ulid.clone(), texts)?;

        for path in files {
            let bytes = fs::read(&path).map_err(WriteError::of(&path))?;
            let invalid = |reason: Reason| WriteError::of(&path)(io::Error::other(reason));
            let mut samples = Spill::decode(&bytes).map_err(invalid)?;
            samples.sort_by_key(|sample| (sample.series, sample.ts));
            samples.dedup_by_key(|sample| (sample.series, sample.ts));
            for same in samples.chunk_by(|a, b| a.series == b.series) {
                append(&mut writer, series[same[0].series as usize], same)?;
            }
            fs::remove_file(&path).map_err(WriteError::of(&path))?;
        }
        writer.finish().map(drop)
    }

    /// Writes the temporary files, and returns them in the order of their series.
    fn divide(&self, series: &[&LabelSet], folder: &Path) -> Result<Vec<PathBuf>, WriteError> {
        let mut total = 0;
        let mut file_of = Vec::with_capacity(series.len());
        for bytes in self.series.values() {
            file_of.push((total / RANGE_BYTES_MAX) as usize);
            total += bytes;
        }
        let spill = |number: u64| Spill { path: folder.join(format!("{number}.tmp")), buffer: Vec::new(), last_ms: 0 };
        let mut spills = Vec::from_iter((0..=total / RANGE_BYTES_MAX).map(spill));

        let mut positions: HashMap<u64, Option<usize>> = HashMap::new();
        let mut failure = None;
        self.wal.replay(self.from_ms, |record| match record {
            Record::Series(all) => {
                positions.extend(all.iter().map(|(number, labels)| (*number, series.binary_search(&labels).ok())));
            }
            Record::Samples(samples) if failure.is_none() => {
                let add = |sample: Sample<'_>| match positions.get(&sample.series) {
                    Some(&Some(at)) => spills[file_of[at]].push(Sample { series: at as u64, ..sample }),
                    _ => Ok(()),
                };
                failure = samples.into_iter().filter(|sample| !self.is_deleted(sample)).try_for_each(add).err();
            }
            _ => {}
        });

        failure.map_or(Ok(()), Err)?;
        spills.into_iter().map(|mut spill| spill.flush().map(|()| spill.path)).collect()
    }

    fn is_deleted(&self, sample: &Sample<'_>) -> bool {
        self.deleted.get(&sample.series).is_some_and(|ranges| ranges.iter().any(|range| range.contains(sample.ts)))
    }
}

fn append(writer: &mut BlockWriter, labels: &LabelSet, samples: &[Sample<'_>]) -> Result<(), WriteError> {
    let mut floats: (Vec<_>, Vec<_>) = Default::default();
    let mut histograms: (Vec<_>, Vec<_>) = Default::default();
    for sample in samples {
        match sample.kind.decode(&mut Cursor::new(sample.value, "a sample")).expect("it was decoded before") {
            Value::Float(value) => floats.extend([(sample.ts, value)]),
            Value::Histogram(histogram) => histograms.extend([(sample.ts, Arc::new(histogram))]),
        }
    }

    let with_starts = samples.iter().filter(|sample| sample.start_ms != 0);
    let start_timestamps = &Vec::from_iter(with_starts.map(|sample| (sample.ts, sample.start_ms)));
    let (ts, values) = &floats;
    let (histogram_ts, histograms) = &histograms;
    writer.append(labels, SeriesSamples { ts, values, histogram_ts, histograms, start_timestamps })
}

impl Spill {
    fn push(&mut self, sample: Sample<'_>) -> Result<(), WriteError> {
        put_varint(&mut self.buffer, sample.series);
        put_signed(&mut self.buffer, sample.ts.wrapping_sub(self.last_ms));
        put_signed(&mut self.buffer, sample.start_ms);
        self.buffer.push(sample.kind as u8);
        put_prefixed(&mut self.buffer, sample.value);
        self.last_ms = sample.ts;
        if self.buffer.len() >= BUFFER_BYTES_MAX { self.flush() } else { Ok(()) }
    }

    /// Opens the file each time, because there may be more files than a process can keep open.
    fn flush(&mut self) -> Result<(), WriteError> {
        let file = OpenOptions::new().create(true).append(true).open(&self.path);
        file.and_then(|mut file| file.write_all(&self.buffer)).map_err(WriteError::of(&self.path))?;
        self.buffer.clear();
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Vec<Sample<'_>>, Reason> {
        let mut cursor = Cursor::new(bytes, "a sample");
        let mut samples = Vec::new();
        let mut ts: TimestampMs = 0;
        while !cursor.rest.is_empty() {
            let series = cursor.uvarint()?;
            ts = ts.wrapping_add(cursor.varint()?);
            let start_ms = cursor.varint()?;
            let kind =
                *Kind::ALL.get(usize::from(cursor.byte()?)).ok_or(Reason::Malformed("unknown kind of sample"))?;
            samples.push(Sample { series, ts, start_ms, kind, value: cursor.prefixed()? });
        }
        Ok(samples)
    }
}
