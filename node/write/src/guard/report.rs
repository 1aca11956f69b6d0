//! What a node tells its peers about the memory of its heads, and the thresholds at which series are refused. The
//! message is described in `docs/format/wire.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::offender::Offender;

/// The parts of the budget from which new series of the fastest-growing metrics, of the fastest-growing tenants and of
/// everyone are refused.
pub(super) const METRICS_FROM: f64 = 0.8;
pub(super) const TENANTS_FROM: f64 = 0.9;
pub(super) const ALL_FROM: f64 = 0.95;
/// The parts of the budget below which refused metrics and tenants are accepted again.
pub(super) const METRICS_UNTIL: f64 = 0.7;
pub(super) const TENANTS_UNTIL: f64 = 0.85;
/// The part of the budget that ended series must take to be released. Releasing fewer would cost many small files.
const ENDED_MIN: f64 = 0.03;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    /// The node's budget for heads.
    pub limit_bytes: u64,
    /// What the heads have allocated beyond their charge.
    pub uncharged_bytes: u64,
    /// The charge for each partition that the node has a replica of.
    pub partitions: BTreeMap<u16, u64>,
    pub offenders: Offenders,
    /// What may soon be free in each partition that the node leads. It is reported only while memory is short.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ending: BTreeMap<u16, Ending>,
    /// The tenants whose series have grown enough to make them wait for a release.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub growing: BTreeSet<String>,
}

/// The charge for the series that have ended, and for those that have missed a sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ending {
    pub ended_bytes: u64,
    pub overdue_bytes: u64,
    /// The overdue series, and the regular ones that have had no sample since the node's hold began.
    pub awaited_bytes: u64,
}

impl Ending {
    /// Releases begin where refusals end, so that ended series never keep one in force.
    pub(super) fn is_worth_a_release(self, load: Load) -> bool {
        load.ratio() >= METRICS_UNTIL && load.share(self.ended_bytes) >= ENDED_MIN
    }
}

/// Who is responsible for the growth of the heads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offenders {
    /// The metrics whose new series are refused.
    pub metrics: Vec<Offender>,
    /// The tenants whose new series are refused.
    pub tenants: BTreeSet<String>,
    /// The metric to name if none is known to grow, as after a restart. It is not refused on its own.
    pub largest: Option<Offender>,
    /// Whether essential metrics have used up the memory that is reserved for them.
    pub is_reserve_spent: bool,
    /// The causes of the series that the limits of tenants have refused lately.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub of_limits: Vec<Offender>,
}

/// How much of its budget for heads a node uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub used_bytes: u64,
    pub limit_bytes: u64,
}

impl Load {
    pub(super) fn ratio(self) -> f64 {
        self.share(self.used_bytes)
    }

    pub(super) fn share(self, bytes: u64) -> f64 {
        bytes as f64 / self.limit_bytes.max(1) as f64
    }

    pub(super) fn max(self, other: Self) -> Self {
        if other.ratio() > self.ratio() { other } else { self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_protocol_7_is_decoded_and_encoded_unchanged() {
        let recorded = r#"{"limit_bytes":100,"uncharged_bytes":3,"partitions":{"7":90},"offenders":{"metrics":[{"tenant":"t","metric":"m","label":"id"}],"tenants":["t"],"largest":null,"is_reserve_spent":false}}"#;
        let report: Report = serde_json::from_str(recorded).unwrap();
        assert_eq!(report.partitions, BTreeMap::from([(7, 90)]));
        assert_eq!(report.offenders.metrics[0].to_string(), r#"label "id" of metric "m""#);
        assert_eq!(serde_json::to_string(&report).unwrap(), recorded);
    }
}
