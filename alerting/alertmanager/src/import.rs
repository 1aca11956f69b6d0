//! What another Alertmanager keeps in its storage path, read to be taken over: its silences (`silences`), and what it sent (`nflog`).
//!
//! Nothing here decides what becomes of it: see [`crate::mute::silence::Silences::lacks`] and [`crate::dispatch::Dispatcher::import_log`].

pub mod nflog;
mod rows;
pub mod silences;

use pharos_model::TimestampMs;

/// What of a file can be used, and why the rest cannot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported<T> {
    pub items: Vec<T>,
    /// For people.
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
