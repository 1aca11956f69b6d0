//! Serialization of the IDs of counted deltas. This section follows the start timestamps and is written only if the
//! head has such IDs, or if a later section is written.

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, Reader, put_signed, put_varint};

use super::super::Head;
use super::super::delta_ids::CountedDeltas;
use super::super::refs::SeriesRefTable;
use super::bounded;

impl Head {
    pub(super) fn encode_delta_ids(&self, out: &mut Vec<u8>) {
        if !self.encodes_delta_ids() {
            return;
        }
        out.push(u8::from(self.start_timestamps.any));
        let by_series = self.by_reference(self.delta_ids.iter());
        put_varint(out, by_series.len() as u64);
        for (series, (_, counted)) in by_series {
            put_varint(out, u64::from(series.0));
            put_signed(out, counted.forgotten_until_ms);
            put_signed(out, counted.stored_until_ms);
            put_varint(out, counted.keys.len() as u64);
            let mut previous: TimestampMs = 0;
            for &(ts, id) in &counted.keys {
                put_signed(out, ts.wrapping_sub(std::mem::replace(&mut previous, ts)));
                out.extend_from_slice(&id.to_le_bytes());
            }
        }
    }

    pub(super) fn decode_delta_ids(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "IDs of deltas";
        if reader.is_empty() {
            return Ok(());
        }
        self.start_timestamps.any = reader.u8(FIELD)? != 0;
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let forgotten_until_ms = reader.signed(FIELD)?;
            let stored_until_ms = reader.signed(FIELD)?;
            let count = bounded(reader, FIELD)?;
            let mut keys = Vec::with_capacity(count);
            let mut ts = 0_i64;
            for _ in 0..count {
                ts = ts.wrapping_add(reader.signed(FIELD)?);
                keys.push((ts, reader.u64(FIELD)?));
            }
            self.delta_ids.insert(slot, CountedDeltas { keys, forgotten_until_ms, stored_until_ms });
        }
        Ok(())
    }
}
