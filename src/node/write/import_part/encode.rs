//! Puts a part together, series by series.

use bytes::Bytes;
use pharos_model::{LabelSet, TimeRange};
use pharos_tsdb_block::RawChunk;

use super::PartHeader;

/// Series and chunks as they come.
#[derive(Debug, Default)]
pub struct PartBuilder {
    series: Vec<u8>,
    /// Where the count of chunks of the last series is, and how many there are.
    open: Option<(usize, u32)>,
}

impl PartBuilder {
    /// Begins a series; labels ascend. Samples in the ranges are deleted.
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

    /// Adds a chunk of that series.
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

    /// The whole message. Another part can be begun.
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
