//! Reads and changes backfill jobs.

use std::sync::Arc;

use pharos_model::Feature;
use pharos_watch::Latest;
use tokio::sync::watch;

use super::{MetaClient, MetaError};
use crate::meta::backfills::{BackfillChange, Backfills};
use crate::meta::command::Command;

impl MetaClient {
    /// Returns a watch on the locally applied jobs. Not linearizable, and does not need a quorum.
    pub fn backfills(&self) -> watch::Receiver<Arc<Backfills>> {
        self.machine.backfills()
    }

    /// Reads the jobs of all tenants linearizably.
    pub async fn read_backfills(&self) -> Result<Arc<Backfills>, MetaError> {
        self.read_barrier().await?;
        Ok(self.machine.backfills().latest())
    }

    /// Applies a change, and returns the jobs once this node has applied it too.
    pub async fn change_backfill(&self, change: BackfillChange) -> Result<Arc<Backfills>, MetaError> {
        self.require(Feature::Backfills)?;
        self.change(Command::ChangeBackfill(change)).await?;
        self.read_backfills().await
    }
}
