//! Sample ingestion: the exposition parsers, scraping, and the remote write and OTLP receivers.
//!
//! Storage is left to a [`pharos_append::Sink`].

pub mod scrape;

pub mod compression;
pub mod drop_rules;
pub mod exposition;
pub mod ha;
pub mod otlp;
pub mod receive;
pub mod remote_write;

mod native_histogram;
pub mod series_cache;
pub mod series_hash;
mod wire;
