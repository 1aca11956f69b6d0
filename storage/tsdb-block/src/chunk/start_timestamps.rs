//! Decodes start timestamps, which the newer chunk encodings store after each sample.

use super::bits::{BitReader, Damaged};

/// The decoder state for the start timestamps of consecutive samples.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StartTimestamps {
    has_first: bool,
    /// The index of the first sample after sample 0 that stores its own start timestamp, or 0 if there is none.
    change_at: u64,
    /// The distance from the start timestamp to the previous sample's timestamp.
    distance: i64,
    start_ms: i64,
}

impl StartTimestamps {
    pub(super) fn new(header: u8) -> Self {
        Self { has_first: header & 0x80 != 0, change_at: u64::from(header & 0x7f), ..Self::default() }
    }

    /// Decodes the start timestamp of sample `i`, given its timestamp and that of the previous sample.
    pub(super) fn read(&mut self, bits: &mut BitReader<'_>, i: u64, ts: i64, before: i64) -> Result<i64, Damaged> {
        if i == 0 {
            if self.has_first {
                self.distance = bits.varint()?;
                self.start_ms = ts.wrapping_sub(self.distance);
            }
        } else if self.change_at > 0 && i >= self.change_at {
            let read = bits.varbit()?;
            self.distance = if i == self.change_at { read } else { self.distance.wrapping_add(read) };
            self.start_ms = before.wrapping_sub(self.distance);
        }
        Ok(self.start_ms)
    }
}
