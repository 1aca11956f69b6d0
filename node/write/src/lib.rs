//! The write path: admits samples within the limits of the node and their tenant, and routes them to their partitions.
//!
//! A write is acknowledged only after a quorum of each partition that it touches has synced it.

pub mod append_health;
pub mod guard;
pub mod ha_log;
pub mod pushgateway;
pub mod remote_write;
pub mod router;
pub mod sample_rates;
pub mod series_limit;
pub mod tenant_limits;
pub mod tenant_usage;
