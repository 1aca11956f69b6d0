//! Lets a job leave out the targets that another job scrapes, such as annotated pods that also have a monitor.
//!
//! The decision does not depend on which node owns a target, so all nodes reach the same one.

use std::collections::{HashMap, HashSet};

use pharos_config::ScrapeConfig;
use pharos_model::TenantId;
use reqwest::Url;

use super::target::Target;

/// A relabelling step that sets this label to `true` marks its job. Unlike a key, it is also valid for Prometheus.
const FALLBACK_LABEL: &str = "__fallback_job__";

pub(super) fn is_fallback(config: &ScrapeConfig) -> bool {
    config.relabel_configs.iter().any(|step| step.target_label == FALLBACK_LABEL && step.replacement == "true")
}

/// The URLs that other jobs scrape for each tenant.
#[derive(Debug, Default)]
pub(super) struct ScrapedUrls(HashMap<TenantId, HashSet<Url>>);

impl ScrapedUrls {
    pub(super) fn extend<'t>(&mut self, targets: impl Iterator<Item = &'t Target>) {
        for target in targets.filter(|target| is_identified_by_url(target)) {
            self.0.entry(target.tenant.clone()).or_default().insert(target.url.clone());
        }
    }

    pub(super) fn contains(&self, target: &Target) -> bool {
        is_identified_by_url(target) && self.0.get(&target.tenant).is_some_and(|urls| urls.contains(&target.url))
    }
}

fn is_identified_by_url(target: &Target) -> bool {
    !target.is_local && target.socket.is_none()
}
