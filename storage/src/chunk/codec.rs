//! Gorilla-style encoding of float chunks: delta-of-delta timestamps and XOR values.
//!
//! The first sample is stored raw: the timestamp, then the bits of the value. Each later sample stores the change of
//! its time step and the XOR with the previous value. A single bit encodes "same step, same value", which covers most
//! samples of most series. Bytes are filled from the most significant bit. `docs/format/chunk.md` has the code table.

use pharos_model::TimestampMs;
use pharos_model::binary::{Malformed, unzigzag, zigzag};

use super::arena::{ArenaBlockId, BLOCK_PAYLOAD_BYTES, ChunkArena};

/// Maximum number of samples in a chunk.
pub const CHUNK_SAMPLES_MAX: u8 = 120;
/// Maximum size of the stream in bytes. This bounds the memory of a series with incompressible values.
pub const CHUNK_BYTES_MAX: usize = 5 * BLOCK_PAYLOAD_BYTES;

/// The number of series that are loaded into the CPU cache together. Each of them misses it several times, and the CPU
/// waits for independent loads at once only if little other work lies between them.
pub(crate) const PRELOADED_SERIES: usize = 32;

const BLOCK_BITS: u16 = (BLOCK_PAYLOAD_BYTES * 8) as u16;
const FIRST_SAMPLE_BITS: u32 = 128;
const LEADING_BITS: u32 = 5;
const LEADING_MAX: u32 = (1 << LEADING_BITS) - 1;
const SIGNIFICANT_BITS: u32 = 6;
/// Number of bits needed to describe a new window of significant bits.
const WINDOW_BITS: u32 = LEADING_BITS + SIGNIFICANT_BITS;
/// Bit widths of the size classes of the zigzag-encoded delta-of-delta. The last class fits any possible value.
const STEP_CLASSES: [u32; 4] = [7, 12, 17, 34];

/// The chunk of a series that still accepts samples, and the newest sample of that series.
///
/// It owns a chain of blocks in the arena of its head. [`Self::clear`] frees the chain, but dropping the chunk does
/// not.
#[derive(Clone, Copy, Debug)]
pub struct OpenChunk {
    newest_ts: TimestampMs,
    newest_bits: u64,
    step: u32,
    tail: ArenaBlockId,
    /// Length of the stream in bits.
    bits: u16,
    count: u8,
    /// The current XOR window: its number of leading zero bits and its width. A width of 0 means that there is no
    /// window yet.
    leading: u8,
    significant: u8,
}

impl OpenChunk {
    /// The chunk of a series that has never had a sample.
    pub const EMPTY: Self = Self {
        newest_ts: TimestampMs::MIN,
        newest_bits: 0,
        step: 0,
        tail: ArenaBlockId::NONE,
        bits: 0,
        count: 0,
        leading: 0,
        significant: 0,
    };

    /// Returns the number of samples in the chunk.
    pub fn count(&self) -> u8 {
        self.count
    }

    /// Returns the timestamp of the newest appended sample, even after [`Self::clear`].
    pub fn newest_ts(&self) -> TimestampMs {
        self.newest_ts
    }

    /// Returns the timestamp before the newest, if the chunk has both.
    pub(crate) fn previous_ts(&self) -> Option<TimestampMs> {
        (self.count > 1).then(|| self.newest_ts.saturating_sub(self.step.into()))
    }

    /// Returns the bits of the newest appended value, even after [`Self::clear`].
    pub fn newest_bits(&self) -> u64 {
        self.newest_bits
    }

    /// Records that the newest sample of the series is a histogram at `ts`. The chunk must be empty.
    pub(crate) fn record_newest_histogram(&mut self, ts: TimestampMs) {
        debug_assert!(self.count == 0 && ts > self.newest_ts, "floats and histograms follow each other");
        (self.newest_ts, self.newest_bits) = (ts, 0);
    }

    /// Appends a sample that is newer than all previous samples. Returns `false` if it does not fit, in which case the
    /// caller cuts the chunk and retries. An empty chunk accepts any sample.
    #[inline]
    pub fn try_append(&mut self, pool: &mut ChunkArena, ts: TimestampMs, value_bits: u64) -> bool {
        if self.count == 0 {
            let first = u128::from(ts as u64) << 64 | u128::from(value_bits);
            self.put(pool, first, FIRST_SAMPLE_BITS);
            self.step = 0;
            self.significant = 0;
        } else {
            debug_assert!(ts > self.newest_ts, "samples of an open chunk are in order");
            let step = ts.wrapping_sub(self.newest_ts) as u64;
            let Ok(step) = u32::try_from(step) else { return false };
            if self.count >= CHUNK_SAMPLES_MAX {
                return false;
            }

            let mut code = BitCode::default();
            let window = self.encode(&mut code, step, value_bits);
            if u32::from(self.bits) + code.len > (CHUNK_BYTES_MAX * 8) as u32 {
                return false;
            }

            self.put(pool, code.bits, code.len);
            self.step = step;
            (self.leading, self.significant) = window;
        }

        self.newest_ts = ts;
        self.newest_bits = value_bits;
        self.count += 1;
        true
    }

    /// Encodes the next sample into `code` and returns the XOR window in effect afterwards.
    #[inline]
    fn encode(&self, code: &mut BitCode, step: u32, value_bits: u64) -> (u8, u8) {
        let step_change = i64::from(step) - i64::from(self.step);
        let xor = value_bits ^ self.newest_bits;
        match (step_change, xor) {
            (0, 0) => code.push(0, 1),
            (0, _) => code.push(0b10, 2),
            (_, 0) => {
                code.push(0b11, 2);
                code.push_step(step_change);
                code.push(0, 1);
            }
            _ => {
                code.push(0b11, 2);
                code.push_step(step_change);
                code.push(1, 1);
            }
        }
        if xor == 0 { (self.leading, self.significant) } else { self.encode_xor(code, xor) }
    }

    #[inline]
    fn encode_xor(&self, code: &mut BitCode, xor: u64) -> (u8, u8) {
        let leading = xor.leading_zeros().min(LEADING_MAX);
        let significant = 64 - leading - xor.trailing_zeros();
        let kept_leading = u32::from(self.leading);
        let kept = u32::from(self.significant);
        let fits = kept > 0 && leading >= kept_leading && leading + significant <= kept_leading + kept;
        // A window that is too wide wastes bits on every sample, whereas a new window is described only once.
        if fits && kept <= significant + WINDOW_BITS {
            code.push(0, 1);
            code.push(xor >> (64 - kept_leading - kept), kept);
            return (self.leading, self.significant);
        }
        code.push(1, 1);
        code.push(u64::from(leading), LEADING_BITS);
        code.push(u64::from(significant - 1), SIGNIFICANT_BITS);
        code.push(xor >> (64 - leading - significant), significant);
        (leading as u8, significant as u8)
    }

    /// Appends the lowest `len` bits. A short code that fits into the current block takes one operation on a word.
    #[inline]
    fn put(&mut self, pool: &mut ChunkArena, bits: u128, len: u32) {
        let at = u32::from(self.bits % BLOCK_BITS);
        let byte = (at as usize / 8).min(BLOCK_PAYLOAD_BYTES - 8);
        let Some(shift) = (64 + 8 * byte as u32).checked_sub(at + len).filter(|_| at > 0) else {
            return self.put_bytewise(pool, bits, len);
        };
        // Blocks start zeroed, so an unchanged sample need not load its block into the CPU cache.
        if bits != 0 {
            let word = pool.payload_mut(self.tail)[byte..].first_chunk_mut().expect("the word is within the block");
            *word = (u64::from_be_bytes(*word) | (bits as u64) << shift).to_be_bytes();
        }
        self.bits += len as u16;
    }

    fn put_bytewise(&mut self, pool: &mut ChunkArena, bits: u128, mut len: u32) {
        let mut left = bits << (128 - len);
        while len > 0 {
            let at = self.bits % BLOCK_BITS;
            if at == 0 {
                self.tail = pool.extend(self.tail);
            }

            let block = pool.payload_mut(self.tail);
            let mut at = u32::from(at);
            let before = at;
            while len > 0 && at < u32::from(BLOCK_BITS) {
                block[at as usize / 8] |= ((left >> 120) as u8) >> (at % 8);
                let taken = (8 - at % 8).min(len);
                left <<= taken;
                len -= taken;
                at += taken;
            }
            self.bits += (at - before) as u16;
        }
    }

    /// Loads the blocks that appending to up to [`PRELOADED_SERIES`] chunks will change.
    pub(crate) fn preload_ends<'a>(pool: &ChunkArena, chunks: impl Iterator<Item = (&'a Self, u64)>) {
        let mut tails = [ArenaBlockId::NONE; PRELOADED_SERIES];
        for (tail, (chunk, value_bits)) in tails.iter_mut().zip(chunks) {
            *tail = std::hint::select_unpredictable(chunk.newest_bits == value_bits, ArenaBlockId::NONE, chunk.tail);
        }
        pool.preload(&mut tails, 0);
    }

    /// Loads the streams of up to [`PRELOADED_SERIES`] chunks.
    pub(crate) fn preload_streams<'a>(pool: &ChunkArena, chunks: impl Iterator<Item = &'a Self>) {
        let mut tails = [ArenaBlockId::NONE; PRELOADED_SERIES];
        let mut len = 0;
        let mut bits_max = 0;
        for (tail, chunk) in tails.iter_mut().zip(chunks) {
            (*tail, len, bits_max) = (chunk.tail, len + 1, bits_max.max(chunk.bits));
        }
        pool.preload(&mut tails[..len], usize::from(bits_max / BLOCK_BITS));
    }

    /// Returns the length of the stream in bytes.
    pub fn byte_len(&self) -> usize {
        usize::from(self.bits).div_ceil(8)
    }

    /// Appends the stream to `out`.
    pub fn copy_to(&self, pool: &ChunkArena, out: &mut Vec<u8>) {
        pool.copy_chain(self.tail, self.byte_len(), out);
    }

    /// Appends the stream of a copy of a chunk, without the samples that the original has received since. The arena
    /// must have been pinned ever since the copy was made.
    pub(crate) fn copy_captured_to(&self, pool: &ChunkArena, out: &mut Vec<u8>) {
        pool.copy_grown_chain(self.tail, self.byte_len(), out);
        if let (bits @ 1.., Some(last)) = (self.bits % 8, out.last_mut()) {
            *last &= u8::MAX << (8 - bits);
        }
    }

    /// Empties the chunk and frees its blocks. The newest timestamp and value are retained.
    pub fn clear(&mut self, pool: &mut ChunkArena) {
        pool.release(self.tail, usize::from(self.bits).div_ceil(usize::from(BLOCK_BITS)));
        *self = Self { newest_ts: self.newest_ts, newest_bits: self.newest_bits, ..Self::EMPTY };
    }

    /// Returns the state that [`Self::restore`] needs in addition to the stream.
    pub(crate) fn state(&self) -> OpenChunkState {
        OpenChunkState {
            newest_ts: self.newest_ts,
            newest_bits: self.newest_bits,
            step: self.step,
            bits: self.bits,
            count: self.count,
            leading: self.leading,
            significant: self.significant,
        }
    }

    /// Rebuilds a chunk from its saved `state` and `stream`.
    pub(crate) fn restore(pool: &mut ChunkArena, state: OpenChunkState, stream: &[u8]) -> Result<Self, Malformed> {
        let valid = usize::from(state.bits).div_ceil(8) == stream.len()
            && stream.len() <= CHUNK_BYTES_MAX
            && state.count <= CHUNK_SAMPLES_MAX
            && (state.count == 0) == (state.bits == 0)
            && u32::from(state.leading) <= LEADING_MAX
            && u32::from(state.leading) + u32::from(state.significant) <= 64;
        if !valid {
            return Err(Malformed("open chunk"));
        }
        let OpenChunkState { newest_ts, newest_bits, step, bits, count, leading, significant } = state;
        let tail = pool.store_chain(stream);
        Ok(Self { newest_ts, newest_bits, step, tail, bits, count, leading, significant })
    }
}

/// The fields of an [`OpenChunk`], without its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OpenChunkState {
    pub(crate) newest_ts: TimestampMs,
    pub(crate) newest_bits: u64,
    pub(crate) step: u32,
    pub(crate) bits: u16,
    pub(crate) count: u8,
    pub(crate) leading: u8,
    pub(crate) significant: u8,
}

/// A code of up to 128 bits. The longest code of a sample has 116 bits.
#[derive(Default)]
struct BitCode {
    bits: u128,
    len: u32,
}

impl BitCode {
    #[inline]
    fn push(&mut self, bits: u64, len: u32) {
        self.bits = self.bits << len | u128::from(bits);
        self.len += len;
    }

    /// Appends a delta-of-delta: its size class in unary, then its zigzag-encoded value.
    #[inline]
    fn push_step(&mut self, change: i64) {
        let coded = zigzag(change);
        let class = STEP_CLASSES.iter().position(|width| coded >> width == 0).expect("steps are 32 bits wide");
        match class {
            0 => self.push(0, 1),
            1 => self.push(0b10, 2),
            2 => self.push(0b110, 3),
            _ => self.push(0b111, 3),
        }
        self.push(coded, STEP_CLASSES[class]);
    }
}

/// Calls `sample` for every sample of a stream, oldest first. Returns an error if the stream is truncated or corrupt,
/// as it can be on a damaged disk. The caller must then discard the samples that it has already received.
#[inline]
pub fn decode(stream: &[u8], count: u8, mut sample: impl FnMut(TimestampMs, u64)) -> Result<(), Malformed> {
    if count == 0 {
        return Ok(());
    }

    let mut reader = BitReader { bytes: stream, at: 0 };
    let mut ts = reader.take(64)? as i64;
    let mut value = reader.take(64)?;
    let mut step = 0_i64;
    let mut leading = 0_u32;
    let mut significant = 0_u32;
    sample(ts, value);

    let mut left = u32::from(count) - 1;
    while left > 0 {
        // The two most common codes are read from one word: a run of unchanged samples, and a value in the same window.
        let (word, valid) = reader.peek();
        let unchanged = word.leading_zeros().min(valid).min(left);
        if unchanged > 0 {
            for _ in 0..unchanged {
                ts = ts.wrapping_add(step);
                sample(ts, value);
            }
            reader.at += unchanged as usize;
            left -= unchanged;
            continue;
        }

        left -= 1;
        if word >> 61 == 0b100 && significant > 0 && 3 + significant <= valid {
            value ^= word << 3 >> (64 - significant) << (64 - leading - significant);
            reader.at += 3 + significant as usize;
            ts = ts.wrapping_add(step);
            sample(ts, value);
            continue;
        }

        let mut changed = false;
        if reader.bit()? {
            changed = true;
            if reader.bit()? {
                step = step.wrapping_add(reader.step_change()?);
                changed = reader.bit()?;
            }
        }

        if changed {
            if reader.bit()? {
                leading = reader.take(LEADING_BITS)? as u32;
                significant = reader.take(SIGNIFICANT_BITS)? as u32 + 1;
            }
            if significant == 0 || leading + significant > 64 {
                return Err(Malformed("window of a chunk"));
            }
            value ^= reader.take(significant)? << (64 - leading - significant);
        }

        ts = ts.wrapping_add(step);
        sample(ts, value);
    }
    Ok(())
}

struct BitReader<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl BitReader<'_> {
    /// Returns the next bits at the top of a word without consuming them, and how many of them belong to the stream.
    #[inline]
    fn peek(&self) -> (u64, u32) {
        let skipped = self.at % 8;
        (self.read_word(self.at / 8) << skipped, (self.bytes.len() * 8 - self.at).min(64 - skipped) as u32)
    }

    #[inline]
    fn bit(&mut self) -> Result<bool, Malformed> {
        let byte = *self.bytes.get(self.at / 8).ok_or(END)?;
        let bit = byte >> (7 - self.at % 8) & 1;
        self.at += 1;
        Ok(bit == 1)
    }

    /// Reads the next `len` bits, where `len` is between 1 and 64.
    #[inline]
    fn take(&mut self, len: u32) -> Result<u64, Malformed> {
        let end = self.at + len as usize;
        if end > self.bytes.len() * 8 {
            return Err(END);
        }
        let byte = self.at / 8;
        let skipped = (self.at % 8) as u32;
        self.at = end;
        let word = self.read_word(byte) << skipped;
        let missing = (skipped + len).saturating_sub(64);
        let value = word >> (64 - len);
        if missing == 0 {
            return Ok(value);
        }
        Ok(value | u64::from(self.bytes[byte + 8]) >> (8 - missing))
    }

    /// Reads eight bytes at offset `byte`, padded with zeros past the end of the stream.
    #[inline]
    fn read_word(&self, byte: usize) -> u64 {
        if let Some(chunk) = self.bytes[byte..].first_chunk::<8>() {
            return u64::from_be_bytes(*chunk);
        }
        self.bytes[byte..].iter().enumerate().fold(0, |word, (at, byte)| word | u64::from(*byte) << (56 - 8 * at))
    }

    #[inline]
    fn step_change(&mut self) -> Result<i64, Malformed> {
        let mut class = 0;
        while class < STEP_CLASSES.len() - 1 && self.bit()? {
            class += 1;
        }
        self.take(STEP_CLASSES[class]).map(unzigzag)
    }
}

const END: Malformed = Malformed("end of a chunk");
