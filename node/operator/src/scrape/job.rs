//! A validated job, and the step at which it loses its targets.

use std::sync::Arc;

use pharos_config::{ScrapeConfig, TargetGroup, relabel};
use pharos_ingest::scrape::target::discovered_labels;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug)]
pub struct Job {
    pub config: Arc<ScrapeConfig>,
    filter: Filter,
    /// An estimate of the memory of its object, for the first of its jobs.
    pub(crate) bytes: usize,
}

/// How the first relabelling steps of a job select its targets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    /// The number of leading steps that select by labels.
    pub(super) labels_end: usize,
    /// The number of leading steps that select by labels and port.
    pub(super) port_end: usize,
    /// What the selector applies to, for messages.
    pub(super) candidate: &'static str,
    pub(super) selector: String,
    pub(super) port: String,
    /// The number of discovery mechanisms that the object lists.
    pub(super) mechanisms: usize,
}

/// The number of targets that are left after each step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survivors {
    pub namespace: usize,
    pub labels: usize,
    pub port: usize,
    pub relabeling: usize,
}

impl Job {
    pub(crate) fn new(config: ScrapeConfig, filter: Filter) -> Self {
        Self { config: Arc::new(config), filter, bytes: 0 }
    }

    pub(crate) fn unfiltered(config: ScrapeConfig) -> Self {
        Self::new(config, Filter::default())
    }

    pub(crate) fn mechanisms(&self) -> usize {
        self.filter.mechanisms.max(1)
    }

    /// Counts the targets in the groups that discovery has found for this job.
    pub fn survivors(&self, groups: &[Arc<TargetGroup>]) -> Survivors {
        let Self { config, filter: Filter { labels_end, port_end, .. }, .. } = self;
        let steps = &config.relabel_configs;
        let stages = [&steps[..*labels_end], &steps[*labels_end..*port_end], &steps[*port_end..]];
        let mut counts = [0; 4];
        for found in groups.iter().flat_map(|group| group.label_sets()) {
            let mut labels = discovered_labels(&found, config).to_builder();
            let passed = stages.iter().take_while(|stage| relabel::process(&mut labels, stage, config.validation()));
            counts[..=passed.count()].iter_mut().for_each(|count| *count += 1);
        }
        let [namespace, labels, port, relabeling] = counts;
        Survivors { namespace, labels, port, relabeling }
    }

    /// Says where the last target was lost, or returns `None` if there are targets.
    pub fn explain(&self, survivors: Survivors) -> Option<String> {
        let Filter { candidate, selector, port, .. } = &self.filter;
        let discovery = self.config.discovery.kubernetes_sd_configs.first().filter(|_| !candidate.is_empty());
        let place = match discovery.map(|sd| &sd.namespaces.names) {
            Some(names) if !names.is_empty() => format!("namespace {}", names.join(" or ")),
            _ => "any namespace".to_owned(),
        };
        let is_selected_by_api = discovery.is_some_and(|sd| !sd.selectors.is_empty());
        Some(match survivors {
            Survivors { relabeling: 1.., .. } => return None,
            Survivors { port: count @ 1.., .. } => format!("relabeling drops all {count} targets"),
            Survivors { labels: 1.., .. } => format!("no {candidate} that matches the selector has {port}"),
            _ if discovery.is_none() => "service discovery finds no targets".to_owned(),
            Survivors { namespace: 0, .. } if !is_selected_by_api => format!("there is no {candidate} in {place}"),
            _ => format!("no {candidate} in {place} matches the selector {selector}"),
        })
    }
}
