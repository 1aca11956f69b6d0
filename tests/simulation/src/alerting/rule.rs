//! The alerting rules that a history can have. Each has its own series, which show whether its condition holds.

use serde::{Deserialize, Serialize};

use super::trace::Alert;

/// The number of targets or hosts that each rule watches.
pub(super) const INSTANCES: usize = 2;
pub(super) const EVALUATION_SECONDS: u64 = 15;

/// The name of a variant is that of the alert and of its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Rule {
    TargetDown,
    /// The same with a long `for`.
    TargetStaysDown,
    /// An average of `up`, which still reads a failed scrape after the next one.
    TargetMostlyDown,
    /// A rate is above a threshold, so missing samples could resolve the alert.
    ManyErrors,
    /// A recorded rate is below a threshold, so missing samples could start the alert.
    LowTraffic,
    /// A target does not expose a series.
    SeriesAbsent,
    /// The alert `Maintenance` always inhibits this one for the first instance.
    Degraded,
    /// The sender has no samples of a host.
    HostAbsent,
    /// A pushed gauge.
    DiskFull,
}

impl Rule {
    pub(super) const ALL: [Self; 9] = [
        Self::TargetDown,
        Self::TargetStaysDown,
        Self::TargetMostlyDown,
        Self::ManyErrors,
        Self::LowTraffic,
        Self::SeriesAbsent,
        Self::Degraded,
        Self::HostAbsent,
        Self::DiskFull,
    ];

    pub(super) fn name(self) -> String {
        format!("{self:?}")
    }

    pub(super) fn alert(self, instance: usize) -> Alert {
        Alert { name: self.name(), subject: instance.to_string() }
    }

    pub(super) fn is_pushed(self) -> bool {
        matches!(self, Self::HostAbsent | Self::DiskFull)
    }

    /// Returns whether A5 promises the alert without a quorum. The other rules may wait until a gap has passed.
    pub(super) fn runs_in_emergency(self) -> bool {
        matches!(self, Self::TargetDown | Self::TargetStaysDown | Self::Degraded)
    }

    pub(super) fn for_seconds(self) -> u64 {
        match self {
            Self::TargetStaysDown => 120,
            Self::LowTraffic => 30,
            _ => 0,
        }
    }

    pub(super) fn window_seconds(self, scrape_seconds: u64) -> u64 {
        match self {
            Self::TargetMostlyDown | Self::ManyErrors | Self::LowTraffic => (4 * scrape_seconds).max(60),
            Self::HostAbsent => 45,
            _ => 0,
        }
    }

    /// Returns the expressions of the alert. One that names an instance reads a single partition.
    pub(super) fn expressions(self, scrape_seconds: u64) -> Vec<String> {
        let window = self.window_seconds(scrape_seconds);
        let selectors = (0..INSTANCES).map(|instance| format!(r#"{{job="{self:?}", instance="{instance}"}}"#));
        match self {
            Self::TargetDown | Self::TargetStaysDown => vec![format!(r#"up{{job="{self:?}"}} == 0"#)],
            Self::TargetMostlyDown => vec![format!(r#"avg_over_time(up{{job="{self:?}"}}[{window}s]) < 0.5"#)],
            Self::ManyErrors => vec![format!("rate(errors_total[{window}s]) > 6")],
            Self::LowTraffic => vec!["instance:requests:rate < 6".to_owned()],
            Self::SeriesAbsent => selectors.map(|labels| format!("absent(feature{labels})")).collect(),
            Self::Degraded => vec!["degraded == 1".to_owned()],
            Self::HostAbsent => selectors.map(|labels| format!("absent_over_time(up{labels}[{window}s])")).collect(),
            Self::DiskFull => vec!["disk_full == 1".to_owned()],
        }
    }
}
