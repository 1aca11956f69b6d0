//! The start timestamps of an append record, stored in an optional last column.

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader};

use crate::start_timestamps::{self, StartTimestampColumn, StartTimestampMode};

const STORED: u8 = 1;
const ZERO_SAMPLES: u8 = 2;

impl StartTimestampMode {
    pub(super) fn byte(self) -> u8 {
        let Self { stored, zero_samples } = self;
        (u8::from(stored) * STORED) | (u8::from(zero_samples) * ZERO_SAMPLES)
    }

    pub(super) fn take(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match reader.u8("rule of start timestamps")? {
            byte if byte & !(STORED | ZERO_SAMPLES) == 0 => {
                Ok(Self { stored: byte & STORED != 0, zero_samples: byte & ZERO_SAMPLES != 0 })
            }
            _ => Err(Malformed("rule of start timestamps")),
        }
    }
}

/// The start timestamps of a record under construction. Each column extends only to its last start timestamp.
#[derive(Debug, Default)]
pub(super) struct StartColumns {
    pub(super) rule: StartTimestampMode,
    pub(super) known: StartTimestampColumn,
    pub(super) fresh: StartTimestampColumn,
}

impl StartColumns {
    pub(super) fn is_empty(&self) -> bool {
        self.rule == StartTimestampMode::default() || self.known.is_empty() && self.fresh.is_empty()
    }

    pub(super) fn byte_len(&self) -> usize {
        self.known.byte_len() + self.fresh.byte_len()
    }

    pub(super) fn put(&mut self, out: &mut Vec<u8>, known: usize, fresh: usize) {
        self.known.pad(known);
        self.known.put(out);
        self.fresh.pad(fresh);
        self.fresh.put(out);
    }
}

/// The decoded start timestamps of a record's samples.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleStartTimestamps {
    pub rule: StartTimestampMode,
    /// One entry per known sample and then per fresh sample, or 0 if it is unknown. Empty if the record has none.
    pub all: Vec<TimestampMs>,
}

impl SampleStartTimestamps {
    /// Decodes both columns. The caller must have validated the counts.
    pub(super) fn take(
        body: &mut Reader<'_>,
        rule: StartTimestampMode,
        known: usize,
        fresh: usize,
    ) -> Result<Self, Malformed> {
        let mut all = Vec::new();
        start_timestamps::take(body, known, &mut all)?;
        start_timestamps::take(body, fresh, &mut all)?;
        Ok(Self { rule, all })
    }

    /// Returns the start timestamps to store with their samples.
    pub(crate) fn stored(&self) -> &[TimestampMs] {
        if self.rule.stored { &self.all } else { &[] }
    }

    /// Returns the start timestamps at which to insert a zero sample.
    pub fn zero_samples(&self) -> &[TimestampMs] {
        if self.rule.zero_samples { &self.all } else { &[] }
    }
}
