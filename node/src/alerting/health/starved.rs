//! The targets that seem to be down, because this node lacks the memory or the CPU to scrape them.

use pharos_ingest::scrape::ScrapeStatus;
use pharos_model::TimestampMs;
use pharos_rules::gap::Cause;
use serde::{Deserialize, Serialize};

/// Maximum size of the names in one report, which must fit into one response. Further targets count as down.
const NAME_BYTES_MAX: usize = 32 << 10;
/// What a target takes in a report besides its names.
const TARGET_OVERHEAD_BYTES: usize = 64;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StarvedTarget {
    tenant: String,
    job: String,
    instance: String,
    pub since_ms: TimestampMs,
}

impl StarvedTarget {
    pub(super) fn cause(&self) -> Cause {
        Cause::FailedScrapes { tenant: self.tenant.clone(), job: self.job.clone(), instance: self.instance.clone() }
    }
}

pub(super) fn targets(scrapes: &ScrapeStatus) -> Vec<StarvedTarget> {
    let pools = scrapes.pools();
    let starved = pools.values().flat_map(|pool| &pool.active).filter_map(|status| {
        Some(StarvedTarget {
            since_ms: status.starved_since()?,
            tenant: status.target.tenant.to_string(),
            job: status.target.labels.get_or_empty("job").to_owned(),
            instance: status.target.labels.get_or_empty("instance").to_owned(),
        })
    });

    let mut bytes = 0;
    let fits = |target: &StarvedTarget| {
        bytes += TARGET_OVERHEAD_BYTES + target.tenant.len() + target.job.len() + target.instance.len();
        bytes <= NAME_BYTES_MAX
    };
    starved.take_while(fits).collect()
}
