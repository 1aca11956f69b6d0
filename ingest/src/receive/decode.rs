//! The trait that a protocol implements for the receive pipeline.

use super::rejections::Rejections;
use super::{RequestLimits, RequestMemory, WriteError};

/// Bodies up to this compressed size are decoded inline on the async thread. That is about 3,000 samples of known
/// series, or half a millisecond.
pub(crate) const INLINE_BODY_BYTES_MAX: usize = 64 << 10;

/// A request in the sender's format, which yields series in remote write 1.0 encoding.
///
/// The series cache is keyed by those bytes, so the most common request needs no copy, and other formats need no label
/// parsing either (ADR 20).
pub trait Decode {
    /// Returns whether decoding takes long enough to be moved off the async threads.
    fn is_long(&self) -> bool;

    /// Decodes the next part into a `prometheus.WriteRequest` at the start of `buffer`, which may still hold data from
    /// an earlier request. Samples that cannot be encoded are added to `rejections`.
    fn decode<'b>(
        &mut self,
        options: DecodeOptions<'_>,
        buffer: &'b mut Vec<u8>,
        rejections: &mut Rejections,
    ) -> Result<&'b [u8], WriteError>;

    /// Returns whether the next part contains deltas, as in [`pharos_append::SampleBatch::is_delta`].
    fn is_delta(&self) -> bool {
        false
    }

    /// Returns whether metadata comes without series. Otherwise an entry describes the series that follow it.
    fn has_detached_metadata(&self) -> bool {
        false
    }

    /// Returns whether another part follows the most recently decoded one.
    fn has_more(&self) -> bool {
        false
    }
}

/// The receiver settings that affect decoding.
#[derive(Clone, Copy, Debug)]
pub struct DecodeOptions<'a> {
    pub limits: &'a RequestLimits,
    /// The budget that the decompressed and rewritten bytes are charged to.
    pub memory: &'a RequestMemory,
    /// Whether a series' known type and unit are added as labels, replacing labels of the same names.
    pub metadata_labels: bool,
}
