//! Reads and changes backfill jobs, the ages of the rules that they may repair, and the outages that they skip.

use std::sync::Arc;

use pharos_model::{Feature, Periods, TimeRange};
use pharos_watch::Latest;
use tokio::sync::watch;

use super::{MetaClient, MetaError};
use crate::meta::backfills::{BackfillChange, Backfills};
use crate::meta::command::Command;
use crate::meta::outages::Outage;
use crate::meta::rule_ages::{LoadedRules, RuleAges};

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
        if matches!(&change, BackfillChange::Create(job) if !job.kept_series.is_empty()) {
            self.require(Feature::RepairEvidence)?;
        }
        self.change(Command::ChangeBackfill(change)).await?;
        self.read_backfills().await
    }

    /// Returns the locally applied ages. Not linearizable, and does not need a quorum.
    pub fn rule_ages(&self) -> Arc<RuleAges> {
        self.machine.rule_ages()
    }

    pub async fn record_rules(&self, loaded: LoadedRules) -> Result<(), MetaError> {
        self.require(Feature::RepairEvidence)?;
        self.change(Command::RecordRules(loaded)).await.map(drop)
    }

    /// Returns the locally applied outages. Not linearizable, and does not need a quorum.
    pub fn outages(&self) -> Periods {
        self.machine.outages()
    }

    pub async fn record_outage(&self, range: TimeRange) -> Result<(), MetaError> {
        self.change(Command::RecordOutage(Outage { from_ms: range.start_ms, to_ms: range.end_ms })).await.map(drop)
    }
}
