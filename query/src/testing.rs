//! An in-memory store and workers over it, for scripts and tests.

#[cfg(test)]
pub(crate) mod blocking_source;
mod cluster;
mod hint;
mod memory;
mod split;

pub use crate::distributed::decode::read as read_part;
pub use cluster::Cluster;
pub use memory::{MemorySample, MemorySource};
pub use split::SplitSource;

/// Returns the `at`th pseudorandom number for a seed.
fn random(seed: u64, at: u64) -> u64 {
    twox_hash::XxHash64::oneshot(seed, &at.to_le_bytes())
}
