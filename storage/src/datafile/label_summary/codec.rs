//! The bytes of a summary. Decoding never panics, and allocates in proportion to its input.

use bytes::Bytes;
use parquet::bloom_filter::Sbbf;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_u32, put_varint, require};
use roaring::RoaringBitmap;

use super::{FILTER_BLOCK_BYTES, FileLabels, LabelSummary, filter_bytes};
use crate::disk_cache::FileId;

const MAGIC: &[u8; 8] = b"PHLSUM01";

impl LabelSummary {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = MAGIC.to_vec();
        put_varint(&mut out, self.labels.len() as u64);
        for (name, positions) in &self.labels {
            put_prefixed(&mut out, name.as_bytes());
            put_varint(&mut out, positions.len() as u64 - 1);
            positions.clone().skip(1).for_each(|at| put_prefixed(&mut out, self.values.get(at as usize).as_bytes()));
        }

        put_varint(&mut out, self.entries.len() as u64);
        for FileLabels { listed, filter } in &self.entries {
            put_varint(&mut out, listed.serialized_size() as u64);
            listed.serialize_into(&mut out).expect("writing to memory cannot fail");
            put_varint(&mut out, filter_bytes(filter) as u64);
            filter.write_bitset(&mut out).expect("writing to memory cannot fail");
        }

        put_varint(&mut out, self.files.len() as u64);
        for (id, entry) in &self.files {
            out.extend_from_slice(&id.0.to_le_bytes());
            put_varint(&mut out, u64::from(*entry));
        }

        let checksum = crc32fast::hash(&out);
        put_u32(&mut out, checksum);
        out.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (checked, checksum) = bytes.split_last_chunk().ok_or(Malformed("checksum"))?;
        require(crc32fast::hash(checked) == u32::from_le_bytes(*checksum), "checksum")?;
        let mut reader = Reader::new(checked);
        require(reader.array("magic number")? == *MAGIC, "magic number")?;

        let mut summary = Self::default();
        for _ in 0..reader.varint("count of labels")? {
            summary.read_label(&mut reader)?;
        }

        for _ in 0..reader.varint("count of entries")? {
            let listed =
                RoaringBitmap::deserialize_from(reader.prefixed("bitmap")?).map_err(|_| Malformed("bitmap"))?;
            let bits = reader.prefixed("filter")?;
            require(!bits.is_empty() && bits.len().is_multiple_of(FILTER_BLOCK_BYTES), "filter")?;
            summary.entries.push(FileLabels { listed, filter: Sbbf::new(bits) });
        }

        for _ in 0..reader.varint("count of files")? {
            let id = FileId(u128::from_le_bytes(reader.array("file")?));
            let entry = reader.varint32("entry")?;
            require((entry as usize) < summary.entries.len(), "entry")?;
            summary.files.insert(id, entry);
        }

        reader.end().map(|()| summary)
    }

    fn read_label(&mut self, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        let name = reader.prefixed_str("label name")?;
        require(self.labels.last_key_value().is_none_or(|(last, _)| last.as_str() < name), "order of labels")?;
        let start = self.values.len() as u32;
        let mut last = "";
        self.values.push(last);
        for _ in 0..reader.varint("count of values")? {
            let value = reader.prefixed_str("label value")?;
            require(last < value, "order of values")?;
            self.values.push(value);
            last = value;
        }
        self.labels.insert(name.to_owned(), start..self.values.len() as u32);
        Ok(())
    }
}
