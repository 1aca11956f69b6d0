//! Readers for the files in another Alertmanager's storage path: its silences (`silences`) and its notification log
//! (`nflog`).
//!
//! This module only decodes the files. [`crate::mute::silence::Silences::lacks`] and
//! [`crate::dispatch::Dispatcher::import_log`] decide what is imported.

pub mod nflog;
mod rows;
pub mod silences;

use pharos_model::TimestampMs;

/// The usable items of a file, and the reasons why others were skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported<T> {
    pub items: Vec<T>,
    /// Human-readable reasons for the skipped items.
    pub left_out: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Timestamp {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

impl Timestamp {
    fn ms(&self) -> TimestampMs {
        self.seconds.saturating_mul(1000).saturating_add(i64::from(self.nanos / 1_000_000))
    }
}
