//! Finds the times at which series of a selector may have been deleted, from the records in the manifests.

use pharos_model::selector::may_overlap;
use pharos_model::{Matcher, TimeRange};

use crate::manifest::{DeletedSamples, Manifest};

/// What users have deleted from the manifests of a tenant.
#[derive(Debug, Default)]
pub struct PastDeletions(Vec<(Vec<Matcher>, TimeRange)>);

impl PastDeletions {
    pub fn from_manifests<'a>(manifests: impl IntoIterator<Item = &'a Manifest>) -> Self {
        // Each partition has its own record of the same deletion.
        let mut distinct = Vec::new();
        for deleted in manifests.into_iter().flat_map(|manifest| &manifest.expired().deletions) {
            deleted.clone().add_to(&mut distinct);
        }

        // A matcher that cannot be read is taken to match all series.
        let compiled = |deleted: &DeletedSamples| {
            let matchers: Vec<Matcher> = deleted.matchers.iter().filter_map(|it| it.compile().ok()).collect();
            (matchers, deleted.range())
        };
        Self(distinct.iter().map(compiled).collect())
    }

    pub fn of_selector(&self, selector: &[Matcher]) -> Vec<TimeRange> {
        self.0.iter().filter(|(matchers, _)| may_overlap(matchers, selector)).map(|(_, range)| *range).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Edit;
    use crate::test_node::{TestNode, owner, tenant};

    const NOW_MS: i64 = 1_000;

    async fn commit(node: &TestNode, is_recorded: bool, edit: Edit, now_ms: i64) {
        node.pointers.set_records_removals(is_recorded);
        node.catalog.begin_change(&tenant()).await.commit(&edit, owner(1), now_ms).await.unwrap();
    }

    fn deletion(name: &str, start_ms: i64, end_ms: i64) -> Edit {
        Edit::Delete { matchers: vec![Matcher::equal("__name__", name)], range: TimeRange::new(start_ms, end_ms) }
    }

    async fn deleted(node: &TestNode, name: &str) -> Vec<TimeRange> {
        PastDeletions::from_manifests([&*node.manifest().await]).of_selector(&[Matcher::equal("__name__", name)])
    }

    #[tokio::test]
    async fn a_deletion_is_remembered_without_its_tombstone_and_does_not_reach_into_the_future() {
        let node = TestNode::new();
        commit(&node, true, deletion("a", 5, i64::MAX), NOW_MS).await;
        let manifest = node.manifest().await;
        assert_eq!((manifest.tombstones.len(), manifest.unrecorded_until_ms(NOW_MS)), (0, None));
        assert_eq!(deleted(&node, "a").await, [TimeRange::new(5, NOW_MS)]);
        assert!(deleted(&node, "b").await.is_empty());
    }

    #[tokio::test]
    async fn the_records_of_many_deletions_are_bounded_and_understate_nothing() {
        let node = TestNode::new();
        for at in 0..50 {
            commit(&node, true, deletion(&format!("m{at}"), at, at), NOW_MS).await;
        }
        assert_eq!(node.manifest().await.expired().deletions.len(), 32);
        for at in 0..50 {
            assert!(deleted(&node, &format!("m{at}")).await.iter().any(|range| range.contains(at)), "{at}");
        }
    }

    #[tokio::test]
    async fn anything_may_have_been_removed_until_the_last_change_by_an_earlier_release() {
        let node = TestNode::new();
        commit(&node, false, Edit::Fence, 10).await;
        commit(&node, false, deletion("a", 0, 5), 20).await;
        for now_ms in [30, 40, 50] {
            assert_eq!(node.manifest().await.unrecorded_until_ms(now_ms), Some(20));
            commit(&node, true, Edit::Fence, now_ms).await;
        }
    }
}
