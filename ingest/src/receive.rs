//! The shared pipeline of all push protocols: admission, limits, the series cache, appending to the store, and metrics.
//!
//! A protocol implements [`Decode`], obtains a `RequestPermit` from the [`Receiver`] and writes through it.
//! [`Decoder`] is the synchronous part. It walks the series, looks them up by the hash of their raw label bytes, and
//! builds the batch. Labels are parsed only on a cache miss. HTTP handling, tenant resolution and storage are done
//! elsewhere.
//!
//! Invariant: either a request is rejected as a whole (headers, compression, protobuf, size) before anything is stored,
//! or each of its samples is stored or rejected individually.

mod decode;
mod decoder;
mod deduplicate;
mod delays;
mod histogram;
mod in_flight;
pub(crate) mod labels;
mod limits;
mod memory;
mod metadata;
mod metrics;
mod pipeline;
pub(crate) mod rejections;
pub(crate) mod request;
mod response;
mod senders;
mod shares;
mod submitted;
mod tenant_rules;
mod tenant_split;

pub(crate) use decode::INLINE_BODY_BYTES_MAX;
pub use decode::{Decode, DecodeOptions};
pub use decoder::{Decoded, Decoder, Scratch};
pub use delays::{DelaysByTenant, PushDelay};
pub use histogram::RequestHistogram;
pub(crate) use in_flight::RefusalCost;
pub use labels::SeriesError;
pub use limits::RequestLimits;
pub use memory::RequestMemory;
pub use metadata::MetadataStore;
pub use metrics::Metrics;
pub(crate) use pipeline::RequestPermit;
pub use pipeline::{CacheUsage, Receiver, ReceiverConfig};
pub use rejections::{RefusalObserver, RefusedSamples};
pub use request::{Exemplar, RequestField, RequestMetadata, RequestReader, Series};
pub use response::{NeedsTooMuchMemory, Skipped, WriteError, WriteSummary};
pub use submitted::SubmittedSamples;
pub use tenant_rules::{HaRules, SourceRules, TenantLabelLimits, TenantRules};
pub use tenant_split::{Destination, TenantSplit};
