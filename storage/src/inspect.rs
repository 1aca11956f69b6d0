//! Inspects an object store without a running cluster: lists and verifies its data files, reports space usage, and
//! reads all samples.
//!
//! The authoritative manifest pointers are in the metadata group. This module reads the pointer objects stored next to
//! the manifests, which are at most one change behind. Only [`repair_file`] modifies the store.

mod check;
mod contents;
mod repair;
mod series;
mod usage;

pub use check::{CheckDepth, Finding, FindingKind, check_file};
pub use contents::{InspectError, StoreContents, UnreadableManifest};
pub use repair::{RepairError, Repaired, repair_file};
pub use series::{SeriesRequest, StoredSeries};
pub use usage::usage_by_label;

pub use crate::datafile::Usage;

#[cfg(test)]
mod tests;
