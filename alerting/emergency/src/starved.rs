//! Describes to the rules which scrapes a scrape manager has failed for lack of memory or CPU. Regular and emergency
//! evaluations share this.

use pharos_ingest::scrape::{ScrapeStatus, Starvation, Target};
use pharos_model::TimestampMs;
use pharos_rules::gap::StarvedTarget;
use pharos_rules::gap::times::CATCH_UP_MS;

/// Returns the targets that starve, or have done so within [`CATCH_UP_MS`].
pub fn recent(scrapes: &ScrapeStatus, now: TimestampMs) -> Vec<StarvedTarget> {
    let is_recent = |starvation: &Starvation| starvation.until_ms.is_none_or(|until_ms| now - until_ms <= CATCH_UP_MS);
    let pools = scrapes.pools();
    let active = pools.values().flat_map(|pool| &pool.active);
    active.filter_map(|status| Some(describe(&status.target, status.last_starvation().filter(is_recent)?))).collect()
}

pub fn describe(target: &Target, Starvation { since_ms, until_ms }: Starvation) -> StarvedTarget {
    StarvedTarget {
        tenant: target.tenant.to_string(),
        job: target.labels.get_or_empty("job").to_owned(),
        instance: target.labels.get_or_empty("instance").to_owned(),
        since_ms,
        until_ms,
        heard_ms: None,
    }
}
