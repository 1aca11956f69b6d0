//! Decodes the repetition and definition levels of a page, which determine where rows end and which elements are null.
//!
//! Decoding works run by run. A run of equal levels costs the same at any length, and most pages consist almost
//! entirely of such runs.

use std::ops::Range;

use parquet::errors::{ParquetError, Result};
use pharos_model::binary::Reader;

/// The end of a row, counted in elements and in non-null values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RowEnd {
    pub elements: usize,
    pub values: usize,
}

/// The rows of a page.
#[derive(Debug, PartialEq)]
pub(crate) struct Rows {
    ends: Vec<RowEnd>,
    /// The definition level of each element, or `None` if no element is null.
    def: Option<Vec<u8>>,
}

/// Levels in their encoded form.
#[derive(Clone, Copy, Debug)]
pub(super) struct EncodedLevels<'a> {
    pub bytes: &'a [u8],
    /// Bits per level: 1 or 2.
    pub width: usize,
    pub len: usize,
}

/// A run of consecutive levels.
enum RleRun<'a> {
    Same {
        level: u8,
        len: usize,
    },
    /// Bit-packed levels, starting at the least significant bit of the first byte.
    Packed {
        bytes: &'a [u8],
        len: usize,
    },
}

impl Rows {
    /// Decodes the row boundaries of a page. Elements with definition level `present` have a value.
    pub(super) fn decode(rep: EncodedLevels<'_>, def: EncodedLevels<'_>, present: u8, rows: usize) -> Result<Self> {
        let starts = row_starts(rep, rows)?;
        let def = definitions(def, present)?;
        let values = |elements: Range<usize>| match &def {
            None => elements.len(),
            Some(def) => count(&def[elements], present),
        };
        let mut end = RowEnd::default();
        let ends = starts.into_iter().skip(1).chain([rep.len]).map(|next| {
            end = RowEnd { values: end.values + values(end.elements..next), elements: next };
            end
        });
        Ok(Self { ends: ends.collect(), def })
    }

    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the number of values in all rows.
    pub(crate) fn values(&self) -> usize {
        self.ends.last().map_or(0, |end| end.values)
    }

    /// Returns the positions of the values of row `i`.
    pub(crate) fn values_of(&self, i: usize) -> Range<usize> {
        self.start(i).values..self.ends[i].values
    }

    /// Returns the definition levels of row `i`, or `None` if the page has no null elements.
    pub(crate) fn def_of(&self, i: usize) -> Option<&[u8]> {
        let def = self.def.as_ref()?;
        Some(&def[self.start(i).elements..self.ends[i].elements])
    }

    fn start(&self, i: usize) -> RowEnd {
        if i == 0 { RowEnd::default() } else { self.ends[i - 1] }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.ends.len() * size_of::<RowEnd>() + self.def.as_ref().map_or(0, Vec::len)
    }
}

/// Counts the levels equal to `wanted`. It sums in bytes, because a SIMD instruction handles eight times as many bytes
/// as words.
fn count(levels: &[u8], wanted: u8) -> usize {
    let of_chunk = |chunk: &[u8]| chunk.iter().fold(0, |count: u8, level| count + u8::from(*level == wanted));
    levels.chunks(128).map(|chunk| usize::from(of_chunk(chunk))).sum()
}

/// Returns the positions of the elements that start a row, which have repetition level 0.
fn row_starts(rep: EncodedLevels<'_>, rows: usize) -> Result<Vec<usize>> {
    let wrong = || ParquetError::General(format!("page does not have the expected {rows} rows"));
    let mut starts = Vec::with_capacity(rows);
    rep.each_run(|at, run| {
        match run {
            RleRun::Same { level: 0, len } if len > rows - starts.len() => return Err(wrong()),
            RleRun::Same { level: 0, len } => starts.extend(at..at + len),
            RleRun::Same { .. } => {}
            RleRun::Packed { bytes, len } => {
                for (i, byte) in bytes.iter().enumerate() {
                    let mut zeros = !byte;
                    while zeros != 0 {
                        let position = i * 8 + zeros.trailing_zeros() as usize;
                        if position < len {
                            starts.push(at + position);
                        }
                        zeros &= zeros - 1;
                    }
                }
            }
        }
        if starts.len() > rows { Err(wrong()) } else { Ok(()) }
    })?;

    if starts.len() == rows && starts.first() == Some(&0) { Ok(starts) } else { Err(wrong()) }
}

/// Expands the definition levels to one byte each. Returns `None` if all of them equal `present`.
fn definitions(def: EncodedLevels<'_>, present: u8) -> Result<Option<Vec<u8>>> {
    let mut all_present = true;
    def.each_run(|_, run| {
        all_present &= matches!(run, RleRun::Same { level, .. } if level == present);
        Ok(())
    })?;
    if all_present {
        return Ok(None);
    }

    let mut levels = Vec::new();
    def.each_run(|_, run| {
        match run {
            RleRun::Same { level, len } => levels.resize(levels.len() + len, level),
            RleRun::Packed { bytes, len } => {
                let of_byte = 8 / def.width;
                let mask = (1_u8 << def.width) - 1;
                levels.extend((0..len).map(|i| bytes[i / of_byte] >> (i % of_byte * def.width) & mask));
            }
        }
        Ok(())
    })?;
    Ok(Some(levels))
}

impl<'a> EncodedLevels<'a> {
    /// Decodes Parquet's RLE/bit-packing hybrid and calls `take` with the start position and contents of each run.
    fn each_run(self, mut take: impl FnMut(usize, RleRun<'a>) -> Result<()>) -> Result<()> {
        let malformed = |error: pharos_model::binary::Malformed| ParquetError::General(error.to_string());
        let mut reader = Reader::new(self.bytes);
        let mut at = 0;

        while at < self.len {
            let header = reader.varint32("run of levels").map_err(malformed)? as usize;
            let run = if header & 1 == 1 {
                let groups = header >> 1;
                let bytes = reader.bytes(groups * self.width, "levels").map_err(malformed)?;
                RleRun::Packed { bytes, len: (groups * 8).min(self.len - at) }
            } else {
                let level = reader.u8("level").map_err(malformed)?;
                RleRun::Same { level, len: (header >> 1).min(self.len - at) }
            };

            let (RleRun::Same { len, .. } | RleRun::Packed { len, .. }) = run;
            take(at, run)?;
            at += len;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Encodes levels in any form that a writer may choose: runs of equal levels or bit-packed groups of eight.
    fn encode(levels: &[u8], width: usize, packed: &[bool]) -> Vec<u8> {
        let mut out = Vec::new();
        let mut at = 0;
        let mut choice = packed.iter().cycle();
        while at < levels.len() {
            let same = levels[at..].iter().take_while(|level| **level == levels[at]).count();
            if *choice.next().unwrap() || same < 3 {
                let group = &levels[at..levels.len().min(at + 8)];
                out.push(1 << 1 | 1);
                let bits = group.iter().rev().fold(0_u16, |bits, level| bits << width | u16::from(*level));
                out.extend_from_slice(&bits.to_le_bytes()[..width]);
                at += group.len();
            } else {
                pharos_model::binary::put_varint(&mut out, (same as u64) << 1);
                out.push(levels[at]);
                at += same;
            }
        }
        out
    }

    proptest! {
        #[test]
        fn rows_are_those_of_the_levels(
            lists in prop::collection::vec(prop::collection::vec(prop_oneof![9 => Just(3_u8), 1 => Just(2)], 0..40), 1..12),
            packed in prop::collection::vec(any::<bool>(), 1..9),
        ) {
            let mut rep = Vec::new();
            let mut def = Vec::new();
            let mut expected = Vec::new();
            for list in &lists {
                // A null list takes one level.
                let own: &[u8] = if list.is_empty() { &[0] } else { list };
                rep.extend((0..own.len()).map(|i| u8::from(i > 0)));
                def.extend_from_slice(own);
                expected.push((own.iter().filter(|level| **level == 3).count(), own));
            }
            let rep_bytes = encode(&rep, 1, &packed);
            let def_bytes = encode(&def, 2, &packed);
            let rep = EncodedLevels { bytes: &rep_bytes, width: 1, len: rep.len() };
            let def = EncodedLevels { bytes: &def_bytes, width: 2, len: def.len() };
            let rows = Rows::decode(rep, def, 3, lists.len()).unwrap();
            prop_assert_eq!(rows.len(), lists.len());
            let mut values = 0;
            for (i, (count, own)) in expected.into_iter().enumerate() {
                prop_assert_eq!(rows.values_of(i), values..values + count);
                values += count;
                prop_assert!(rows.def_of(i).is_none_or(|def| def == own) && (rows.def_of(i).is_some() || count == own.len()));
            }
            prop_assert_eq!(rows.values(), values);
            prop_assert!(Rows::decode(rep, def, 3, lists.len() + 1).is_err());
            prop_assert!(Rows::decode(rep, def, 3, lists.len() - 1).is_err());
        }

        #[test]
        fn any_bytes_are_levels_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..40), len in 0..200_usize, rows in 0..20_usize) {
            let levels = |width| EncodedLevels { bytes: &bytes, width, len };
            let _ = Rows::decode(levels(1), levels(2), 3, rows);
        }
    }
}
