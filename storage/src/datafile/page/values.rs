//! Lazy decoders for the values of a page. A page stays encoded in memory, and each row is decoded on demand.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parquet::errors::{ParquetError, Result};
use pharos_model::binary::{Reader, unzigzag};

/// The values of a page in one Parquet encoding.
pub(crate) trait Values: Clone + Into<AnyValues> + TryFrom<AnyValues> {
    type Value;
    /// Opens `bytes`, which encode `len` values.
    fn open(bytes: Bytes, len: usize) -> Result<Self>;
    /// Appends the values in `range` to `out`. This is fastest if successive ranges ascend.
    fn read(&mut self, range: Range<usize>, out: &mut Vec<Self::Value>) -> Result<()>;
    /// Makes later reads fast wherever they start. This may take as long as reading all values.
    fn prepare_seeking(&mut self) -> Result<()> {
        Ok(())
    }

    fn memory_bytes(&self) -> usize;
}

/// Declares [`AnyValues`], with a variant for each of the given types.
macro_rules! any_values {
    ($($encoding:ident),*) => {
        /// The values of a page in any of the encodings.
        #[derive(Clone, Debug)]
        pub(crate) enum AnyValues {
            $($encoding($encoding)),*
        }

        $(impl From<$encoding> for AnyValues {
            fn from(values: $encoding) -> Self {
                Self::$encoding(values)
            }
        }

        impl TryFrom<AnyValues> for $encoding {
            type Error = ();

            fn try_from(values: AnyValues) -> Result<Self, ()> {
                if let AnyValues::$encoding(values) = values { Ok(values) } else { Err(()) }
            }
        })*
    };
}

any_values!(ByteStreamSplit, Plain, DeltaBinaryPacked, DeltaLengthByteArray);

fn damaged(what: &str) -> ParquetError {
    ParquetError::General(format!("damaged {what}"))
}

/// Integers in `BYTE_STREAM_SPLIT` encoding: the first bytes of all values, then the second bytes, and so on.
#[derive(Clone, Debug)]
pub(crate) struct ByteStreamSplit {
    bytes: Bytes,
    len: usize,
}

impl Values for ByteStreamSplit {
    type Value = i64;

    fn open(bytes: Bytes, len: usize) -> Result<Self> {
        if len.checked_mul(8) == Some(bytes.len()) { Ok(Self { bytes, len }) } else { Err(damaged("integers")) }
    }

    fn read(&mut self, range: Range<usize>, out: &mut Vec<i64>) -> Result<()> {
        let streams: [_; 8] = std::array::from_fn(|at| self.bytes[at * self.len..][range.clone()].as_chunks::<8>());
        out.reserve(range.len());
        for at in 0..range.len() / 8 {
            let words = streams.map(|(words, _)| u64::from_le_bytes(words[at]));
            out.extend(transposed(words).map(u64::cast_signed));
        }
        out.extend((0..range.len() % 8).map(|at| i64::from_le_bytes(streams.map(|(_, rest)| rest[at]))));
        Ok(())
    }

    fn memory_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Transposes an 8x8 byte matrix: byte `j` of word `i` becomes byte `i` of word `j`.
#[inline]
fn transposed(mut words: [u64; 8]) -> [u64; 8] {
    for (apart, mask) in [(4, 0x0000_0000_ffff_ffff), (2, 0x0000_ffff_0000_ffff), (1, 0x00ff_00ff_00ff_00ff)] {
        for low in (0..8).filter(|at| at & apart == 0) {
            let swapped = (words[low] >> (8 * apart) ^ words[low + apart]) & mask;
            words[low] ^= swapped << (8 * apart);
            words[low + apart] ^= swapped;
        }
    }
    words
}

/// Doubles in `PLAIN` encoding.
#[derive(Clone, Debug)]
pub(crate) struct Plain(Bytes);

impl Values for Plain {
    type Value = f64;

    fn open(bytes: Bytes, len: usize) -> Result<Self> {
        if len.checked_mul(8) == Some(bytes.len()) { Ok(Self(bytes)) } else { Err(damaged("doubles")) }
    }

    fn read(&mut self, range: Range<usize>, out: &mut Vec<f64>) -> Result<()> {
        out.extend(self.0.as_chunks().0[range].iter().map(|bytes| f64::from_le_bytes(*bytes)));
        Ok(())
    }

    fn memory_bytes(&self) -> usize {
        self.0.len()
    }
}

/// Integers in `DELTA_BINARY_PACKED` encoding, which can only be decoded from the start.
#[derive(Clone, Debug)]
pub(crate) struct DeltaBinaryPacked {
    bytes: Bytes,
    len: usize,
    blocks: Blocks,
    front: ReadPosition,
    /// Ascending positions between two miniblocks, at which decoding can also start.
    marks: Arc<[ReadPosition]>,
    at: ReadPosition,
    /// The decoded values of the current miniblock. The unread values are at its end.
    block: Vec<i64>,
    padded: Vec<u8>,
}

/// The structure of a block.
#[derive(Clone, Copy, Debug)]
struct Blocks {
    miniblocks: usize,
    /// Number of values per miniblock.
    values: usize,
}

/// The position of the decoder in the list.
#[derive(Clone, Copy, Debug)]
struct ReadPosition {
    /// Number of values that were returned or skipped.
    read: usize,
    /// Number of values of the current miniblock that were returned or skipped.
    of_block: usize,
    /// The next miniblock of the current block. A new block starts after the last miniblock.
    miniblock: usize,
    offset: usize,
    /// Offset of the bit widths of the current block's miniblocks.
    widths: usize,
    smallest: i64,
    last: i64,
}

/// Maximum number of values per miniblock. This bounds the memory needed to decode one.
const MINIBLOCK_VALUES_MAX: usize = 1 << 12;
const MINIBLOCKS_MAX: usize = 64;
/// The distance between two marks, in values.
const MARK_VALUES: usize = 512;

impl DeltaBinaryPacked {
    /// Opens a list. Other data may follow it in `bytes`.
    fn new(bytes: Bytes, len: usize) -> Result<Self> {
        let wrong = |_| damaged("head of a list of deltas");
        let mut reader = Reader::new(&bytes);
        let size = reader.varint("block").map_err(wrong)? as usize;
        let miniblocks = reader.varint("miniblocks").map_err(wrong)? as usize;
        let count = reader.varint("count").map_err(wrong)?;
        let first = unzigzag(reader.varint("first value").map_err(wrong)?);

        if !(1..=MINIBLOCKS_MAX).contains(&miniblocks) || !size.is_multiple_of(miniblocks) || count != len as u64 {
            return Err(damaged("head of a list of deltas"));
        }
        let blocks = Blocks { miniblocks, values: size / miniblocks };
        if !(1..=MINIBLOCK_VALUES_MAX).contains(&blocks.values) || !blocks.values.is_multiple_of(8) {
            return Err(damaged("miniblock"));
        }

        let start = bytes.len() - reader.rest().len();
        let front = ReadPosition {
            read: 0,
            of_block: 0,
            miniblock: miniblocks,
            offset: start,
            widths: 0,
            smallest: 0,
            last: first,
        };

        let mut deltas =
            Self { bytes, len, blocks, front, marks: Arc::default(), at: front, block: Vec::new(), padded: Vec::new() };
        deltas.rewind();
        Ok(deltas)
    }

    fn rewind(&mut self) {
        self.at = self.front;
        // The first value is stored in the header, not in a block.
        self.block.clear();
        self.block.extend((self.len > 0).then_some(self.front.last));
    }

    fn begin_block(&mut self) -> Result<()> {
        let mut reader = Reader::new(&self.bytes[self.at.offset..]);
        self.at.smallest = unzigzag(reader.varint("smallest delta").map_err(|_| damaged("block of deltas"))?);
        self.at.widths = self.bytes.len() - reader.rest().len();
        reader.bytes(self.blocks.miniblocks, "widths").map_err(|_| damaged("block of deltas"))?;
        self.at.offset = self.at.widths + self.blocks.miniblocks;
        self.at.miniblock = 0;
        Ok(())
    }

    /// Decodes the next miniblock. There must be values left.
    fn next_miniblock(&mut self) -> Result<()> {
        if self.at.miniblock == self.blocks.miniblocks {
            self.begin_block()?;
        }

        let width = usize::from(self.bytes[self.at.widths + self.at.miniblock]);
        let taken = self.blocks.values / 8 * width;
        let packed = self.bytes.get(self.at.offset..self.at.offset + taken).filter(|_| width <= 64);
        let packed = packed.ok_or_else(|| damaged("miniblock"))?;

        let count = self.blocks.values.min(self.len - self.at.read);
        let mut last = self.at.last;
        let smallest = self.at.smallest;
        self.block.clear();
        if width == 0 {
            self.block.extend((0..count).map(|_| {
                last = last.wrapping_add(smallest);
                last
            }));
        } else {
            self.padded.clear();
            self.padded.extend_from_slice(packed);
            self.padded.resize(taken + size_of::<u128>(), 0);

            let padded = &self.padded[..];
            let mask = u64::MAX >> (64 - width);
            let delta_at = |bit: usize| -> u64 {
                let word = &padded[bit / 8..bit / 8 + 16];
                if width <= 56 {
                    u64::from_le_bytes(word[..8].try_into().expect("eight bytes")) >> (bit % 8) & mask
                } else {
                    (u128::from_le_bytes(word.try_into().expect("sixteen bytes")) >> (bit % 8)) as u64 & mask
                }
            };

            self.block.extend((0..count).map(|i| {
                last = last.wrapping_add(smallest).wrapping_add(delta_at(i * width) as i64);
                last
            }));
        }

        self.at.last = last;
        self.at.of_block = 0;
        self.at.offset += taken;
        self.at.miniblock += 1;
        Ok(())
    }

    /// Fast path for constant deltas, which scrape timestamps usually have. Consumes whole miniblocks among the next
    /// `count` values as long as their bit width is 0. For each miniblock, calls `take` with the preceding value, the
    /// delta and the number of values. Returns how many of the `count` values remain.
    fn advance_constant_deltas(&mut self, mut count: usize, mut take: impl FnMut(i64, i64, usize)) -> Result<usize> {
        let values = self.blocks.values;
        while count >= values && self.at.of_block == self.block.len() {
            if self.at.miniblock == self.blocks.miniblocks {
                self.begin_block()?;
            }
            if self.bytes[self.at.widths + self.at.miniblock] != 0 {
                break;
            }
            take(self.at.last, self.at.smallest, values);
            self.at.last = self.at.last.wrapping_add(self.at.smallest.wrapping_mul(values as i64));
            self.at.miniblock += 1;
            self.at.read += values;
            count -= values;
        }
        Ok(count)
    }

    /// Advances by `count` values, which must exist, and appends them to `out` if it is given.
    fn advance(&mut self, mut count: usize, mut out: Option<&mut Vec<i64>>) -> Result<()> {
        while count > 0 {
            count = self.advance_constant_deltas(count, |before, step, values| {
                if let Some(out) = &mut out {
                    out.extend((1..values as i64 + 1).map(|at| before.wrapping_add(step.wrapping_mul(at))));
                }
            })?;
            let ready = self.block.len() - self.at.of_block;
            let taken = count.min(if ready == 0 { self.blocks.values } else { ready });
            self.pass(taken, |values| out.iter_mut().for_each(|out| out.extend_from_slice(values)))?;
            count -= taken;
        }
        Ok(())
    }

    /// Advances by `count` values, which must exist, and passes them to `take`.
    fn pass(&mut self, mut count: usize, mut take: impl FnMut(&[i64])) -> Result<()> {
        while count > 0 {
            if self.at.of_block == self.block.len() {
                self.next_miniblock()?;
            }
            let ready = &self.block[self.at.of_block..];
            let taken = ready.len().min(count);
            take(&ready[..taken]);
            self.at.of_block += taken;
            self.at.read += taken;
            count -= taken;
        }
        Ok(())
    }
}

impl Values for DeltaBinaryPacked {
    type Value = i64;

    fn open(bytes: Bytes, len: usize) -> Result<Self> {
        Self::new(bytes, len)
    }

    fn read(&mut self, range: Range<usize>, out: &mut Vec<i64>) -> Result<()> {
        if range.end > self.len {
            return Err(damaged("list of deltas"));
        }
        if range.start < self.at.read {
            self.rewind();
        }
        let before = &self.marks[..self.marks.partition_point(|mark| mark.read <= range.start)];
        if let Some(mark) = before.last().filter(|mark| mark.read > self.at.read) {
            self.at = *mark;
            self.block.clear();
        }
        self.advance(range.start - self.at.read, None)?;
        self.advance(range.len(), Some(out))
    }

    fn prepare_seeking(&mut self) -> Result<()> {
        let mut walker = self.clone();
        let distance = MARK_VALUES.next_multiple_of(self.blocks.values);
        walker.rewind();
        // The first value precedes the first miniblock.
        let marks = (1 + distance..self.len).step_by(distance).map(|read| {
            walker.advance(read - walker.at.read, None)?;
            Ok(ReadPosition { of_block: 0, ..walker.at })
        });
        self.marks = marks.collect::<Result<_>>()?;
        Ok(())
    }

    fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.marks) + self.block.capacity() * 8 + self.padded.capacity()
    }
}

/// Byte strings in `DELTA_LENGTH_BYTE_ARRAY` encoding: the delta-encoded lengths, then the concatenated strings.
#[derive(Clone, Debug)]
pub(crate) struct DeltaLengthByteArray {
    bytes: Bytes,
    /// End offset of each string.
    ends: Vec<usize>,
}

impl Values for DeltaLengthByteArray {
    type Value = Bytes;

    fn open(bytes: Bytes, len: usize) -> Result<Self> {
        let mut lengths = DeltaBinaryPacked::new(bytes.clone(), len)?;
        let mut ends = Vec::new();
        let mut end = 0_usize;
        let mut all_fit = true;
        lengths.pass(len, |lengths| {
            for length in lengths {
                let next = usize::try_from(*length).ok().and_then(|length| end.checked_add(length));
                all_fit &= next.is_some_and(|next| next <= bytes.len());
                end = next.unwrap_or(end);
                ends.push(end);
            }
        })?;
        // All miniblocks that contain a value have been read, and the strings follow them.
        let start = bytes.len().checked_sub(end).filter(|start| all_fit && *start == lengths.at.offset);
        let start = start.ok_or_else(|| damaged("lengths of byte strings"))?;
        Ok(Self { bytes: bytes.slice(start..), ends })
    }

    fn read(&mut self, range: Range<usize>, out: &mut Vec<Bytes>) -> Result<()> {
        let mut start = if range.start == 0 { 0 } else { self.ends[range.start - 1] };
        for end in &self.ends[range] {
            out.push(self.bytes.slice(start..*end));
            start = *end;
        }
        Ok(())
    }

    fn memory_bytes(&self) -> usize {
        self.bytes.len() + self.ends.len() * size_of::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use pharos_model::binary::{put_varint, zigzag};

    const MINIBLOCKS: usize = 4;
    const MINIBLOCK_VALUES: usize = 32;

    /// Encodes values bit by bit, following the Parquet specification.
    fn encode(values: &[i64]) -> Vec<u8> {
        let mut out = Vec::new();
        for head in [MINIBLOCKS * MINIBLOCK_VALUES, MINIBLOCKS, values.len()] {
            put_varint(&mut out, head as u64);
        }
        put_varint(&mut out, zigzag(values[0]));
        let deltas: Vec<i64> = values.windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
        for block in deltas.chunks(MINIBLOCKS * MINIBLOCK_VALUES) {
            let smallest = *block.iter().min().unwrap();
            put_varint(&mut out, zigzag(smallest));
            let above: Vec<u64> = block.iter().map(|delta| delta.wrapping_sub(smallest) as u64).collect();
            let width = |mini: &[u64]| mini.iter().map(|delta| 64 - delta.leading_zeros()).max().unwrap_or(0);
            let mut widths: Vec<u8> = above.chunks(MINIBLOCK_VALUES).map(|mini| width(mini) as u8).collect();
            widths.resize(MINIBLOCKS, 0);
            out.extend_from_slice(&widths);
            for mini in above.chunks(MINIBLOCK_VALUES) {
                let width = width(mini) as usize;
                let mut packed = vec![0_u8; MINIBLOCK_VALUES * width / 8];
                for (i, delta) in mini.iter().enumerate() {
                    for bit in (0..width).filter(|bit| delta >> bit & 1 == 1) {
                        packed[(i * width + bit) / 8] |= 1 << ((i * width + bit) % 8);
                    }
                }
                out.extend(packed);
            }
        }
        out
    }

    proptest! {
        #[test]
        fn deltas_are_read_from_anywhere(
            steps in prop::collection::vec(prop_oneof![8 => Just(60_000), 2 => -5_i64..5, 1 => any::<i64>()], 1..700),
            runs in prop::collection::vec((any::<prop::sample::Index>(), 0..90_usize), 1..12),
        ) {
            let values: Vec<i64> = steps.iter().scan(0_i64, |at, step| { *at = at.wrapping_add(*step); Some(*at) }).collect();
            let mut deltas = DeltaBinaryPacked::open(encode(&values).into(), values.len()).unwrap();
            for (position, len) in runs {
                let start = position.index(values.len());
                let range = start..values.len().min(start + len);
                let mut read = vec![7];
                deltas.read(range.clone(), &mut read).unwrap();
                prop_assert_eq!(&read[1..], &values[range]);
            }
        }

        #[test]
        fn a_read_that_starts_at_a_mark_gives_the_same_values(
            stretches in prop::collection::vec((-9_i64..9, 1..300_usize), 4..20),
            runs in prop::collection::vec((prop_oneof![0..3_000_usize, 511..516_usize], 0..600_usize), 1..12),
        ) {
            let steps = stretches.into_iter().flat_map(|(step, count)| std::iter::repeat_n(step, count));
            let values: Vec<i64> = steps.scan(0, |at, step| { *at += step; Some(*at) }).collect();
            let mut deltas = DeltaBinaryPacked::open(encode(&values).into(), values.len()).unwrap();
            deltas.prepare_seeking().unwrap();
            prop_assert_eq!(deltas.marks.len(), (values.len() - 2) / MARK_VALUES);
            for (start, len) in runs {
                let range = values.len().min(start)..values.len().min(start + len);
                let mut read = Vec::new();
                deltas.read(range.clone(), &mut read).unwrap();
                prop_assert_eq!(&read[..], &values[range]);
            }
        }

        #[test]
        fn even_stretches_are_read_and_passed_over_as_any_others(
            stretches in prop::collection::vec((any::<i64>(), 1..300_usize), 1..6),
            (start, len) in (any::<prop::sample::Index>(), 0..900_usize),
        ) {
            let steps = stretches.into_iter().flat_map(|(step, count)| std::iter::repeat_n(step, count));
            let values: Vec<i64> = steps.scan(0_i64, |at, step| { *at = at.wrapping_add(step); Some(*at) }).collect();
            let mut deltas = DeltaBinaryPacked::open(encode(&values).into(), values.len()).unwrap();
            let start = start.index(values.len());
            let end = values.len().min(start + len);
            let mut read = Vec::new();
            deltas.read(start..end, &mut read).unwrap();
            deltas.read(end..values.len(), &mut read).unwrap();
            prop_assert_eq!(&read[..], &values[start..]);
        }

        #[test]
        fn split_bytes_are_put_together(values in prop::collection::vec(any::<i64>(), 1..60), start in any::<prop::sample::Index>()) {
            let bytes: Vec<u8> = (0..8).flat_map(|at| values.iter().map(move |value| value.to_le_bytes()[at])).collect();
            let start = start.index(values.len());
            let mut read = Vec::new();
            ByteStreamSplit::open(bytes.into(), values.len()).unwrap().read(start..values.len(), &mut read).unwrap();
            prop_assert_eq!(&read[..], &values[start..]);
        }

        #[test]
        fn any_bytes_are_values_or_an_error(bytes in prop::collection::vec(any::<u8>(), 0..90), len in 0..200_usize) {
            let bytes = Bytes::from(bytes);
            if let Ok(mut deltas) = DeltaBinaryPacked::open(bytes.clone(), len) {
                let _ = deltas.read(0..len, &mut Vec::new());
            }
            if let Ok(mut strings) = DeltaLengthByteArray::open(bytes.clone(), len) {
                let mut read = Vec::new();
                strings.read(0..len, &mut read).unwrap();
                prop_assert_eq!(read.len(), len);
            }
            prop_assert_eq!(ByteStreamSplit::open(bytes.clone(), len).is_ok(), bytes.len() == 8 * len);
            prop_assert_eq!(Plain::open(bytes.clone(), len).is_ok(), bytes.len() == 8 * len);
        }
    }
}
