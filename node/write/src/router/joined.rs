//! Appends the shares of one request so that they reach each leading node in one call.

use std::sync::Arc;

use async_trait::async_trait;
use pharos_append::{AppendError, AppendOutcome, SampleBatch, Sink};
use pharos_cluster::leader_router::Outbox;

use super::WriteRouter;

#[derive(Debug)]
pub(super) struct JoinedAppends {
    pub router: Arc<WriteRouter>,
    pub outbox: Arc<Outbox>,
}

#[async_trait]
impl Sink for JoinedAppends {
    async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
        self.router.append_through(batch, Some(&self.outbox)).await
    }
}
