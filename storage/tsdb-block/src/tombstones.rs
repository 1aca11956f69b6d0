//! Reads the `tombstones` file, which lists samples that have been deleted but are still in the block.

use std::collections::BTreeMap;

use pharos_model::TimeRange;

use crate::bytes::Cursor;
use crate::{Reason, SeriesRef, crc32c};

const MAGIC: u32 = 0x0130_ba30;
const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// The deleted time ranges of each series.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tombstones(BTreeMap<SeriesRef, Vec<TimeRange>>);

impl Tombstones {
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        const WHAT: &str = "tombstones";
        let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(Reason::Truncated(WHAT))?;
        let mut cursor = Cursor::new(body, WHAT);
        if cursor.u32()? != MAGIC {
            return Err(Reason::Magic("a tombstones file"));
        }

        let version = cursor.byte()?;
        if version != VERSION {
            return Err(Reason::Version { what: WHAT, found: version.into() });
        }

        // The checksum does not cover the magic number and the version.
        if crc32c(cursor.rest) != u32::from_be_bytes(*checksum) {
            return Err(Reason::Checksum("the list of tombstones"));
        }

        let mut ranges: BTreeMap<SeriesRef, Vec<TimeRange>> = BTreeMap::new();
        while !cursor.rest.is_empty() {
            let series = SeriesRef(cursor.uvarint()?);
            let range = TimeRange::new(cursor.varint()?, cursor.varint()?);
            ranges.entry(series).or_default().push(range);
        }
        Ok(Self(ranges))
    }

    /// Returns the deleted ranges of a series. Both ends are inclusive, and ranges may overlap.
    pub fn of(&self, series: SeriesRef) -> &[TimeRange] {
        self.0.get(&series).map_or(&[], Vec::as_slice)
    }
}
