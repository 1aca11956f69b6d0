//! Background and administrative work on stored data: sealing, compaction, retention, deletion and repair.
//!
//! Only a partition's leader changes the partition's data files.

mod census;
pub mod deletion;
mod disk_counter;
pub mod eras;
mod newest_samples;
pub mod repair;
pub mod restart;
pub mod retention;
pub mod retention_preview;
pub mod retention_rules;
pub mod shipping;
pub mod snapshot;
pub mod state_backup;
pub mod store_monitor;
pub mod tasks;
pub mod tenant_deletion;
