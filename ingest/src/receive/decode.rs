//! What the pipeline asks of a protocol.

use super::WriteError;
use super::rejections::Rejections;
use crate::compression::BodyLimits;

/// Bodies up to this size are decoded where they arrive: compressed, about 3,000 known samples, half a millisecond.
pub(crate) const INLINE_BODY_BYTES_MAX: usize = 64 << 10;

/// A request in its sender's format. It yields series as remote write 1.0 has them: the cache knows a series by those bytes, so that
/// the most common request needs no copy, and no other needs its labels parsed (ADR 20).
pub trait Decode {
    /// Whether it takes so long that it is decoded away from the async threads.
    fn is_long(&self) -> bool;

    /// The next part, as a `prometheus.WriteRequest` at the start of `buffer`, which has what an earlier request left in it. Samples that
    /// cannot be written so go to `rejections`.
    fn decode<'b>(
        &mut self,
        options: DecodeOptions,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError>;

    /// Whether the next part has differences, as [`pharos_append::SampleBatch::is_delta`].
    fn is_delta(&self) -> bool {
        false
    }

    /// Whether another part follows the one that was decoded last.
    fn has_more(&self) -> bool {
        false
    }
}

/// What the receiver's configuration means for decoding.
#[derive(Clone, Copy, Debug)]
pub struct DecodeOptions {
    pub body: BodyLimits,
    /// Series get what is known of their type and unit as labels, in place of labels of the same names.
    pub metadata_labels: bool,
}
