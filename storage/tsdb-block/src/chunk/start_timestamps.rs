//! Start timestamps, which chunks of newer encodings have behind their samples.

use super::bits::{BitReader, Damaged};

/// Reads the start of one sample after another.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StartTimestamps {
    has_first: bool,
    /// The first sample behind the first one that has a start of its own; 0 for none.
    change_at: u64,
    /// From the start to the sample before.
    distance: i64,
    start_ms: i64,
}

impl StartTimestamps {
    pub(super) fn new(header: u8) -> Self {
        Self { has_first: header & 0x80 != 0, change_at: u64::from(header & 0x7f), ..Self::default() }
    }

    /// The start of sample `i`, whose own time and that of the one before are known.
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
