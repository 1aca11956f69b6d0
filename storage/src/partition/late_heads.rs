//! The bookkeeping of a tenant's two late heads, and the bounds on their size.
//!
//! The *open* head receives late samples. A flush makes it the *frozen* head, writes that to data files and empties it.
//! Each filling of a head has a generation, so a command that is repeated or delayed cannot affect later samples.

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader, put_signed, put_varint};

// Applying a record depends on these bounds, so they are part of its format: see `docs/format/append-record.md`.
/// The number of samples at which the open head is flushed. They are in chunk files, and cost disk space.
const FLUSH_SAMPLES: u64 = 8 << 20;
/// The open head is flushed when its charge exceeds that of the tenant's head by this many bytes. The bound grows with
/// the head, because a replay of the same series would otherwise be flushed after every sample of each series.
const FLUSH_EXTRA_BYTES: u64 = 4 << 20;
/// Late samples are deferred while both heads together have this multiple of the size at which one is flushed.
const BACKLOG_FLUSHES_MAX: u64 = 2;

/// The size of one or both late heads.
#[derive(Clone, Copy, Debug)]
pub(super) struct LateSize {
    pub(super) samples: u64,
    pub(super) charged_bytes: u64,
    /// The charge for the tenant's head.
    pub(super) head_bytes: u64,
}

impl LateSize {
    pub(super) fn needs_flush(self) -> bool {
        self.reaches(1)
    }

    pub(super) fn is_full(self) -> bool {
        self.reaches(BACKLOG_FLUSHES_MAX)
    }

    fn reaches(self, flushes: u64) -> bool {
        self.samples >= flushes * FLUSH_SAMPLES || self.charged_bytes >= flushes * (self.head_bytes + FLUSH_EXTRA_BYTES)
    }
}

/// One late head.
#[derive(Clone, Copy, Debug)]
pub(super) struct LateHead {
    /// The index of the head in the partition.
    pub(super) number: u32,
    pub(super) generation: u64,
    /// The number of samples that it has accepted, or 0 if it is not in use.
    pub(super) samples: u64,
    /// The proposer's time when it accepted the first of them, approximately.
    pub(super) opened_ms: TimestampMs,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LateHeads {
    pub(super) frozen: LateHead,
    pub(super) open: LateHead,
}

impl LateHeads {
    /// Starts the bookkeeping of the heads with the numbers `first` and `first + 1`.
    pub(super) fn new(first: u32) -> Self {
        let unused = |number| LateHead { number, generation: 0, samples: 0, opened_ms: 0 };
        Self { frozen: unused(first), open: unused(first + 1) }
    }

    /// Returns the heads that are in use, oldest first.
    pub(super) fn in_use(&self) -> impl Iterator<Item = LateHead> + use<> {
        [self.frozen, self.open].into_iter().filter(|head| head.samples > 0)
    }

    pub(super) fn is_frozen(&self, generation: u64) -> bool {
        self.frozen.samples > 0 && self.frozen.generation == generation
    }

    /// Freezes the open head if it has this generation and no other head is frozen.
    pub(super) fn freeze(&mut self, generation: u64) {
        if self.open.generation == generation && self.open.samples > 0 && self.frozen.samples == 0 {
            std::mem::swap(&mut self.open, &mut self.frozen);
            self.open.generation = generation.wrapping_add(1);
        }
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for LateHead { number, generation, samples, opened_ms } in [self.frozen, self.open] {
            put_varint(out, u64::from(number));
            put_varint(out, generation);
            put_varint(out, samples);
            put_signed(out, opened_ms);
        }
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FIELD: &str = "late head";
        let mut head = || -> Result<_, Malformed> {
            let number = reader.varint32(FIELD)?;
            let generation = reader.varint(FIELD)?;
            Ok(LateHead { number, generation, samples: reader.varint(FIELD)?, opened_ms: reader.signed(FIELD)? })
        };
        Ok(Self { frozen: head()?, open: head()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_is_due_at_half_the_size_at_which_samples_are_deferred() {
        for (samples, charged_mib, head_mib, expected) in [
            (FLUSH_SAMPLES - 1, 3, 0, (false, false)),
            (FLUSH_SAMPLES, 0, 0, (true, false)),
            (2 * FLUSH_SAMPLES, 0, 0, (true, true)),
            (1, 4, 0, (true, false)),
            (1, 8, 0, (true, true)),
            (1, 100, 100, (false, false)),
            (1, 208, 100, (true, true)),
        ] {
            let size = LateSize { samples, charged_bytes: charged_mib << 20, head_bytes: head_mib << 20 };
            assert_eq!((size.needs_flush(), size.is_full()), expected, "{size:?}");
        }
    }
}
