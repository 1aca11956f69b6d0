//! The remote-write sender, which forwards every sample that the cluster has accepted to other stores.
//!
//! Each partition is sent in *rounds*, each of which covers the next time range of its samples. [`position`] tracks
//! each destination's progress in a partition's Raft log. `cycle` sends samples from that position on, and
//! [`manager`] runs a task for each configured destination. Decisions are pure functions: `round` chooses the next
//! step, `pace` chooses how much to send, and `response` interprets a response. The node provides access to samples
//! and Raft logs through [`source`].
//!
//! Invariant: a round counts as sent only once the destination has responded for all of its samples. A new leader may
//! therefore resend some samples unchanged, but never skips any.

pub mod manager;

pub mod position;
pub mod source;

mod cycle;
mod eras;
mod pace;
mod round;

mod classic;
mod fill;
mod labels;
mod metadata;
mod metadata_by_name;
mod metadata_cache;
mod mode;
mod sharding;

mod batch;
mod encode;
mod response;
mod sender;

#[cfg(test)]
mod testing;

mod clients;
mod credentials;
mod destination;
mod metrics;

pub use clients::Clients;
pub use credentials::{CloudCredentials, CloudIdentity};
pub use destination::{Destination, DestinationError};
pub use metadata_cache::KnownMetadata;
pub use metrics::Metrics;
