//! Handles one remote write request, from its headers to the response.

use std::sync::Arc;

use bytes::Bytes;
use pharos_model::TenantId;

use super::{RequestBody, RequestHeaders, Version};
use crate::receive::{
    Receiver, RefusalCost, RefusalObserver, RequestMemory, RequestPermit, SubmittedSamples, TenantRules, TenantSplit,
    WriteError, WriteSummary,
};

/// A write request that has been admitted.
#[derive(Debug)]
pub struct Admission {
    permit: RequestPermit,
    version: Version,
}

impl Admission {
    /// Admits or rejects a request before its body is read, based on the headers and the number of requests in flight.
    /// It waits a few seconds if there are too many.
    pub async fn in_turn(
        receiver: &Arc<Receiver>,
        tenant: &TenantId,
        headers: RequestHeaders<'_>,
    ) -> Result<Self, WriteError> {
        let version = headers.check().inspect_err(|error| receiver.count_refused(error))?;
        Ok(Self { permit: receiver.permit(tenant, RefusalCost::Delay).await?, version })
    }

    /// Waits for the body. Fails if that is slow, and too many requests are in flight by then.
    pub async fn upload<T>(&mut self, body: impl Future<Output = T>) -> Result<T, WriteError> {
        self.permit.upload(body).await
    }

    /// Charges the decompressed and decoded request to `memory`.
    pub fn with_memory(mut self, memory: RequestMemory) -> Self {
        self.permit.memory = memory;
        self
    }

    pub fn with_rules(mut self, rules: TenantRules) -> Self {
        self.permit.destination.rules = rules;
        self
    }

    pub fn with_refusal_observer(mut self, observer: RefusalObserver) -> Self {
        self.permit.destination.refusals = observer;
        self
    }

    /// Lets a label select the tenant of each series.
    pub fn with_split(mut self, split: Option<Arc<dyn TenantSplit>>) -> Self {
        self.permit.split = split;
        self
    }

    pub fn submitted(&self) -> SubmittedSamples {
        self.permit.submitted.clone()
    }

    pub fn version(&self) -> Version {
        self.version
    }

    /// Stores the request's samples. `Ok` means that all of them are durable.
    ///
    /// After a retryable error, some samples may have been stored, and resending them is safe. If the future is
    /// dropped, the append may or may not happen.
    #[tracing::instrument(level = "debug", name = "remote_write", skip_all, fields(tenant = %self.permit.destination.tenant, bytes = body.len()))]
    pub async fn write(self, body: Bytes) -> Result<WriteSummary, WriteError> {
        let (_, total) = self.permit.write(RequestBody { version: self.version, compressed: body }).await?;
        total.write_result()
    }
}
