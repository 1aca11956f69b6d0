//! Moves the running queries of a tenant that has become busy to the background threads.
//!
//! A flood takes all permits before its tenant counts as busy, and operators do not yield their threads. Such queries
//! are therefore canceled and evaluated again, which is safe because no part of a result has been sent.

use std::future::pending;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pharos_model::TenantId;

use super::gate::Class;
use super::tenant_load::TenantLoads;
use super::{Engine, RegisteredQuery};
use crate::priority::Priority;

const CHECK_EVERY: Duration = Duration::from_millis(100);
/// A query that is older than these checks take keeps its priority, so that little work is lost.
const CHECKS_MAX: usize = 10;

impl Engine {
    /// Returns the loads of the tenants, unless the query is exempt from demotion.
    pub(super) fn loads_for(&self, query: &RegisteredQuery) -> Option<&TenantLoads> {
        (query.class != Class::Rule && self.options.demotes_busy_tenants).then_some(&self.loads)
    }

    /// Returns when the query should start again in the background. It stays there, so this happens at most once.
    pub(super) async fn demote_if_busy(&self, query: &RegisteredQuery, tenant: &TenantId) {
        if let Some(loads) = self.loads_for(query).filter(|loads| loads.is_shared()) {
            for _ in 0..CHECKS_MAX {
                tokio::time::sleep(CHECK_EVERY).await;
                let has_normal_priority = query.listed.runs() && query.priority() != Priority::Background;
                if has_normal_priority && loads.is_busy(tenant, self.clock.monotonic()) {
                    self.metrics.demotions.inc();
                    return query.is_demoted.store(true, Ordering::Relaxed);
                }
            }
        }
        pending().await
    }
}
