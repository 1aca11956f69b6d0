//! The time-series store of one node: head, chunks, series index, data files, manifests and retention.
//!
//! A [`partition::Partition`] is the state machine of one Raft group. For each tenant it has a head with the newest
//! hours of samples. It changes only by applying [`record`]s from the Raft log. Older blocks of the head are sealed
//! into data files.

pub mod partition;
pub mod record;

pub mod head;
pub mod index;

pub mod chunk;

pub mod copy_budget;
pub mod datafile;
pub mod manifest;
pub mod object;

pub mod backup;
pub mod compact;
pub mod deletion;
pub mod disk_cache;
pub mod downsample;
pub mod import;
pub mod inspect;
pub mod receipt;
pub mod replacement;
pub mod restore;
pub mod retention;
pub mod seal;
pub mod shipping;
pub mod snapshot;
pub mod tenant_objects;

pub mod change_log;
mod keys;
pub mod lru;
pub mod metrics;
mod read;
mod retries;
pub mod select;
pub mod stalls;

mod decimal;
mod start_timestamps;
mod tenant_labels;

#[cfg(test)]
mod history_tests;
#[cfg(test)]
mod late_tests;
#[cfg(test)]
mod release_tests;
#[cfg(test)]
mod test_histograms;
#[cfg(test)]
mod test_node;
