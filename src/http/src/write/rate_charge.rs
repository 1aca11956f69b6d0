//! Counts the samples of a write request against its tenant's `ingestion_rate` and in its usage, however the request ends.

use pharos_ingest::receive::SubmittedSamples;
use pharos_model::TenantId;
use pharos_node::Node;

/// Counts when it is dropped, because the handler of a client that disconnects never finishes.
pub(crate) struct RateCharge<'a> {
    node: &'a Node,
    tenant: &'a TenantId,
    submitted: SubmittedSamples,
    stored: Option<usize>,
}

impl<'a> RateCharge<'a> {
    pub(crate) fn new(node: &'a Node, tenant: &'a TenantId, submitted: SubmittedSamples) -> Self {
        Self { node, tenant, submitted, stored: None }
    }

    /// Counts the stored samples. If their number is unknown, all submitted samples count as unconfirmed.
    pub(crate) fn finish(mut self, stored: Option<usize>) {
        self.stored = stored;
    }
}

impl Drop for RateCharge<'_> {
    fn drop(&mut self) {
        self.node.usage().rates.count_push(self.tenant, self.stored.unwrap_or(0), self.node.clock().monotonic());
        match self.stored {
            Some(stored) => self.node.limits().count_samples(self.tenant, stored),
            None => self.node.limits().count_unconfirmed(self.tenant, self.submitted.get()),
        }
    }
}
