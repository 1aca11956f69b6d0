//! Writes version 2 of the `index` file: symbols, series and postings.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use pharos_model::LabelSet;
use pharos_model::binary::{put_prefixed, put_signed, put_varint};

use super::WriteError;
use super::file::FileWriter;
use crate::index::{ALIGNMENT, MAGIC};
use crate::{ChunkMeta, crc32c};

const VERSION: u8 = 2;
/// The alignment of postings lists, in bytes.
const POSTINGS_ALIGNMENT: u64 = 4;

#[derive(Debug)]
pub(super) struct IndexWriter {
    out: FileWriter,
    /// The symbols in ascending order, indexed by symbol number.
    texts: Vec<Arc<str>>,
    numbers: HashMap<Arc<str>, u32>,
    symbols_at: u64,
    series_at: u64,
    /// The postings list of all series. `postings` holds the list for each label, keyed by the symbol numbers of its
    /// name and value.
    all: Vec<u32>,
    postings: HashMap<(u32, u32), Vec<u32>>,
    last: Option<LabelSet>,
}

impl IndexWriter {
    pub(super) fn create(path: &Path, texts: BTreeSet<String>) -> Result<Self, WriteError> {
        let mut out = FileWriter::create(path)?;
        out.put(&MAGIC.to_be_bytes())?;
        out.put(&[VERSION])?;
        let symbols_at = out.at;
        let texts: Vec<Arc<str>> = texts.into_iter().map(Arc::from).collect();
        let mut table = (texts.len() as u32).to_be_bytes().to_vec();
        texts.iter().for_each(|text| put_prefixed(&mut table, text.as_bytes()));
        put_part(&mut out, &table)?;
        let numbers = texts.iter().cloned().zip(0..).collect();
        let series_at = out.at;
        let all = Vec::new();
        let postings = HashMap::new();
        Ok(Self { out, texts, numbers, symbols_at, series_at, all, postings, last: None })
    }

    pub(super) fn append(&mut self, labels: &LabelSet, chunks: &[ChunkMeta]) -> Result<(), WriteError> {
        assert!(self.last.as_ref().is_none_or(|last| last < labels), "series come in the order of their labels");
        self.out.align(ALIGNMENT)?;
        let series = u32::try_from(self.out.at / ALIGNMENT);
        let series = series.map_err(|_| WriteError::TooLarge { file: self.out.path.clone() })?;
        self.all.push(series);

        let mut entry = Vec::new();
        put_varint(&mut entry, labels.len() as u64);
        for label in labels.iter() {
            let [name, value] = [label.name, label.value].map(|text| self.numbers[text]);
            put_varint(&mut entry, name.into());
            put_varint(&mut entry, value.into());
            self.postings.entry((name, value)).or_default().push(series);
        }
        put_chunks(&mut entry, chunks);

        let mut length = Vec::new();
        put_varint(&mut length, entry.len() as u64);
        self.out.put(&length)?;
        self.out.put(&entry)?;
        self.out.put(&crc32c(&entry).to_be_bytes())?;

        self.last = Some(labels.clone());
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<(), WriteError> {
        let series_end = self.out.at;
        self.out.align(POSTINGS_ALIGNMENT)?;
        let postings_at = self.out.at;

        let postings: BTreeMap<_, _> = std::mem::take(&mut self.postings).into_iter().collect();
        let mut table = (postings.len() as u32 + 1).to_be_bytes().to_vec();
        let all = std::mem::take(&mut self.all);
        self.put_postings("", "", &all, &mut table)?;
        for ((name, value), series) in postings {
            let [name, value] = [name, value].map(|number| Arc::clone(&self.texts[number as usize]));
            self.put_postings(&name, &value, &series, &mut table)?;
        }

        let table_at = self.out.at;
        put_part(&mut self.out, &table)?;

        // The label indices between the series and the postings are omitted, because no reader needs them any more.
        let parts = [self.symbols_at, self.series_at, series_end, table_at, postings_at, table_at];
        let contents: Vec<u8> = parts.into_iter().flat_map(u64::to_be_bytes).collect();
        self.out.put(&contents)?;
        self.out.put(&crc32c(&contents).to_be_bytes())?;
        self.out.finish()
    }

    /// Writes the postings list of a label, and records its offset in the table.
    fn put_postings(&mut self, name: &str, value: &str, series: &[u32], table: &mut Vec<u8>) -> Result<(), WriteError> {
        self.out.align(POSTINGS_ALIGNMENT)?;
        table.push(2);
        put_prefixed(table, name.as_bytes());
        put_prefixed(table, value.as_bytes());
        put_varint(table, self.out.at);
        let count = series.len() as u32;
        let list: Vec<u8> = std::iter::once(&count).chain(series).flat_map(|number| number.to_be_bytes()).collect();
        put_part(&mut self.out, &list)
    }
}

/// Writes a section with a length prefix and a trailing checksum.
fn put_part(out: &mut FileWriter, part: &[u8]) -> Result<(), WriteError> {
    let length = u32::try_from(part.len()).map_err(|_| WriteError::TooLarge { file: out.path.clone() })?;
    out.put(&length.to_be_bytes())?;
    out.put(part)?;
    out.put(&crc32c(part).to_be_bytes())
}

fn put_chunks(out: &mut Vec<u8>, chunks: &[ChunkMeta]) {
    put_varint(out, chunks.len() as u64);
    let mut before: Option<&ChunkMeta> = None;
    for chunk in chunks {
        match before {
            None => put_signed(out, chunk.min_ts),
            Some(before) => put_varint(out, chunk.min_ts.wrapping_sub(before.max_ts) as u64),
        }
        put_varint(out, chunk.max_ts.wrapping_sub(chunk.min_ts) as u64);
        match before {
            None => put_varint(out, chunk.reference),
            Some(before) => put_signed(out, chunk.reference.wrapping_sub(before.reference) as i64),
        }
        before = Some(chunk);
    }
}
