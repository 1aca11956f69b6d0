//! Lets a job leave out the targets that another job scrapes, such as annotated pods that also have a monitor.
//!
//! The decision does not depend on which node owns a target, so all nodes reach the same one.

use std::collections::HashSet;

use pharos_config::ScrapeConfig;
use twox_hash::XxHash3_64;

use super::target::Target;

/// A relabelling step that sets this label to `true` marks its job. Unlike a key, it is also valid for Prometheus.
const FALLBACK_LABEL: &str = "__fallback_job__";

pub(super) fn is_fallback(config: &ScrapeConfig) -> bool {
    config.relabel_configs.iter().any(|step| step.target_label == FALLBACK_LABEL && step.replacement == "true")
}

/// The hash of a target's tenant and URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct UrlHash(u64);

impl UrlHash {
    /// Returns `None` for a target that its URL does not identify.
    pub(super) fn of_target(target: &Target) -> Option<Self> {
        let endpoint = target.endpoint.as_ref().ok()?;
        let hash = || XxHash3_64::oneshot(format!("{} {}", target.tenant, endpoint.url).as_bytes());
        (!target.is_local && target.socket.is_none() && endpoint.zone.is_none()).then(|| Self(hash()))
    }
}

/// The URLs that other jobs scrape.
pub(super) type ScrapedUrls = HashSet<UrlHash>;
