//! What all protocols that push samples have in common: permits, limits, the cache of known series, the way to the store, metrics.
//!
//! A protocol implements [`Decode`], takes a [`RequestPermit`] from the [`Receiver`] and writes through it. [`Decoder`] is the synchronous
//! part: walk the series, look them up by the hash of their raw label bytes, build the batch. Only labels that the cache does not know are
//! parsed. Leaves HTTP, tenants and storing to others.
//!
//! Invariant: a request is either refused as a whole (headers, compression, protobuf, size) before anything is stored,
//! or each of its samples is stored or refused on its own.

mod decode;
mod decoder;
mod histogram;
pub(crate) mod labels;
mod metadata;
mod metrics;
mod pipeline;
pub(crate) mod rejections;
pub(crate) mod request;
mod response;
mod senders;

pub(crate) use decode::INLINE_BODY_BYTES_MAX;
pub use decode::{Decode, DecodeOptions};
pub use decoder::{Decoded, Decoder, RequestLimits, Scratch};
pub use histogram::RequestHistogram;
pub use labels::SeriesError;
pub use metadata::MetadataStore;
pub use metrics::Metrics;
pub use pipeline::{Receiver, ReceiverConfig};
pub(crate) use pipeline::{RequestPermit, defer};
pub use request::{Exemplar, RequestField, RequestMetadata, RequestReader, Series};
pub use response::{WriteError, WriteSummary};
