//! What a node keeps of every target of a job, whichever node scrapes it: a few hashes, and where discovery has it.
//!
//! Relabelling is a pure function, so a node builds the whole [`Target`] again when it takes one over.

use std::sync::Arc;

use pharos_config::{ScrapeConfig, TargetGroup};
use pharos_model::partition::TargetKey;
use pharos_model::{LabelSet, TenantId};
use serde::Serialize;
use twox_hash::XxHash3_64;

use super::fallback::UrlHash;
use super::target::{RelabelOutcome, Target, discovered_labels, target_at};

/// A target before relabelling. It shares its labels with discovery, and so with all jobs that find it.
#[derive(Clone, Debug)]
pub struct DiscoveredTarget {
    pub(super) group: Arc<TargetGroup>,
    pub(super) index: usize,
}

/// A target that relabelling has kept.
#[derive(Debug)]
pub struct TargetSummary {
    pub tenant: TenantId,
    pub key: TargetKey,
    pub digest: TargetDigest,
    /// See [`Target::identity`].
    pub(super) identity: u64,
    pub(super) url: Option<UrlHash>,
    pub(super) discovered: DiscoveredTarget,
}

/// The hashes by which nodes compare their targets. They are part of the protocol: see `docs/format/wire.md`.
#[derive(Clone, Copy, Debug)]
pub struct TargetDigest {
    /// Covers the job, the tenant and the labels, which identify the target's series.
    pub name: u64,
    /// Also covers the URL and the interval.
    pub content: u64,
}

impl DiscoveredTarget {
    /// Returns the input of relabelling.
    pub fn labels(&self, config: &ScrapeConfig) -> LabelSet {
        discovered_labels(&self.group.label_set(self.index), config)
    }
}

impl TargetSummary {
    pub(super) fn new(job: &str, target: &Target, discovered: DiscoveredTarget) -> Self {
        Self {
            tenant: target.tenant.clone(),
            key: target.key(),
            digest: TargetDigest::new(job, target),
            identity: target.identity(),
            url: UrlHash::of_target(target),
            discovered,
        }
    }

    /// See [`Target::is_local`].
    pub fn is_local(&self) -> bool {
        self.discovered.group.is_local
    }

    /// Relabels the target again. `config` must be the one with which it was summarized.
    pub(super) fn rebuild(&self, config: &ScrapeConfig) -> Target {
        match target_at(&self.discovered.group, self.discovered.index, config) {
            RelabelOutcome::Target(target) => *target,
            RelabelOutcome::Dropped(_) => unreachable!("the same configuration has kept the target"),
        }
    }
}

impl TargetDigest {
    pub fn new(job: &str, target: &Target) -> Self {
        #[derive(Serialize)]
        struct Input<'a> {
            targets: &'a str,
        }

        let labels: Vec<_> = target.labels.iter().map(|label| (label.name, label.value)).collect();
        let name = hash((Input { targets: job }, (target.tenant.as_str(), labels)));
        let content = hash((name, (&target.url_text, target.interval.as_millis() as u64)));
        Self { name, content }
    }
}

fn hash(value: impl Serialize) -> u64 {
    XxHash3_64::oneshot(&serde_json::to_vec(&value).expect("texts, numbers and lists of them always have a JSON form"))
}
