//! Serialization of the start timestamps of a head. This section follows the histograms and is written only if the head
//! has ever had a start timestamp, or if a later section is written.

use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};

use super::super::Head;
use super::super::refs::SeriesRefTable;
use super::super::start_timestamps::OutOfOrderStartTimestamps;
use super::bounded;
use crate::start_timestamps::StartTimestampColumn;

impl Head {
    pub(super) fn encode_start_timestamps(&self, out: &mut Vec<u8>) {
        if !self.encodes_start_timestamps() {
            return;
        }

        let open = self.by_reference(self.start_timestamps.open.iter());
        put_varint(out, open.len() as u64);
        for (series, (slot, column)) in open {
            put_varint(out, u64::from(series.0));
            put_prefixed(out, &column.clone().into_bytes(self.open_count(*slot).into()));
        }

        let out_of_order = self.by_reference(self.start_timestamps.out_of_order.iter());
        put_varint(out, out_of_order.len() as u64);
        for (series, (_, waiting)) in out_of_order {
            put_varint(out, u64::from(series.0));
            put_varint(out, waiting.len() as u64);
            for (ts, start) in waiting {
                put_signed(out, *ts);
                put_signed(out, *start);
            }
        }
    }

    pub(super) fn decode_start_timestamps(
        &mut self,
        reader: &mut Reader<'_>,
        refs: &SeriesRefTable,
    ) -> Result<(), Malformed> {
        const FIELD: &str = "start timestamps";
        if reader.is_empty() {
            return Ok(());
        }

        self.start_timestamps.any = true;
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let column = StartTimestampColumn::restore(reader.prefixed(FIELD)?, self.open_count(slot).into())?;
            self.start_timestamps.open.insert(slot, column);
        }

        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let count = bounded(reader, FIELD)?;
            let start = |_| Ok((reader.signed(FIELD)?, reader.signed(FIELD)?));
            let waiting: OutOfOrderStartTimestamps = (0..count).map(start).collect::<Result<_, _>>()?;
            self.start_timestamps.out_of_order.insert(slot, waiting);
        }
        Ok(())
    }
}
