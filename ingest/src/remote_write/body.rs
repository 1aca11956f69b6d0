//! Adapts the body of a write request to the pipeline's `Decode` trait.

use bytes::Bytes;

use super::Version;
use super::v2::V2Options;
use crate::compression::snappy_block;
use crate::receive::rejections::Rejections;
use crate::receive::{Decode, DecodeOptions, INLINE_BODY_BYTES_MAX, WriteError};

/// A snappy-compressed message, as it was sent.
#[derive(Clone, Debug)]
pub struct RequestBody {
    pub version: Version,
    pub compressed: Bytes,
}

impl Decode for RequestBody {
    fn is_long(&self) -> bool {
        self.compressed.len() > INLINE_BODY_BYTES_MAX
    }

    fn decode<'b>(
        &mut self,
        DecodeOptions { body: limits, metadata_labels }: DecodeOptions,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError> {
        if self.version == Version::One {
            rejections.tolerates_invalid_labels = true;
            return Ok(snappy_block(&self.compressed, &limits, buffer)?);
        }
        let message = snappy_block(&self.compressed, &limits, buffer)?;
        let mut rewritten = Vec::with_capacity(2 * message.len());
        let options = V2Options { bytes_max: limits.decompressed_bytes_max, metadata_labels };
        options.to_v1(message, &mut rewritten, rejections)?;
        *buffer = rewritten;
        Ok(buffer)
    }
}
