//! Reads and changes backfill jobs.

use std::sync::Arc;

use tokio::sync::watch;

use super::{MetaClient, MetaError};
use crate::meta::backfills::{BackfillChange, Backfills};
use crate::meta::command::Command;

/// The first protocol version that stores backfill jobs.
const BACKFILLS_SINCE: u32 = 7;

impl MetaClient {
    /// Returns a watch on the locally applied jobs. Not linearizable, and does not need a quorum.
    pub fn backfills(&self) -> watch::Receiver<Arc<Backfills>> {
        self.machine.backfills()
    }

    /// Reads the jobs of all tenants linearizably.
    pub async fn read_backfills(&self) -> Result<Arc<Backfills>, MetaError> {
        self.read_barrier().await?;
        Ok(Arc::clone(&self.machine.backfills().borrow()))
    }

    /// Applies a change, and returns the jobs once this node has applied it too.
    pub async fn change_backfill(&self, change: BackfillChange) -> Result<Arc<Backfills>, MetaError> {
        let in_force = self.machine.topology().borrow().protocol();
        if in_force < BACKFILLS_SINCE {
            return Err(MetaError::Protocol { needed: BACKFILLS_SINCE, in_force });
        }
        self.change(Command::ChangeBackfill(change)).await?;
        self.read_backfills().await
    }
}
