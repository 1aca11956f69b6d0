//! Reads and changes the configuration of tenants.

use std::sync::Arc;

use pharos_watch::Latest;
use tokio::sync::watch;

use super::{MetaClient, MetaError, SilenceError};
use crate::leader_router::OnUnknownOutcome;
use crate::meta::command::{Command, CommandResult};
use crate::meta::tenant_configs::{TenantChange, TenantConfigs};

impl MetaClient {
    /// Returns a watch on the locally applied configuration. Not linearizable, and does not need a quorum.
    pub fn tenant_configs(&self) -> watch::Receiver<Arc<TenantConfigs>> {
        self.machine.tenant_configs()
    }

    /// Reads the configuration of all tenants linearizably.
    pub async fn read_tenant_configs(&self) -> Result<Arc<TenantConfigs>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.tenant_configs().latest())
    }

    /// Applies a change. Only a write of silences can end in a conflict.
    pub async fn change_tenant(&self, tenant: &str, change: TenantChange, at_ms: i64) -> Result<(), SilenceError> {
        // Other changes expect no version, so a late duplicate could undo a newer change.
        let is_conditional = matches!(change, TenantChange::WriteSilences { .. });
        let repeat = if is_conditional { OnUnknownOutcome::Retry } else { OnUnknownOutcome::Report };
        match self.propose(Command::ChangeTenant { tenant: tenant.to_owned(), change, at_ms }, repeat).await? {
            CommandResult::Done => Ok(()),
            CommandResult::SilenceWrittenMeanwhile { id, current } => Err(SilenceError::Conflict { id, current }),
            _ => Err(MetaError::UnexpectedResponse.into()),
        }
    }

    /// Records that the backup with revision `to` has been restored.
    pub async fn advance_tenant_revision(&self, to: u64) -> Result<(), MetaError> {
        self.change(Command::AdvanceTenantRevision { to }).await.map(drop)
    }
}
