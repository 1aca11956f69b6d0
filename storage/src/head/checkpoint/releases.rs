//! Serialization of the chosen series and of the traces of released ones. This section follows the IDs of deltas and is
//! written only if series were ever chosen.

use pharos_model::binary::{Malformed, Reader, put_signed, put_varint, require};

use super::super::Head;
use super::super::refs::SeriesRefTable;
use super::super::release::Trace;
use super::bounded;
use crate::index::Slot;

impl Head {
    pub(super) fn encode_releases(&self, out: &mut Vec<u8>) {
        if self.releases.generation == 0 {
            return;
        }
        put_varint(out, self.releases.generation);
        let mut chosen: Vec<_> = self.releases.chosen.iter().map(|slot| self.series_at(Slot(slot))).collect();
        chosen.sort_unstable();
        put_varint(out, chosen.len() as u64);
        chosen.iter().for_each(|series| put_varint(out, u64::from(series.0)));
        put_varint(out, self.releases.traces.len() as u64);
        for trace in &self.releases.traces {
            out.extend_from_slice(&trace.hash.to_le_bytes());
            put_signed(out, trace.ts);
            out.extend_from_slice(&trace.bits.to_le_bytes());
            out.push(u8::from(trace.is_total));
        }
    }

    pub(super) fn decode_releases(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "released series";
        if reader.is_empty() {
            return Ok(());
        }
        self.releases.generation = reader.varint(FIELD)?;
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            self.releases.chosen.insert(slot.0);
        }
        for _ in 0..bounded(reader, FIELD)? {
            let hash = reader.u64(FIELD)?;
            let ts = reader.signed(FIELD)?;
            let bits = reader.u64(FIELD)?;
            self.releases.traces.push(Trace { hash, ts, bits, is_total: reader.bool(FIELD)? });
        }
        self.releases.traces.shrink_to_fit();
        require(self.releases.traces.is_sorted_by(|a, b| a.hash < b.hash), FIELD)
    }
}
