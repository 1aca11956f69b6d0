//! Decides without any request whether a tenant needs a run of the sealer. Most tenants need none in most passes.
//!
//! The inputs may be out of date. That only delays work or causes an empty run, because a run reads everything again.

use pharos_model::{TenantId, TimestampMs};

use super::{Sealer, next_step};
use crate::head::HeadExtent;
use crate::manifest::{Manifest, WriterTerm};
use crate::retention::{Newest, expired};

/// What [`Sealer::run`] would do for a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SealWork {
    Nothing,
    /// Fence off an earlier leader and clean up after it. This can wait, because any other change fences too.
    Takeover,
    /// Seal a block, apply retention, or finish an earlier change.
    Due,
}

impl Sealer {
    pub fn work(
        &self,
        tenant: &TenantId,
        manifest: &Manifest,
        extent: Option<HeadExtent>,
        owner: WriterTerm,
        now_ms: TimestampMs,
    ) -> SealWork {
        let sample_ms = extent.and_then(|extent| extent.max_ts).unwrap_or(TimestampMs::MIN);
        let has_block = extent.is_some_and(|extent| next_step(&extent, &self.rule, now_ms).is_some());
        let needs_fence = self.catalog.check_leader(tenant, manifest, owner);

        if has_block || self.has_expired(manifest, sample_ms) {
            SealWork::Due
        } else if needs_fence {
            SealWork::Takeover
        } else if self.has_unfinished_change(tenant, manifest, now_ms) {
            SealWork::Due
        } else {
            SealWork::Nothing
        }
    }

    /// Returns whether a file would have expired if the tenant had a current sample. If not, there is no need to look
    /// for its newest sample in other partitions.
    pub fn may_expire(&self, manifest: &Manifest) -> bool {
        self.has_expired(manifest, TimestampMs::MAX)
    }

    fn has_expired(&self, manifest: &Manifest, sample_ms: TimestampMs) -> bool {
        !expired(manifest, &self.retention, Newest { sample_ms, settled_ms: self.rule.settled_ms }).is_empty()
    }

    fn has_unfinished_change(&self, tenant: &TenantId, manifest: &Manifest, now_ms: TimestampMs) -> bool {
        let catalog = &self.catalog;
        (manifest.version > 0 && !catalog.is_published(tenant, manifest.version))
            || catalog.has_unfinished_fence(tenant, manifest, now_ms)
            || catalog.has_garbage(tenant, manifest, now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_node::{BLOCK_MS, GRACE_MS, TestNode, labels, owner, tenant};

    async fn work(node: &TestNode, term: u64, now_ms: TimestampMs) -> SealWork {
        let manifest = node.manifest().await;
        node.sealer().work(&tenant(), &manifest, node.partition.extent(&tenant()), owner(term), now_ms)
    }

    /// Runs the sealer for as long as it reports work, which must be `expected` at first.
    async fn settle(node: &TestNode, term: u64, now_ms: TimestampMs, expected: SealWork) {
        assert_eq!(work(node, term, now_ms).await, expected);
        for _ in 0..3 {
            node.sealer().run(&tenant(), owner(term), now_ms).await.unwrap();
            if work(node, term, now_ms).await == SealWork::Nothing {
                return;
            }
        }
        panic!("the work does not end");
    }

    fn append(node: &TestNode, block: i64) {
        node.append(&labels(&[("__name__", "m")]), block * BLOCK_MS, 1.0);
    }

    #[tokio::test]
    async fn blocks_elections_garbage_and_retention_each_cause_work_that_ends() {
        let mut node = TestNode::new();
        append(&node, 0);
        assert_eq!(work(&node, 1, 0).await, SealWork::Nothing);
        append(&node, 20);
        settle(&node, 1, 0, SealWork::Due).await;
        settle(&node, 2, 0, SealWork::Takeover).await;
        settle(&node, 2, GRACE_MS, SealWork::Due).await;
        node.retention.time_ms = Some(BLOCK_MS);
        settle(&node, 2, GRACE_MS, SealWork::Due).await;
        assert!(node.manifest().await.files.is_empty());
    }

    #[tokio::test]
    async fn after_any_failure_a_tenant_has_work_until_a_run_would_change_nothing() {
        for (working, takes_effect) in (0..16).flat_map(|working| [(working, false), (working, true)]) {
            let node = TestNode::new();
            append(&node, 0);
            append(&node, 20);
            node.faults.fail_after(working, takes_effect);
            drop(node.sealer().run(&tenant(), owner(1), 0).await);
            node.faults.clear();
            settle(&node, 1, GRACE_MS, SealWork::Due).await;
            let settled = (node.bucket.list("v1").await.unwrap(), node.partition.extent(&tenant()));
            assert!(!settled.0.is_empty());
            node.sealer().run(&tenant(), owner(1), GRACE_MS).await.unwrap();
            assert_eq!((node.bucket.list("v1").await.unwrap(), node.partition.extent(&tenant())), settled, "{working}");
        }
    }
}
