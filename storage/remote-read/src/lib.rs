//! Remote read as a reader: samples that other stores have, for queries here (`remote_read`). The messages are those of the server too.
//!
//! [`Store`] is one entry of the configuration: which selectors it is asked for ([`Store::query`]), and what it has ([`Store::read`]). When
//! stores are asked, and what becomes of their samples, is for others to say.
//!
//! Invariant: what a store answers is taken as a whole or not at all.

mod stores;
pub use stores::{RemoteRead, StoreError};

mod store;
pub use store::{Memory, PATH_HEADER, ReadError, Store, StoreQuery};

mod series;
pub use series::Series;

mod frames;
mod samples;

pub mod message;

mod metrics;
pub use metrics::Metrics;

#[cfg(test)]
mod tests;
