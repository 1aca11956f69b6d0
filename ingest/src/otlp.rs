//! Receives OTLP metrics over HTTP, as protobuf or JSON, and makes series of them as Prometheus does.
//!
//! JSON becomes protobuf first ([`json`]); [`translation`] walks the protobuf in place and writes each point as series of remote write
//! 1.0 for the [pipeline](crate::receive), which has the limits, the cache of known series and the way to the store. Leaves HTTP
//! and the configuration file to others.
//!
//! Invariant: a request is either refused as a whole before anything is stored, or each of its points is stored or refused on its own.

mod attributes;
mod exemplars;
mod histogram;
mod json;
mod labels;
mod message;
mod names;
mod receiver;
mod series;
mod settings;
mod target_info;
mod translation;
mod units;

pub use receiver::{Admission, ExportError, ExportHeaders, Format};
pub use settings::Settings;

#[cfg(test)]
mod tests;
