//! State that must outlive a disaster: a silence, retention rules, and series of which some were deleted.

use anyhow::Result;
use serde_json::json;

use super::stage::{Stage, retry};
use crate::client::cluster::PutOutcome;
use crate::client::{Client, WriteOutcome, encode};
use crate::history::Sample;
use crate::workload::wall_ms;

const METRIC: &str = "jepsen_witness";
/// The number of series in a group, which is enough for every partition to get some.
pub(super) const SERIES: u32 = 40;
/// The values of the label `writer` for the groups of series that are kept and deleted.
pub(super) const KEPT: u32 = 0;
const DELETED: u32 = 1;
/// A tenant whose samples have the current time, so that they stay in the heads. Those of the default tenant are soon
/// sealed.
const UNSEALED_TENANT: &str = "unsealed";
const RETENTION: &str = "retention: [{match: '{job=\"jepsen\"}', keep: 1y}]\n";
const SILENCE_COMMENT: &str = "outlives the disaster";

/// Encodes one sample for each series of a group, and sends it once.
pub(super) async fn write(client: &Client, api: &str, group: u32, ts_ms: i64) -> Result<(), String> {
    let samples: Vec<_> = (0..SERIES).map(|series| Sample { series, ts_ms, value: 1 }).collect();
    match client.write(api, encode(METRIC, group, &samples)).await {
        WriteOutcome::Acked => Ok(()),
        WriteOutcome::NotSent(reason) | WriteOutcome::Unknown(reason) => Err(reason),
    }
}

/// Counts the samples of a group.
pub(super) async fn count(client: &Client, api: &str, group: u32) -> Result<u64> {
    let query = format!("sum(count_over_time({METRIC}{{writer=\"{group}\"}}[7d]))");
    let count = || async { client.query(api, &query, wall_ms()).await?.into_count() };
    Ok(retry("count the witnesses", count).await?.0)
}

impl Stage<'_> {
    /// Returns the name, a client and the current sample time of each tenant.
    fn tenants(&self) -> [(&'static str, Client, i64); 2] {
        let unsealed = self.client.clone().for_tenant(UNSEALED_TENANT);
        [("sealed", self.client.clone(), self.clock.now_ms()), ("unsealed", unsealed, wall_ms())]
    }

    /// Creates the silence, the retention rules and both groups of series.
    pub(super) async fn create_witnesses(&self) -> Result<()> {
        let api = &self.api(0);
        let push = || async {
            match self.client.put_document(api, "retention.yml", 0, RETENTION).await {
                // A conflict means that an earlier attempt has succeeded.
                PutOutcome::Done | PutOutcome::Conflict => Ok(()),
                PutOutcome::Failed(reason) | PutOutcome::Unknown(reason) => Err(reason),
            }
        };
        retry("push the retention rules", push).await?;
        let silence = json!({
            "matchers": [{"name": "job", "value": "jepsen", "isRegex": false}], "createdBy": "jepsen",
            "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z", "comment": SILENCE_COMMENT
        });
        retry("create the silence", || self.client.create_silence(api, &silence)).await?;
        for (_, client, now_ms) in self.tenants() {
            for group in [KEPT, DELETED] {
                retry("write the witnesses", || write(&client, api, group, now_ms)).await?;
            }
        }
        Ok(())
    }

    /// Deletes one group through a node.
    pub(super) async fn delete_witnesses(&self, at: usize) -> Result<()> {
        self.log_step("delete series");
        let api = self.api(at);
        let selector = format!("{METRIC}{{writer=\"{DELETED}\"}}");
        for (_, client, _) in self.tenants() {
            retry("delete the witnesses", || client.delete_series(&api, &selector)).await?;
        }
        Ok(())
    }

    /// Expects that every node has the silence, the retention rules and the kept series, and no deleted sample.
    pub(super) async fn observe_witnesses(&self) -> Result<()> {
        for (at, node) in self.environment.nodes.iter().enumerate() {
            let api = &self.api(at);
            let name = &node.name;
            let rules = retry("read the retention rules", || self.client.document(api, "retention.yml")).await?;
            self.expect(format!("retention.yml on {name}"), RETENTION, rules.content);
            let silences = retry("list the silences", || self.client.silences(api)).await?;
            let is_active =
                |it: &serde_json::Value| it["comment"] == SILENCE_COMMENT && it["status"]["state"] == "active";
            self.expect(format!("the silence is active on {name}"), true, silences.iter().any(is_active));
            for (kind, client, _) in self.tenants() {
                self.expect(format!("kept {kind} samples on {name}"), SERIES, count(&client, api, KEPT).await?);
                self.expect(format!("deleted {kind} samples on {name}"), 0, count(&client, api, DELETED).await?);
            }
        }
        Ok(())
    }
}
