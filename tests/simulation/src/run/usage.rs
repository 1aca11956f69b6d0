//! Reads metrics while the nodes record their usage. A read is stored, or the report says that reads are missing.
//!
//! Nodes record only in a tenant with current samples, so these reads have a tenant of their own. The model treats a
//! stored read as a sample, whose instance is the number of the metric and whose value is the time of the read.

use std::sync::Arc;
use std::time::Duration;

use pharos_append::{FreshSample, SampleBatch, Sink};
use pharos_model::causes::with_causes;
use pharos_model::{LabelSet, Sample, TenantId};
use pharos_node::usage::Stored;
use pharos_query::QueryOptions;
use tokio::time::sleep;

use super::Run;
use crate::cluster::{Violation, retry, until};
use crate::host::BEGAN_MS;
use crate::model::Key;
use crate::plan::{AfterRead, Crash, Sender, TENANTS};
use crate::process::Server;

/// The number of the tenant in the model.
pub(super) const TENANT: usize = TENANTS.len();
const METRIC_PREFIX: &str = "read_";
/// The period of a report, which covers a run even after a jump of the clocks.
const SINCE_MS: i64 = 60 * 24 * 3_600_000;
/// Time for a node that has just started to store its first heartbeat.
const START_WAIT: Duration = Duration::from_secs(5);

impl Run {
    pub(super) async fn read_metric(&mut self, machine: usize, then: AfterRead) -> Result<(), Violation> {
        self.cluster.heal_fully().await?;
        let server = self.cluster.server(machine)?.expect("all are ready");
        retry("a write", async || self.keep_active(&server).await).await?;
        if matches!(then, AfterRead::Crash) {
            // A report tells crashes apart by whole seconds.
            sleep(Duration::from_secs(1)).await;
            // The crash of a young process after a clean shutdown leaves the fewest traces.
            self.restart(machine, self.cluster.machines[machine].settings).await?;
            self.cluster.heal_fully().await?;
            sleep(START_WAIT).await;
        }
        let server = self.cluster.server(machine)?.expect("all are ready");
        let known_problems = retry("a report", async || stored(&server).await).await?.problems;
        let read = self.read_new_metric(&server).await;
        match then {
            AfterRead::Wait => until("the read is stored", async || Ok(is_stored(&server, read).await)).await?,
            AfterRead::Restart => self.restart(machine, self.cluster.machines[machine].settings).await?,
            AfterRead::Crash => {
                let loss = format!("node {} ended without storing its reads", server.node.id());
                self.cluster.crash(Crash { machine, loses_power: true });
                let server = self.cluster.heal().await?;
                let is_new_loss = |problem: &String| problem.starts_with(&loss) && !known_problems.contains(problem);
                let is_reported =
                    async || Ok(stored(&server).await.is_ok_and(|it| it.problems.iter().any(is_new_loss)));
                return until("the report names the crash", is_reported).await;
            }
        }
        self.model.acknowledge(read);
        Ok(())
    }

    async fn keep_active(&self, server: &Server) -> Result<(), String> {
        let sample = Sample { ts: self.cluster.world.clock.true_ms(), value: 1.0 };
        let fresh = vec![FreshSample { labels: LabelSet::from_pairs([("__name__", "up")]), sample }];
        let batch = SampleBatch { tenant: tenant_id(), fresh, ..SampleBatch::default() };
        let outcome = server.node.router().append(Arc::new(batch)).await.map_err(|error| with_causes(&error))?;
        outcome.rejected.first().map_or(Ok(()), |(_, reason)| Err(reason.to_string()))
    }

    async fn read_new_metric(&mut self, server: &Server) -> Key {
        self.metrics_read += 1;
        let text = format!("{METRIC_PREFIX}{}", self.metrics_read);
        let now_ms = server.node.clock().now_ms();
        // A query counts as a read even if it fails.
        drop(server.engine.instant(&tenant_id(), &text, now_ms, QueryOptions::default()).await);
        let read = key(self.metrics_read);
        self.model.send(read, now_ms.unsigned_abs());
        read
    }
}

pub(super) async fn stored_reads(server: &Server) -> Result<Vec<(Key, f64)>, String> {
    let number = |name: &str| name.strip_prefix(METRIC_PREFIX).and_then(|it| it.parse().ok()).expect("it was read");
    Ok(stored(server).await?.last_reads().map(|(name, read_ms)| (key(number(name)), read_ms as f64)).collect())
}

async fn is_stored(server: &Server, read: Key) -> bool {
    stored_reads(server).await.is_ok_and(|reads| reads.iter().any(|(key, _)| *key == read))
}

async fn stored(server: &Server) -> Result<Stored, String> {
    Box::pin(Stored::read(&server.reads, &server.engine, &tenant_id(), SINCE_MS))
        .await
        .map_err(|error| with_causes(&error))
}

fn key(metric: u8) -> Key {
    Key { sender: Sender { tenant: TENANT, job: 0 }, instance: metric, ts: BEGAN_MS }
}

fn tenant_id() -> TenantId {
    TenantId::new("current").expect("the name is valid")
}
