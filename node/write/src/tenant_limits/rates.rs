//! The rate limits of writes, as leaky buckets.
//!
//! Each node keeps a bucket for the whole cluster, and adds what the other nodes report. A limit therefore holds however
//! unevenly a tenant's connections are spread. Samples are added after they are stored, so a request is refused before
//! its body is read, and no request is too large for its bucket.
//!
//! A tenant's share of a split request cannot be retried alone, so its refusal loses samples. Old samples therefore
//! have a bucket of their own, which holds what the rate would have allowed during an outage.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use pharos_model::TenantId;
use pharos_model::fixed_bound::FixedBound;
use serde::{Deserialize, Serialize};

/// The time for which a node collects its usage before it reports it.
pub(super) const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of tenants with buckets that have not drained. Further tenants are not limited.
const TENANTS_MAX: usize = 100_000;
/// A share whose samples are all older is a backlog. The end of a backlog is younger, and arrives just as fast, so the
/// burst of shares grows by the rate of this time.
const BACKLOG_AGE_MIN: Duration = Duration::from_secs(30);
/// The time of the rate that backlogs may use at once. A Prometheus keeps less for its remote write.
const BACKLOG_MAX: Duration = Duration::from_secs(6 * 3600);

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate {
    pub per_second: f64,
    pub burst: f64,
}

impl Rate {
    /// The burst covers at least two reports, which would otherwise overflow the bucket of a tenant below its rate.
    pub(super) fn new(per_second: f64, burst: f64) -> Self {
        Self { per_second, burst: burst.max(per_second * 2.0 * REPORT_INTERVAL.as_secs_f64()).max(1.0) }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    pub requests: Option<Rate>,
    pub samples: Option<Rate>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Usage {
    pub requests: u64,
    pub samples: u64,
    /// The samples of failed or canceled requests, which may have been stored.
    pub unconfirmed: u64,
    /// The samples of backlogs, which `samples` does not include.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub backlog: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// What a node has accepted since its last report, by tenant.
pub(super) type Report = BTreeMap<String, Usage>;

/// A full bucket.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Exceeded {
    pub key: &'static str,
    pub rate: Rate,
    pub used: f64,
    /// Whether the bucket would have room without the unconfirmed samples.
    pub is_unconfirmed: bool,
}

impl Exceeded {
    /// Returns the whole seconds until the bucket has room again.
    pub(super) fn wait(&self) -> Duration {
        Duration::from_secs(((self.used + 1.0 - self.rate.burst) / self.rate.per_second).ceil() as u64)
    }
}

#[derive(Debug, Default)]
struct Bucket {
    requests: f64,
    samples: f64,
    /// Like `samples`, but including the unconfirmed ones.
    submitted: f64,
    /// Like `samples`, but including those of backlogs.
    with_backlog: f64,
    /// The monotonic time up to which the bucket has leaked.
    at: Duration,
    unreported: Usage,
}

impl Bucket {
    fn leak(&mut self, rates: Rates, now: Duration) {
        let seconds = now.saturating_sub(self.at).as_secs_f64();
        let leak = |used: f64, rate: Option<Rate>| rate.map_or(0.0, |rate| (used - rate.per_second * seconds).max(0.0));
        (self.requests, self.samples) = (leak(self.requests, rates.requests), leak(self.samples, rates.samples));
        self.submitted = leak(self.submitted, rates.samples);
        self.with_backlog = leak(self.with_backlog, rates.samples);
        self.at = self.at.max(now);
    }

    fn add(&mut self, usage: Usage) {
        self.requests += usage.requests as f64;
        self.samples += usage.samples as f64;
        self.submitted += usage.samples as f64 + usage.unconfirmed as f64;
        self.with_backlog += usage.samples as f64 + usage.backlog as f64;
    }
}

/// The buckets of all tenants. The caller passes in the time.
#[derive(Debug, Default)]
pub(super) struct Buckets(HashMap<TenantId, Bucket>);

impl Buckets {
    /// Counts a request, unless one of the tenant's buckets is full.
    pub(super) fn admit(&mut self, tenant: &TenantId, rates: Rates, now: Duration) -> Result<(), Exceeded> {
        let Some(bucket) = self.current(tenant, rates, now) else { return Ok(()) };
        let limits = [
            ("request_rate", rates.requests, bucket.requests, false),
            ("ingestion_rate", rates.samples, bucket.samples, false),
            ("ingestion_rate", rates.samples, bucket.submitted, true),
        ];
        for (key, rate, used, is_unconfirmed) in limits {
            if let Some(rate) = rate.filter(|rate| used + 1.0 > rate.burst) {
                return Err(Exceeded { key, rate, used, is_unconfirmed });
            }
        }
        bucket.requests += 1.0;
        bucket.unreported.requests += 1;
        Ok(())
    }

    /// Fails if the tenant's bucket for such a share of a split request is full.
    pub(super) fn admit_share(
        &mut self,
        tenant: &TenantId,
        rates: Rates,
        age: Duration,
        now: Duration,
    ) -> Result<(), Exceeded> {
        let Some((rate, bucket)) = rates.samples.zip(self.current(tenant, rates, now)) else { return Ok(()) };
        let (used, time) =
            if age >= BACKLOG_AGE_MIN { (bucket.with_backlog, BACKLOG_MAX) } else { (bucket.samples, BACKLOG_AGE_MIN) };
        let rate = Rate { burst: rate.burst + rate.per_second * time.as_secs_f64(), ..rate };
        if used + 1.0 > rate.burst {
            return Err(Exceeded { key: "ingestion_rate", rate, used, is_unconfirmed: false });
        }
        Ok(())
    }

    /// Counts the samples that this node has stored of such a share.
    pub(super) fn add_share(&mut self, tenant: &TenantId, rates: Rates, samples: u64, age: Duration, now: Duration) {
        if age < BACKLOG_AGE_MIN {
            self.add_samples(tenant, rates, samples, now);
        } else if let Some(bucket) = self.current(tenant, rates, now) {
            bucket.add(Usage { backlog: samples, ..Usage::default() });
            bucket.unreported.backlog += samples;
        }
    }

    /// Counts samples that this node has stored.
    pub(super) fn add_samples(&mut self, tenant: &TenantId, rates: Rates, samples: u64, now: Duration) {
        if let Some(bucket) = self.current(tenant, rates, now) {
            bucket.add(Usage { samples, ..Usage::default() });
            bucket.unreported.samples += samples;
        }
    }

    /// Counts samples that this node may have stored.
    pub(super) fn add_unconfirmed(&mut self, tenant: &TenantId, rates: Rates, unconfirmed: u64, now: Duration) {
        if let Some(bucket) = self.current(tenant, rates, now) {
            bucket.add(Usage { unconfirmed, ..Usage::default() });
            bucket.unreported.unconfirmed += unconfirmed;
        }
    }

    /// Counts what another node has reported.
    pub(super) fn add_reported(&mut self, tenant: &TenantId, rates: Rates, usage: Usage, now: Duration) {
        if let Some(bucket) = self.current(tenant, rates, now) {
            bucket.add(usage);
        }
    }

    /// Returns the next report, and forgets the buckets that have drained.
    pub(super) fn take_report(&mut self, rates_of: impl Fn(&TenantId) -> Rates, now: Duration) -> Report {
        let mut report = Report::new();
        self.0.retain(|tenant, bucket| {
            if bucket.unreported != Usage::default() {
                report.insert(tenant.to_string(), std::mem::take(&mut bucket.unreported));
            }
            bucket.leak(rates_of(tenant), now);
            bucket.requests > 0.0 || bucket.submitted > 0.0 || bucket.with_backlog > 0.0
        });
        report
    }

    fn current(&mut self, tenant: &TenantId, rates: Rates, now: Duration) -> Option<&mut Bucket> {
        if self.0.len() >= TENANTS_MAX && !self.0.contains_key(tenant) {
            FixedBound::RateLimitedTenants.record_exceeded();
            return None;
        }
        let bucket = self.0.entry(tenant.clone()).or_default();
        bucket.leak(rates, now);
        Some(bucket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST_SAMPLES: u64 = 100;

    /// Simulates 100 s of a limit of 10,000 samples per second. Each node gets a request at its own interval, given in
    /// milliseconds. Returns the samples that were accepted, and the requests that were refused.
    fn simulate(intervals_ms: [u64; 3]) -> (u64, u64) {
        let tenant = TenantId::anonymous();
        let rates = Rates { samples: Some(Rate::new(10_000.0, 0.0)), requests: None };
        let mut nodes = <[Buckets; 3]>::default();
        let mut accepted = 0;
        let mut refused = 0;
        for ms in 1..=100_000 {
            let now = Duration::from_millis(ms);
            for (at, interval_ms) in intervals_ms.into_iter().enumerate() {
                if ms % interval_ms == 0 && nodes[at].admit(&tenant, rates, now).inspect_err(|_| refused += 1).is_ok() {
                    nodes[at].add_samples(&tenant, rates, REQUEST_SAMPLES, now);
                    accepted += REQUEST_SAMPLES;
                }
                if now.as_millis() % REPORT_INTERVAL.as_millis() == at as u128 {
                    for usage in nodes[at].take_report(|_| rates, now).into_values() {
                        [1, 2]
                            .into_iter()
                            .for_each(|step| nodes[(at + step) % 3].add_reported(&tenant, rates, usage, now));
                    }
                }
            }
        }
        (accepted, refused)
    }

    #[test]
    fn a_tenant_below_its_rate_is_never_refused_however_uneven_its_load_is() {
        for intervals_ms in [[33, 33, 33], [11, 1000, 100_000]] {
            assert_eq!(simulate(intervals_ms).1, 0, "{intervals_ms:?}");
        }
    }

    #[test]
    fn a_flood_gets_the_rate_of_the_cluster_and_not_of_each_node() {
        for intervals_ms in [[1, 1, 1], [1, 50, 1000]] {
            let (accepted, _) = simulate(intervals_ms);
            assert!((950_000..1_050_000).contains(&accepted), "{accepted} samples at {intervals_ms:?}");
        }
    }

    /// Offers the samples of each of the last `seconds` at once, oldest first. Returns how many shares are refused.
    fn refused_of_backlog(seconds: u64, per_second: u64) -> usize {
        let tenant = TenantId::anonymous();
        let rates = Rates { samples: Some(Rate::new(100.0, 0.0)), requests: None };
        let mut buckets = Buckets::default();
        let mut refused = 0;
        for age in (0..seconds).rev().map(Duration::from_secs) {
            match buckets.admit_share(&tenant, rates, age, Duration::ZERO) {
                Ok(()) => buckets.add_share(&tenant, rates, per_second, age, Duration::ZERO),
                Err(_) => refused += 1,
            }
        }
        refused
    }

    #[test]
    fn a_backlog_within_the_rate_passes_but_old_timestamps_do_not_lift_the_limit() {
        assert_eq!([10, 600, 5 * 3600].map(|seconds| refused_of_backlog(seconds, 100)), [0; 3]);
        assert_eq!(refused_of_backlog(20, 1000), 16);
        assert!(refused_of_backlog(3600, 1000) > 1000);
    }

    #[test]
    fn a_request_is_admitted_after_the_wait_and_a_drained_bucket_is_forgotten() {
        let tenant = TenantId::anonymous();
        let rates = Rates { requests: Some(Rate::new(0.1, 2.0)), samples: None };
        let mut buckets = Buckets::default();
        let second = Duration::from_secs(1);
        let [first, next, last] = [(); 3].map(|()| buckets.admit(&tenant, rates, Duration::ZERO));
        assert_eq!((first, next, last.unwrap_err().wait()), (Ok(()), Ok(()), 10 * second));
        assert!(buckets.admit(&tenant, rates, 9 * second).is_err());
        assert_eq!(buckets.admit(&tenant, rates, 11 * second), Ok(()));
        let report = serde_json::to_string(&buckets.take_report(|_| rates, 100 * second)).unwrap();
        assert_eq!(report, r#"{"anonymous":{"requests":3,"samples":0,"unconfirmed":0}}"#);
        assert!(buckets.0.is_empty());
    }
}
