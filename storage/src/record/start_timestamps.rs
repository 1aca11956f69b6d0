//! The start timestamps of an append record: a column behind everything else, for records that have any.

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

/// The start timestamps of a record's samples under way. Each column is as long as it has to be.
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

/// When the counters of a record's samples began.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SampleStartTimestamps {
    pub rule: StartTimestampMode,
    /// For each known sample, then for each fresh one; 0 where it is not known. Empty when the record has none.
    pub all: Vec<TimestampMs>,
}

impl SampleStartTimestamps {
    /// The caller has bounded the counts.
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

    /// Those that are stored with their samples.
    pub(crate) fn stored(&self) -> &[TimestampMs] {
        if self.rule.stored { &self.all } else { &[] }
    }

    /// Those at which a sample of value 0 is added.
    pub(crate) fn zero_samples(&self) -> &[TimestampMs] {
        if self.rule.zero_samples { &self.all } else { &[] }
    }
}
