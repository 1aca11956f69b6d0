//! The remote-read client, which fetches samples from other stores for local queries (`remote_read`). The remote-read
//! server uses the same message types.
//!
//! A [`Store`] is one entry of the configuration. [`Store::query`] decides whether and how it is queried for a
//! selector, and [`Store::read`] fetches the series. The caller decides when stores are queried and how their samples
//! are used.
//!
//! Invariant: a store's response is used either completely or not at all.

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
