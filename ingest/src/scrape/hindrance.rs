//! Counts the targets whose scrapes fail because of this node, so that the cluster status can say so. `up` does not tell
//! them from targets that are down.

use pharos_append::AppendError;
use pharos_config::ScrapeConfig;
use prometheus::IntGauge;

use super::{ScrapeError, ScrapeMetrics};

/// A cause of a failed scrape that is the node's and not the target's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hindrance {
    BodyMemory,
    Cpu,
    /// A limit that the job does not set, and that Prometheus does not have.
    DefaultLimit,
    Overload,
}

impl Hindrance {
    pub(super) const ALL: [Self; 4] = [Self::BodyMemory, Self::Cpu, Self::DefaultLimit, Self::Overload];

    pub(super) fn from_scrape(error: &ScrapeError, config: &ScrapeConfig) -> Option<Self> {
        match error {
            ScrapeError::BodyMemory => Some(Self::BodyMemory),
            ScrapeError::Request(error) if error.is_out_of_memory => Some(Self::BodyMemory),
            ScrapeError::BodyCpu => Some(Self::Cpu),
            ScrapeError::BodySizeLimit if config.body_size_limit.0 == 0 => Some(Self::DefaultLimit),
            ScrapeError::SampleLimit if config.sample_limit == 0 => Some(Self::DefaultLimit),
            _ => None,
        }
    }

    /// The status already names the other causes of failed appends, such as a lost quorum or a full disk.
    pub(super) fn from_append(error: &AppendError) -> Option<Self> {
        matches!(error, AppendError::Overloaded { .. }).then_some(Self::Overload)
    }

    pub(super) fn gauge(self, metrics: &ScrapeMetrics) -> IntGauge {
        let cause = match self {
            Self::BodyMemory => "body_memory",
            Self::Cpu => "cpu",
            Self::DefaultLimit => "default_limit",
            Self::Overload => "overload",
        };
        metrics.hindered_targets.with_label_values(&[cause])
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::BodyMemory => "it has no memory for their requests or bodies",
            Self::Cpu => "it has too little CPU to read their responses in time",
            Self::DefaultLimit => "of its default limits, which body_size_limit and sample_limit can raise",
            Self::Overload => "too many samples are waiting to be stored",
        }
    }
}

/// Counts one target as hindered until it is dropped.
#[derive(Debug)]
pub(super) struct HinderedTarget(IntGauge);

impl HinderedTarget {
    pub(super) fn new(hindrance: Hindrance, metrics: &ScrapeMetrics) -> Self {
        let gauge = hindrance.gauge(metrics);
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for HinderedTarget {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl ScrapeMetrics {
    /// Describes the scrapes that fail because of this node, each cause as the predicate of a sentence.
    pub fn hindrances(&self) -> Vec<String> {
        let describe = |hindrance: Hindrance| {
            let count = hindrance.gauge(self).get();
            let targets = if count == 1 { "target" } else { "targets" };
            (count > 0).then(|| format!("fails the scrapes of {count} {targets}, because {}", hindrance.explanation()))
        };
        Hindrance::ALL.into_iter().filter_map(describe).collect()
    }
}
