//! The write path: admits samples within the limits of the node and their tenant, and routes them to their partitions.
//!
//! A write is acknowledged only after a quorum of each partition that it touches has synced it.

pub mod append_health;
pub mod guard;
pub mod ha_log;
mod offender;
pub mod pushgateway;
pub mod refusals;
pub mod remote_write;
mod reserve;
pub mod router;
pub mod sample_rates;
pub mod series_limit;
pub mod sources;
pub mod tenant_limits;
pub mod tenant_metrics;
pub mod tenant_usage;

use std::sync::Arc;

use pharos_replica::peers::Handlers;

/// Starts serving the requests that the write paths of other nodes send.
pub fn serve_peers(handlers: &Handlers, guard: &Arc<guard::MemoryGuard>, usage: &tenant_usage::UsageSource) {
    guard.serve_peers(handlers);
    usage.serve_peers(handlers);
    usage.limits.serve_peers(handlers);
    pushgateway::serve_peers(handlers, &usage.local);
    remote_write::serve_peers(handlers, &usage.local);
}
