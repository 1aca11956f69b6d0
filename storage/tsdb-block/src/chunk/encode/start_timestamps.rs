//! Encodes start timestamps, which the newer chunk encodings store after each sample.

use pharos_model::TimestampMs;

use super::bits::BitWriter;

/// The encoder state for the start timestamps of one chunk, which has at most 128 samples.
#[derive(Debug)]
pub(super) struct StartTimestamps<'a> {
    ts: &'a [TimestampMs],
    starts: &'a [TimestampMs],
    /// The index of the first sample whose start timestamp differs from the one before it, or 0 if there is none.
    change_at: usize,
}

impl<'a> StartTimestamps<'a> {
    /// Returns `None` if no sample has a start timestamp.
    pub(super) fn new(ts: &'a [TimestampMs], starts: &'a [TimestampMs]) -> Option<Self> {
        let change_at = starts.iter().position(|start| *start != starts[0]).unwrap_or(0);
        starts.iter().any(|start| *start != 0).then_some(Self { ts, starts, change_at })
    }

    pub(super) fn header(&self) -> u8 {
        u8::from(self.starts[0] != 0) << 7 | self.change_at as u8
    }

    /// Writes the start timestamp of sample `i`, if the reader cannot infer it.
    pub(super) fn put(&self, out: &mut BitWriter, i: usize) {
        let distance = |i: usize| self.ts[i.saturating_sub(1)].wrapping_sub(self.starts[i]);
        if i == 0 {
            if self.starts[0] != 0 {
                out.put_varint(distance(0));
            }
        } else if i == self.change_at {
            out.put_varbit(distance(i));
        } else if self.change_at > 0 && i > self.change_at {
            out.put_varbit(distance(i).wrapping_sub(distance(i - 1)));
        }
    }
}
