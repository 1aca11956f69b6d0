//! Receives OTLP metrics over HTTP, as protobuf or JSON, and translates them to series as Prometheus does.
//!
//! JSON is first converted to protobuf (`json`). `translation` walks the protobuf in place and encodes each point
//! as remote write 1.0 series for the [pipeline](crate::receive), which enforces the limits, caches known series and
//! writes to the store. HTTP handling and the configuration file are left to the caller.
//!
//! Invariant: either a request is rejected as a whole before anything is stored, or each of its points is stored or
//! rejected individually.

mod attributes;
mod delta_id;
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
