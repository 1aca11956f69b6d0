//! Reports that work was left out at a fixed bound, where no caller could be given an error.
//!
//! The counters belong to the process, because the bounds are in pure code that has no registry. No decision reads them.

use std::sync::LazyLock;

use prometheus::{IntCounterVec, Opts, Registry};
use tracing::warn;

static EXCEEDED: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let help = "Times that work was left out at a fixed bound. A warning in the log describes the effect.";
    IntCounterVec::new(Opts::new("pharos_fixed_bound_exceeded_total", help), &["bound"]).expect("the names are valid")
});

/// A bound that ordinary use does not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FixedBound {
    RelabelGrowth,
    SummarySeries,
    RemoteWriteDestinations,
    ConvertedHistograms,
    TargetInfoSamples,
    RateLimitedTenants,
}

impl FixedBound {
    const ALL: [Self; 6] = [
        Self::RelabelGrowth,
        Self::SummarySeries,
        Self::RemoteWriteDestinations,
        Self::ConvertedHistograms,
        Self::TargetInfoSamples,
        Self::RateLimitedTenants,
    ];

    /// Registers the counters of all bounds.
    pub fn register(registry: &Registry) -> prometheus::Result<()> {
        for bound in Self::ALL {
            EXCEEDED.with_label_values(&[bound.name()]);
        }
        registry.register(Box::new(EXCEEDED.clone()))
    }

    /// Counts one occurrence. It warns whenever the count has doubled, so that a hot path cannot flood the log.
    pub fn record_exceeded(self) {
        let counter = EXCEEDED.with_label_values(&[self.name()]);
        let times = counter.get() + 1;
        counter.inc();
        if times.is_power_of_two() {
            warn!(bound = self.name(), times, effect = self.effect(), "a fixed bound was exceeded");
        }
    }

    /// Returns how often this process has exceeded the bound.
    pub fn times_exceeded(self) -> u64 {
        EXCEEDED.with_label_values(&[self.name()]).get()
    }

    fn name(self) -> &'static str {
        match self {
            Self::RelabelGrowth => "relabel_growth",
            Self::SummarySeries => "summary_series",
            Self::RemoteWriteDestinations => "remote_write_destinations",
            Self::ConvertedHistograms => "converted_histograms",
            Self::TargetInfoSamples => "target_info_samples",
            Self::RateLimitedTenants => "rate_limited_tenants",
        }
    }

    fn effect(self) -> &'static str {
        match self {
            Self::RelabelGrowth => "a target, an alert or a series was dropped, because relabelling made it too large",
            Self::SummarySeries => "a summary in this node's own metrics lacks a series",
            Self::RemoteWriteDestinations => "a destination gets no samples until removed ones have been forgotten",
            Self::ConvertedHistograms => "buckets of convert_nhcb_to_classic may end without a staleness marker",
            Self::TargetInfoSamples => "the oldest part of an OTLP request got no target_info",
            Self::RateLimitedTenants => "the rate of a tenant is not limited",
        }
    }
}
