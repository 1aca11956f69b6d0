//! Counts the samples of a write request against its tenant's `ingestion_rate`, however the request ends.

use pharos_ingest::receive::SubmittedSamples;
use pharos_model::TenantId;
use pharos_write::tenant_limits::TenantLimits;

/// Counts when it is dropped, because the handler of a client that disconnects never finishes.
pub(crate) struct RateCharge<'a> {
    limits: &'a TenantLimits,
    tenant: &'a TenantId,
    submitted: SubmittedSamples,
    stored: Option<usize>,
}

impl<'a> RateCharge<'a> {
    pub(crate) fn new(limits: &'a TenantLimits, tenant: &'a TenantId, submitted: SubmittedSamples) -> Self {
        Self { limits, tenant, submitted, stored: None }
    }

    /// Counts the stored samples. If their number is unknown, all submitted samples count as unconfirmed.
    pub(crate) fn finish(mut self, stored: Option<usize>) {
        self.stored = stored;
    }
}

impl Drop for RateCharge<'_> {
    fn drop(&mut self) {
        match self.stored {
            Some(stored) => self.limits.count_samples(self.tenant, stored),
            None => self.limits.count_unconfirmed(self.tenant, self.submitted.get()),
        }
    }
}
