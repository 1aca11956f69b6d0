//! The read path: index lookups, caches, remote read, and the threads that queries use.
//!
//! A result covers all partitions, or it is an error.

pub mod active_queries;
pub mod all_partitions;
pub mod disk_cache;
pub mod files;
pub mod head_stats;
pub mod index;
pub mod index_query;
pub mod label_counts;
pub mod lookup;
pub mod query_log;
pub mod remote_read;
pub mod scoped;
pub mod sql;
