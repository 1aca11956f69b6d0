//! What the pipeline asks of the node when a label selects the tenant of each series (ADR 94).

use std::fmt;

use async_trait::async_trait;
use pharos_model::{TenantId, TimestampMs};

use super::{RefusalObserver, TenantRules};

/// The tenant for which samples are stored.
#[derive(Debug)]
pub struct Destination {
    pub tenant: TenantId,
    pub rules: TenantRules,
    pub refusals: RefusalObserver,
}

/// The grants and the rate limits for one request: those of its sender, or those of a test.
#[async_trait]
pub trait TenantSplit: fmt::Debug + Send + Sync {
    fn label(&self) -> &str;

    /// Returns the tenant for each value of the label, or the `reason` for which its series go to the request's tenant.
    async fn place(&self, values: &[String]) -> Vec<Result<TenantId, &'static str>>;

    fn may_write(&self, tenant: &TenantId) -> bool;

    fn destination(&self, tenant: TenantId) -> Destination;

    /// Fails if the tenant's rate has no room for a share whose newest sample has this time.
    fn admit(&self, tenant: &TenantId, newest_ms: TimestampMs) -> Result<(), String>;

    /// Counts the samples that such a share has added.
    fn count_stored(&self, tenant: &TenantId, newest_ms: TimestampMs, samples: usize);

    /// Counts samples that went to the request's tenant for a reason from [`Self::place`].
    fn count_unplaced(&self, reason: &'static str, samples: usize);
}
