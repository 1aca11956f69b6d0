//! Every way in for samples: exposition parsers, scraping, remote write, OTLP.
//!
//! Leaves storing to a [`pharos_append::Sink`].

pub mod scrape;

pub mod compression;
pub mod exposition;
pub mod otlp;
pub mod receive;
pub mod remote_write;

mod native_histogram;
pub mod series_cache;
pub mod series_hash;
mod wire;
