//! Adapts the body of a write request to the pipeline's `Decode` trait.

use bytes::Bytes;

use super::Version;
use super::v2::V2Options;
use crate::compression::{snappy_block, snappy_block_bytes};
use crate::receive::rejections::Rejections;
use crate::receive::{Decode, DecodeOptions, INLINE_BODY_BYTES_MAX, WriteError};

/// A version 2.0 message up to this size is decoded inline. Its symbols can expand to thousands of times their size.
const INLINE_V2_BYTES_MAX: usize = 16 << 10;

/// A snappy-compressed message, as it was sent.
#[derive(Clone, Debug)]
pub struct RequestBody {
    pub version: Version,
    pub compressed: Bytes,
}

impl Decode for RequestBody {
    fn is_long(&self) -> bool {
        let may_expand = || snap::raw::decompress_len(&self.compressed).is_ok_and(|bytes| bytes > INLINE_V2_BYTES_MAX);
        self.compressed.len() > INLINE_BODY_BYTES_MAX || (self.version == Version::Two && may_expand())
    }

    fn has_detached_metadata(&self) -> bool {
        self.version == Version::One
    }

    fn decode<'b>(
        &mut self,
        options: DecodeOptions<'_>,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        let DecodeOptions { limits, memory, metadata_labels } = options;
        memory.meter().add(snappy_block_bytes(&self.compressed, &limits.body))?;
        if self.version == Version::One {
            rejections.tolerates_invalid_labels = true;
            return Ok(snappy_block(&self.compressed, &limits.body, buffer)?);
        }
        let message = snappy_block(&self.compressed, &limits.body, buffer)?;
        let mut rewritten = Vec::with_capacity(2 * message.len());
        V2Options { limits, metadata_labels }.to_v1(message, &mut rewritten, rejections)?;
        memory.meter().add(rewritten.len().saturating_sub(message.len()))?;
        *buffer = rewritten;
        Ok(buffer)
    }
}
