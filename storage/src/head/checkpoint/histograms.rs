//! Serialization of the histograms of a head.
//!
//! This section follows all sections of the older format. It is written only if the head has histograms, or if a
//! later section is written. The encoding of other heads is therefore unchanged.

use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};
use pharos_model::histogram::wire;

use super::super::Head;
use super::super::histograms::{OUT_OF_ORDER_HISTOGRAMS_MAX, OutOfOrderHistograms};
use super::super::refs::SeriesRefTable;
use super::bounded;
use crate::chunk::histogram::OpenHistogramChunk;

impl Head {
    pub(super) fn encode_histograms(&self, out: &mut Vec<u8>) {
        if self.histograms.is_empty() && self.out_of_order_histograms.is_empty() && !self.encodes_start_timestamps() {
            return;
        }

        let mut open: Vec<_> = self.histograms.iter().map(|(&slot, chunk)| (self.series_at(slot), chunk)).collect();
        open.sort_unstable_by_key(|&(series, _)| series);
        put_varint(out, open.len() as u64);
        for (series, chunk) in open {
            put_varint(out, u64::from(series.0));
            out.push(chunk.count());
            put_prefixed(out, chunk.stream());
        }

        let mut out_of_order: Vec<_> = self
            .out_of_order_histograms
            .iter()
            .map(|(&slot, out_of_order)| (self.series_at(slot), out_of_order))
            .collect();
        out_of_order.sort_unstable_by_key(|&(series, _)| series);
        put_varint(out, out_of_order.len() as u64);

        let mut bytes = Vec::new();
        for (series, buffer) in out_of_order {
            put_varint(out, u64::from(series.0));
            put_varint(out, buffer.len() as u64);
            for (ts, histogram) in buffer {
                put_signed(out, *ts);
                bytes.clear();
                wire::put(&mut bytes, histogram);
                put_prefixed(out, &bytes);
            }
        }
    }

    pub(super) fn decode_histograms(
        &mut self,
        reader: &mut Reader<'_>,
        refs: &SeriesRefTable,
    ) -> Result<(), Malformed> {
        if reader.is_empty() {
            return Ok(());
        }
        self.decode_open_histograms(reader, refs)?;
        self.decode_out_of_order_histograms(reader, refs)
    }

    fn decode_open_histograms(&mut self, reader: &mut Reader<'_>, refs: &SeriesRefTable) -> Result<(), Malformed> {
        const FIELD: &str = "open chunk of histograms";
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let count = reader.u8(FIELD)?;
            let chunk = OpenHistogramChunk::restore(reader.prefixed(FIELD)?, count)?;
            let floats = &self.series[slot.0 as usize].chunk;
            if floats.count() > 0 || floats.newest_ts() != chunk.newest_ts() {
                return Err(Malformed(FIELD));
            }
            if self.histograms.insert(slot, Box::new(chunk)).is_some() {
                return Err(Malformed(FIELD));
            }
            self.open_chunks += 1;
        }
        Ok(())
    }

    fn decode_out_of_order_histograms(
        &mut self,
        reader: &mut Reader<'_>,
        refs: &SeriesRefTable,
    ) -> Result<(), Malformed> {
        const FIELD: &str = "late histograms";
        for _ in 0..bounded(reader, FIELD)? {
            let slot = self.decode_live(reader, refs, FIELD)?;
            let count = bounded(reader, FIELD)?;
            if count >= OUT_OF_ORDER_HISTOGRAMS_MAX {
                return Err(Malformed(FIELD));
            }

            let sample = |_| {
                let ts = reader.signed(FIELD)?;
                Ok((ts, wire::decode(reader.prefixed(FIELD)?).map_err(|_| Malformed(FIELD))?))
            };
            let buffer: OutOfOrderHistograms = (0..count).map(sample).collect::<Result<_, _>>()?;
            self.out_of_order_histograms.insert(slot, buffer);
        }
        Ok(())
    }
}
