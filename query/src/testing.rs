//! Simulated workers and misbehaving sources for tests. The `testing` feature keeps them out of release builds.

#[cfg(test)]
pub(crate) mod blocking_source;
mod cluster;
mod split;
#[cfg(test)]
pub(crate) mod stores;

pub use crate::distributed::decode::read as read_part;
pub use cluster::Cluster;
pub use split::SplitSource;

/// Returns the `at`th pseudorandom number for a seed.
fn random(seed: u64, at: u64) -> u64 {
    twox_hash::XxHash64::oneshot(seed, &at.to_le_bytes())
}
