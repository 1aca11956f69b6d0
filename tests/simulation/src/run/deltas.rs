//! Sends deltas through a crash, and checks that retries and late deltas are counted once.

use std::sync::Arc;

use pharos_append::{BatchDeltaIds, FreshSample, RejectReason, SampleBatch, Sink};
use pharos_model::causes::with_causes;
use pharos_model::{LabelSet, Sample};
use pharos_query::{QueryOptions, Value};
use tokio::time::sleep;

use super::{Run, TimedCrash, tenant_id};
use crate::cluster::{Violation, retry, within};
use crate::plan::Sender;

impl Run {
    /// The series is new, and no other step reads it.
    pub(super) async fn count_deltas(&mut self, sender: Sender, (crash, delay): TimedCrash) -> Result<(), Violation> {
        let Some(server) = self.cluster.any_server()? else { return Ok(()) };
        let name = format!("deltas_{}", self.cluster.world.draw());
        let job = sender.job.to_string();
        let labels = LabelSet::from_pairs([("__name__", name.as_str()), ("instance", "0"), ("job", &job)]);
        // This is never next to the start of an era, at which the total would restart.
        let tenant = tenant_id(sender.tenant);
        let newest_ms = self.senders.newest_ms() - 5_500;
        let batch = |deltas: [(i64, u64); 2]| {
            let sample = |(age_ms, count): (i64, u64)| Sample { ts: newest_ms - age_ms, value: count as f64 };
            let fresh = deltas.map(|delta| FreshSample { labels: labels.clone(), sample: sample(delta) }).into();
            let delta_ids = BatchDeltaIds { known: Vec::new(), fresh: deltas.map(|(_, count)| count).into() };
            Arc::new(SampleBatch { tenant: tenant.clone(), fresh, is_delta: true, delta_ids, ..SampleBatch::default() })
        };
        let first = batch([(0, 1), (0, 20)]);
        let late = batch([(0, 300), (1, 4_000)]);
        let crashing = async {
            sleep(delay).await;
            self.cluster.crash(crash);
        };
        let (sent, ()) = tokio::join!(within("a write", server.node.router().append(Arc::clone(&first))), crashing);
        drop((sent?, server));
        let server = self.cluster.heal().await?;
        for batch in [&late, &first, &late] {
            let append = async || server.node.router().append(Arc::clone(batch)).await.map_err(|it| it.to_string());
            match retry("a write", append).await?.rejected.first() {
                Some((_, reason @ RejectReason::UndecidableDelta)) => return Err(reason.to_string()),
                // The block is sealed, so the sender knows that the total is incomplete.
                Some(_) => return Ok(()),
                None => {}
            }
        }
        let text = format!("{name}[1m]");
        let at = newest_ms + 10;
        let query = async || {
            let outcome = server.engine.instant(&tenant, &text, at, QueryOptions::default()).await;
            outcome.map_err(|error| with_causes(&error))
        };
        match retry("a query", query).await?.value {
            Value::Matrix(found)
                if found.first().and_then(|it| it.samples.last()).is_some_and(|it| it.value == 4_321.0) =>
            {
                Ok(())
            }
            other => Err(format!("deltas of 4321 in total are stored as {other:?}")),
        }
    }
}
