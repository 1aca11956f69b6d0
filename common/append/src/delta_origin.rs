//! What the ID of a delta says if it comes from an HA pair. `docs/format/append-record.md` describes the bits.

use pharos_model::TimestampMs;

/// The bits of a delta's ID from this one up are its source. Without one, all other bits are a hash.
pub const DELTA_SOURCE_SHIFT: u32 = 48;
/// With a source, the bits from this one up to the source are the length of the interval.
const INTERVAL_SHIFT: u32 = 26;
const INTERVAL_END_MS: u64 = 1 << (DELTA_SOURCE_SHIFT - INTERVAL_SHIFT);

/// The sender of a delta in an HA pair, and the time that the delta covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeltaOrigin {
    /// A number other than 0 for each election of the pair, or [`Self::STANDBY`].
    pub source: u16,
    /// The time from the start of the delta to its timestamp, or 0 if it is unknown.
    pub interval_ms: i64,
}

impl DeltaOrigin {
    /// The source of a server that is not elected. The store counts none of its deltas, and only reports whether it
    /// has counted their copies.
    pub const STANDBY: u16 = u16::MAX;

    /// Returns `None` unless the delta comes from an HA pair.
    pub fn of(id: u64) -> Option<Self> {
        let source = (id >> DELTA_SOURCE_SHIFT) as u16;
        (source != 0).then_some(Self { source, interval_ms: ((id >> INTERVAL_SHIFT) % INTERVAL_END_MS) as i64 })
    }

    /// Returns the ID of a delta with this origin. An interval that does not fit, of about 70 minutes, is unknown.
    pub fn id(self, hash: u64) -> u64 {
        let interval_ms = u64::try_from(self.interval_ms).ok().filter(|ms| *ms < INTERVAL_END_MS).unwrap_or(0);
        (u64::from(self.source) << DELTA_SOURCE_SHIFT)
            | (interval_ms << INTERVAL_SHIFT)
            | (hash % (1 << INTERVAL_SHIFT))
    }

    pub fn is_standby(self) -> bool {
        self.source == Self::STANDBY
    }

    /// Returns the start of a delta with the timestamp `ts`, if it is known.
    pub fn start_ms(self, ts: TimestampMs) -> Option<TimestampMs> {
        (self.interval_ms > 0).then_some(ts.saturating_sub(self.interval_ms))
    }
}
