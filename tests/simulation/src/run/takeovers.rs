//! A restore that takes the store of the running cluster by mistake, and is undone.

use std::time::Duration;

use pharos_maintenance::backup::plan_give_back;
use pharos_model::causes::with_causes;
use pharos_model::{Matcher, TimeRange};
use tokio::time::sleep;

use super::operations::SHOP;
use super::writes::Write;
use super::{Run, tenant_id};
use crate::cluster::{STORE_URL, Violation, retry, until, within};
use crate::plan::{Sender, TENANTS};

const MINUTE_MS: i64 = 60_000;
/// A compaction window of every block width begins at each multiple of this.
const WINDOW_MS: i64 = 48 * MINUTE_MS;
/// The time within which a node notices that it has lost the store, or has got it back.
const NOTICE_TIME: Duration = Duration::from_secs(10);

impl Run {
    /// The cluster loses nothing, except in the ranges that are named if the other cluster has deleted series (D9).
    pub(super) async fn take_and_give_back(
        &mut self,
        sender: Sender,
        kept_for: Duration,
        deletes: bool,
        during_tenant_deletion: bool,
    ) -> Result<(), Violation> {
        self.cluster.heal().await?;
        let start_ms = (self.senders.newest_ms() / WINDOW_MS + 1) * WINDOW_MS;
        let at = |ms: i64| Write { sender, range: TimeRange::new(start_ms + ms, start_ms + ms) };
        // The first block is sealed. The other cluster later compacts it with the second, which is still in the head.
        for minute in [0, 11, 70] {
            self.write(at(minute * MINUTE_MS)).await?;
        }
        sleep(NOTICE_TIME).await;
        self.ship().await?;

        if during_tenant_deletion {
            self.begin_tenant_deletion().await?;
        }
        let bucket = self.operators_bucket(STORE_URL);
        let owner = bucket.read_claim().await.ok().flatten().ok_or("the store has no owner")?.cluster;
        let process = self.cluster.start_rehearsal(&owner);
        until("the other cluster is ready", async || Ok(process.server()?.is_some())).await?;
        let other = process.server()?.expect("it is ready");
        self.write(at(11 * MINUTE_MS + 7)).await?;
        self.write(at(150 * MINUTE_MS)).await?;
        self.copy_write(at(150 * MINUTE_MS), &other).await?;
        if deletes {
            let tenant = tenant_id(sender.tenant);
            let matchers = [Matcher::equal("job", sender.job.to_string())];
            let delete = async || other.node.admin().delete_series(&tenant, &matchers, TimeRange::ALL).await;
            retry("a deletion", async || delete().await.map_err(|error| with_causes(&error))).await?;
        }
        sleep(kept_for).await;
        process.kill();

        let plan = within("a give-back", plan_give_back(&bucket)).await?.map_err(|error| with_causes(&error))?;
        let holes = plan.holes();
        within("a give-back", plan.run(&bucket)).await?.map_err(|error| with_causes(&error))?;
        for hole in holes.iter().filter(|hole| deletes && hole.tenant.as_deref() == Some(TENANTS[sender.tenant])) {
            let is_named = |ts| (hole.min_time_ms..=hole.max_time_ms).contains(&Some(ts));
            self.model.allow_loss(|key| key.sender == sender && is_named(key.ts));
        }
        if !holes.is_empty() {
            self.cluster.crash_all(false);
            self.cluster.restore_from = Some(owner);
            self.restart_notice();
            self.cluster.heal().await?;
        }
        sleep(NOTICE_TIME).await;
        if during_tenant_deletion {
            let server = self.cluster.heal().await?;
            self.await_tenant_deletion(&server).await?;
            let left = bucket.list(&format!("v1/{}", TENANTS[SHOP])).await.map_err(|error| with_causes(&error))?;
            if let Some(key) = left.first() {
                return Err(format!("the deletion of a tenant has left {key}"));
            }
        }
        self.ship().await?;
        self.expect_no_hole(STORE_URL).await
    }
}
