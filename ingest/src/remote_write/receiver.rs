//! One write request from its headers to its answer.

use std::sync::Arc;

use bytes::Bytes;
use pharos_model::TenantId;

use super::{RequestBody, RequestHeaders, Version};
use crate::receive::{Receiver, RequestPermit, WriteError, WriteSummary};

/// A write request that is served.
#[derive(Debug)]
pub struct Admission {
    permit: RequestPermit,
    version: Version,
}

impl Admission {
    /// Decides by the headers, and by how many requests are under way, whether a body is worth reading.
    pub fn new(receiver: &Arc<Receiver>, headers: RequestHeaders<'_>) -> Result<Self, WriteError> {
        let version = headers.check().inspect_err(|error| receiver.count_refused(error))?;
        Ok(Self { permit: receiver.permit()?, version })
    }

    pub fn version(&self) -> Version {
        self.version
    }

    /// Stores the request's samples. `Ok` says that every one is durable. After an error that asks the sender to come again
    /// some may be; sending them again is safe. When the future is dropped the append may or may not happen.
    #[tracing::instrument(level = "debug", name = "remote_write", skip_all, fields(%tenant, bytes = body.len()))]
    pub async fn write(self, tenant: &TenantId, body: Bytes) -> Result<WriteSummary, WriteError> {
        let (_, total) = self.permit.write(tenant, RequestBody { version: self.version, compressed: body }).await?;
        total.answer()
    }
}
