//! Relabels the discovered targets of a job. It keeps a summary of each, and the whole target only if this node
//! scrapes it, so that the targets of other nodes never take their full memory.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_model::TenantId;
use tracing::error;

use super::super::fallback::{ScrapedUrls, UrlHash};
use super::super::summary::{DiscoveredTarget, TargetSummary};
use super::super::target::{RelabelOutcome, Target, target_at};

/// The estimated memory of a target besides its labels and URL.
const TARGET_BYTES: usize = 4 << 10;

/// The outcome of relabelling. It does not depend on ownership, so it is the same on all nodes.
#[derive(Debug, Default)]
pub(super) struct JobTargets {
    /// The distinct targets, sorted by identity.
    pub(super) kept: Arc<[TargetSummary]>,
    /// How many of them each tenant has.
    pub(super) tenants: BTreeMap<TenantId, usize>,
    /// The URLs that this fallback job leaves to other jobs. Their targets are shown as dropped.
    pub(super) yielded: Vec<UrlHash>,
    pub(super) dropped: Arc<[DiscoveredTarget]>,
    pub(super) dropped_count: usize,
    /// The estimated memory that the targets would take if one node scraped them all.
    pub(super) bytes: usize,
    /// The room that the targets had, if some did not fit into it.
    pub(super) exceeded: Option<usize>,
    /// How many of the kept targets cannot be scraped.
    pub(super) invalid: usize,
}

impl JobTargets {
    /// Relabels as many targets as fit into `room` bytes, and leaves out those in `taken`. Also returns those that this
    /// node `scrapes`.
    pub(super) fn relabel(
        groups: &[Arc<TargetGroup>],
        config: &ScrapeConfig,
        room: usize,
        taken: &ScrapedUrls,
        scrapes: impl Fn(&Target) -> bool,
    ) -> (Self, Vec<Arc<Target>>) {
        let job = config.job_name.as_str();
        let shown_max = usize::try_from(config.keep_dropped_targets).unwrap_or(usize::MAX);
        let mut outcome = Self::default();
        let mut identities = HashSet::new();
        let mut kept = Vec::new();
        let mut dropped = Vec::new();
        let mut owned = Vec::new();

        for discovered in groups.iter().flat_map(each_target) {
            let made = target_at(&discovered.group, discovered.index, config);
            let is_shown = shown_max == 0 || dropped.len() < shown_max;
            let bytes = outcome.bytes + estimated_bytes(&made, is_shown);
            if bytes > room {
                error!(job, room, "omitting targets that exceed the memory budget of their namespace");
                outcome.exceeded = Some(room);
                break;
            }
            outcome.bytes = bytes;

            if let RelabelOutcome::Target(target) = made {
                let mut summary = TargetSummary::new(job, &target, discovered.clone());
                let Some(url) = summary.url.filter(|url| taken.contains(url)) else {
                    if identities.insert(summary.identity) {
                        if let Err(error) = &target.endpoint {
                            error!(job, target = target.url_text, %error, "invalid target");
                            outcome.invalid += 1;
                        }
                        summary.tenant = outcome.count_tenant(summary.tenant);
                        kept.push(summary);
                        owned.extend(scrapes(&target).then(|| Arc::new(*target)));
                    }
                    continue;
                };
                outcome.yielded.push(url);
            }
            outcome.dropped_count += 1;
            dropped.extend(is_shown.then_some(discovered));
        }

        kept.sort_unstable_by_key(|summary| summary.identity);
        (Self { kept: kept.into(), dropped: dropped.into(), ..outcome }, owned)
    }

    /// Counts a target of the tenant, and returns the one copy of the ID that all of its summaries share.
    fn count_tenant(&mut self, tenant: TenantId) -> TenantId {
        let entry = self.tenants.entry(tenant);
        let shared = entry.key().clone();
        *entry.or_default() += 1;
        shared
    }

    pub(super) fn urls(&self) -> impl Iterator<Item = UrlHash> {
        self.kept.iter().filter_map(|summary| summary.url)
    }
}

fn each_target(group: &Arc<TargetGroup>) -> impl Iterator<Item = DiscoveredTarget> {
    (0..group.targets.len()).map(move |index| DiscoveredTarget { group: Arc::clone(group), index })
}

fn estimated_bytes(made: &RelabelOutcome, is_shown: bool) -> usize {
    match made {
        RelabelOutcome::Target(it) => {
            TARGET_BYTES + it.discovered.as_bytes().len() + it.labels.as_bytes().len() + 2 * it.url_text.len()
        }
        RelabelOutcome::Dropped(discovered) if is_shown => discovered.as_bytes().len(),
        RelabelOutcome::Dropped(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::tests::job;
    use super::*;

    #[test]
    fn a_target_of_another_node_takes_80_bytes_and_a_dropped_one_16() {
        let config = job("j", "relabel_configs: [{source_labels: [__address__], regex: '.*:1', action: keep}]");
        let targets = (0..2_000).map(|number| format!("h{number}:{}", number % 2)).collect();
        let group = Arc::new(TargetGroup { targets, ..TargetGroup::default() });
        let is_own = |target: &Target| target.labels.get("instance") == Some("h1:1");
        let groups = std::slice::from_ref(&group);
        let (all, owned) = JobTargets::relabel(groups, &config, usize::MAX, &ScrapedUrls::default(), is_own);

        assert_eq!((owned.len(), all.kept.len(), all.dropped.len()), (1, 1_000, 1_000));
        assert!(size_of_val(&*all.kept) <= 80_000 && size_of_val(&*all.dropped) <= 16_000);

        // Their only pointers lead to memory that they share.
        assert_eq!(Arc::strong_count(&group), 1 + 2_000);
        assert!(all.kept.iter().all(|target| std::ptr::eq(target.tenant.as_str(), all.kept[0].tenant.as_str())));
    }
}
