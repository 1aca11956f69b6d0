//! The read path: index lookups, caches, remote read, and the threads that queries use.
//!
//! A result covers all partitions, is flagged as partial on request, or is an error.

pub(crate) mod active_queries;
pub(crate) mod all_partitions;
mod cluster_index;
pub(crate) mod head_stats;
pub(crate) mod index;
pub(crate) mod index_query;
pub(crate) mod label_counts;
pub(crate) mod lookup;
pub(crate) mod partial;
pub(crate) mod peer_handlers;
pub(crate) mod query_log;
pub(crate) mod remote_read;
pub(crate) mod scoped;
pub(crate) mod sql;
pub(crate) mod stored_times;
pub(crate) mod tenants;
pub(crate) mod workers;
