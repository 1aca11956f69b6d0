//! Reads and changes the configuration of tenants.

use std::sync::Arc;

use tokio::sync::watch;

use super::{MetaClient, MetaError, SilenceError};
use crate::leader_router::OnUnknownOutcome;
use crate::meta::command::{Answer, Command};
use crate::meta::tenant_configs::{TenantChange, TenantConfigs};

/// The first protocol version that stores the configuration of tenants.
const TENANT_CONFIGS_SINCE: u32 = 7;

impl MetaClient {
    /// Returns a watch on the locally applied configuration. Not linearizable, and does not need a quorum.
    pub fn tenant_configs(&self) -> watch::Receiver<Arc<TenantConfigs>> {
        self.machine.tenant_configs()
    }

    /// Reads the configuration of all tenants linearizably.
    pub async fn read_tenant_configs(&self) -> Result<Arc<TenantConfigs>, MetaError> {
        self.read_barrier().await?;
        Ok(Arc::clone(&self.machine.tenant_configs().borrow()))
    }

    /// Applies a change. Only a write of silences can end in a conflict.
    pub async fn change_tenant(&self, tenant: &str, change: TenantChange, at_ms: i64) -> Result<(), SilenceError> {
        // Other changes expect no version, so a late duplicate could undo a newer change.
        let is_conditional = matches!(change, TenantChange::WriteSilences { .. });
        let repeat = if is_conditional { OnUnknownOutcome::Retry } else { OnUnknownOutcome::Report };
        check_protocol(self.machine.topology().borrow().protocol())?;
        match self.propose(Command::ChangeTenant { tenant: tenant.to_owned(), change, at_ms }, repeat).await? {
            Answer::Done => Ok(()),
            Answer::SilenceWrittenMeanwhile { id, current } => Err(SilenceError::Conflict { id, current }),
            _ => Err(MetaError::UnexpectedAnswer.into()),
        }
    }

    /// Records that the backup with revision `to` has been restored.
    pub async fn advance_tenant_revision(&self, to: u64) -> Result<(), MetaError> {
        check_protocol(self.machine.topology().borrow().protocol())?;
        self.change(Command::AdvanceTenantRevision { to }).await.map(drop)
    }
}

fn check_protocol(in_force: u32) -> Result<(), MetaError> {
    if in_force < TENANT_CONFIGS_SINCE {
        Err(MetaError::Protocol { needed: TENANT_CONFIGS_SINCE, in_force })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tenant_configs_are_refused_during_an_upgrade() {
        assert_eq!([6, 7].map(check_protocol), [Err(MetaError::Protocol { needed: 7, in_force: 6 }), Ok(())]);
    }
}
