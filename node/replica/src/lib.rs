//! The replicas that this node holds: their state machines and stores, and which of them the node leads.
//!
//! A replica is read only after it has applied the Raft log up to its leader's read index. The exception is a
//! read that accepts a partial result during an [`outage`].

pub mod catalogs;
pub mod deletion_markers;
pub mod dropped_tenants;
pub mod fence;
pub mod leader_costs;
pub mod local_partitions;
pub mod manifest_pointers;
pub mod outage;
pub mod ownership;
pub mod scrape_ownership;
pub mod series_labels;
pub mod shippers;
pub mod state_machine;
pub mod stores;
pub mod whole_scrapes;

// What the crates above this one share.
pub mod applied_version;
pub mod config;
pub mod disk_cache;
pub mod disk_space;
pub mod file_sizes;
pub mod host;
mod off_thread;
mod peer_handlers;
pub mod peers;
pub mod tasks;

pub use off_thread::{await_off_thread, off_thread};
pub use peer_handlers::serve_peers;
