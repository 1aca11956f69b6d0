//! Remote write as a sender: every sample that the cluster has taken goes to other stores too.
//!
//! [`position`] is what the log of a partition says about who has what; [`cycle`] sends on from there, [`manager`] keeps a task for each
//! destination of the configuration. Decisions are functions of values: [`round`] what comes next, [`pace`] how much of it, [`answer`] what
//! an answer means. Where samples are read and logs are written is the node's business: [`source`].
//!
//! Invariant: a round counts as sent once the destination has answered for each of its samples. So whoever goes on sends some samples again,
//! as they were, and leaves none out.

pub mod manager;

pub mod position;
pub mod source;

mod cycle;
mod pace;
mod round;

mod classic;
mod exemplars;
mod fill;
mod labels;
mod metadata;
mod metadata_by_name;

mod answer;
mod batch;
mod encode;
mod sender;

#[cfg(test)]
mod testing;

mod clients;
mod credentials;
mod destination;
mod metrics;

pub use clients::Clients;
pub use destination::{Destination, DestinationError};
pub use metadata::KnownMetadata;
pub use metrics::Metrics;
