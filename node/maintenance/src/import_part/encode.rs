//! Encodes a part, series by series.

use bytes::Bytes;
use pharos_model::{LabelSet, TimeRange};
use pharos_tsdb_block::RawChunk;

use super::PartHeader;

/// A builder that appends series and their chunks to a part.
#[derive(Debug, Default)]
pub struct PartBuilder {
    series: Vec<u8>,
    /// The offset of the last series' chunk count, and its current value.
    open: Option<(usize, u32)>,
}

impl PartBuilder {
    /// Starts a series. Series must be added in ascending label order. Samples in the `deleted` ranges count as
    /// deleted.
    pub fn begin_series(&mut self, labels: &LabelSet, deleted: &[TimeRange]) {
        self.put_bytes(labels.as_bytes());
        self.put(deleted.len() as u32);
        for range in deleted {
            self.series.extend(range.start_ms.to_le_bytes());
            self.series.extend(range.end_ms.to_le_bytes());
        }
        self.open = Some((self.series.len(), 0));
        self.put(0);
    }

    /// Adds a chunk to the current series.
    pub fn push_chunk(&mut self, chunk: &RawChunk<'_>) {
        self.series.push(chunk.encoding);
        self.put_bytes(chunk.data);
        let (at, count) = self.open.as_mut().expect("a chunk is of a series");
        *count += 1;
        self.series[*at..*at + 4].copy_from_slice(&count.to_le_bytes());
    }

    pub fn bytes(&self) -> usize {
        self.series.len()
    }

    /// Returns the complete message and resets the builder for another part.
    pub fn finish(&mut self, header: &PartHeader) -> Bytes {
        let header = serde_json::to_vec(header).expect("texts and numbers have a JSON form");
        let mut message = Vec::with_capacity(4 + header.len() + self.series.len() + super::CHECKSUM_BYTES);
        message.extend((header.len() as u32).to_le_bytes());
        message.extend(header);
        message.append(&mut self.series);
        self.open = None;
        message.extend(twox_hash::XxHash64::oneshot(0, &message).to_le_bytes());
        message.into()
    }

    fn put(&mut self, number: u32) {
        self.series.extend(number.to_le_bytes());
    }

    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put(bytes.len() as u32);
        self.series.extend(bytes);
    }
}
