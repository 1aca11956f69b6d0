//! A node's cache of the elections. It asks the log only to renew a slice, or if the cache cannot decide.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pharos_append::{AppendError, DeltaOrigin};
use pharos_model::{Clock, TenantId, TimestampMs, metrics};
use prometheus::{IntCounter, IntCounterVec, Registry};
use prost::Message as _;
use tracing::info;

use super::elections::{Record, Response};
use super::pair::{Claim, Pair, renewal_interval_ms};
use super::progress::Report;
use super::sent::Sent;
use super::settings::Settings;

/// How long a cached pair is used. It is far below the time after which a pair expires and can be elected afresh.
const CACHE_LIFETIME: Duration = Duration::from_secs(60);
/// Maximum length of the name of a cluster, a replica or a source.
pub(super) const NAME_BYTES_MAX: usize = 256;
/// Maximum time to wait for the log. A Raft election takes 1 to 3 s.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for an early renewal, without which the request can proceed.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The log of the elections: the Raft log of a home partition (`node/write/src/ha_log.rs`), or memory in tests.
pub trait ElectionLog: fmt::Debug + Send + Sync {
    /// Commits a record, possibly more than once, and returns the response of the tenant's `Elections`.
    fn commit(&self, tenant: &TenantId, record: Bytes, timeout: Duration) -> BoxFuture<'_, Result<Bytes, AppendError>>;
}

/// What happens to the samples of one replica in a request.
#[derive(Debug)]
pub(crate) enum Verdict {
    Elected {
        pair: Arc<Pair>,
        /// The time since the election, in which other replicas can have stored only series that are still ahead. It
        /// limits the cost of a series that the filter takes for one of those.
        present: RangeInclusive<TimestampMs>,
    },
    Standby,
    /// The elected replica may have failed. The sender has to retry.
    Undecided,
    Refused(String),
}

/// What happens to one sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Treatment {
    Store,
    /// It is stored only if it is newer than its series, so that each series changes its replica at its own end.
    Continue,
    Drop,
}

impl Verdict {
    /// Returns the verdict on a claim by the state of its pair, which has applied it or does not need to.
    fn of(pair: &Arc<Pair>, claim: &Claim) -> Self {
        if pair.current.replica == claim.replica {
            let with_lead = |ms: TimestampMs| ms.saturating_add_unsigned(claim.lead_max_ms());
            let present = with_lead(pair.elected_ms)..=with_lead(claim.now_ms);
            Self::Elected { pair: Arc::clone(pair), present }
        } else if pair.may_be_waiting() || pair.is_duplicate(claim) {
            Self::Standby
        } else {
            Self::Undecided
        }
    }

    /// `series` is the hash of the sample's series, and `newest_ms` is the newest timestamp of that in the request.
    pub(crate) fn treatment(&self, series: u64, ts: TimestampMs, newest_ms: TimestampMs) -> Treatment {
        match self {
            Self::Elected { present, .. } if present.contains(&ts) && present.contains(&newest_ms) => Treatment::Store,
            Self::Elected { pair, .. } if pair.may_overlap(series, ts, newest_ms) => Treatment::Continue,
            Self::Elected { .. } => Treatment::Store,
            _ => Treatment::Drop,
        }
    }

    /// Returns whether samples from `oldest_ms` on may have to [continue](Treatment::Continue) their series.
    pub(crate) fn may_continue(&self, oldest_ms: TimestampMs) -> bool {
        matches!(self, Self::Elected { pair, .. } if oldest_ms < pair.current.from_ms)
    }

    /// Returns the source that the IDs of the replica's deltas name, or 0 for none.
    pub(crate) fn delta_source(&self) -> u16 {
        match self {
            Self::Elected { pair, .. } => pair.delta_source(),
            Self::Standby => DeltaOrigin::STANDBY,
            _ => 0,
        }
    }
}

/// Finds the owners of timestamps for all tenants of a node.
#[derive(Debug)]
pub struct Tracker {
    log: Arc<dyn ElectionLog>,
    clock: Arc<dyn Clock>,
    cache: Mutex<Cache>,
    claims: IntCounterVec,
    failovers: IntCounter,
}

/// It holds only pairs that the log has returned recently, so the limits of the log bound it.
#[derive(Debug, Default)]
struct Cache {
    pairs: HashMap<(TenantId, String), CachedPair>,
    next_sweep: Duration,
}

#[derive(Debug)]
struct CachedPair {
    pair: Arc<Pair>,
    expires: Duration,
}

impl Tracker {
    pub fn new(log: Arc<dyn ElectionLog>, clock: Arc<dyn Clock>, registry: &Registry) -> prometheus::Result<Self> {
        let help = "Times that this node asked the Raft log which server of an HA pair owns a timestamp, by outcome.";
        let claims = metrics::counters(registry, "pharos_ha_claims_total", help, &["outcome"])?;
        for outcome in ["decided", "undecided", "refused", "failed"] {
            claims.with_label_values(&[outcome]).reset();
        }
        let help = "Times that a request to this node elected another server of an HA pair.";
        let failovers = metrics::counter(registry, "pharos_ha_failovers_total", help)?;
        Ok(Self { log, clock, cache: Mutex::default(), claims, failovers })
    }

    /// Returns the pairs of a tenant that have not expired, by cluster.
    pub async fn pairs(&self, tenant: &TenantId) -> Result<BTreeMap<String, Pair>, AppendError> {
        let mut pairs = self.commit(tenant, None, COMMIT_TIMEOUT).await?.pairs;
        pairs.retain(|_, pair| !pair.has_expired(self.clock.now_ms()));
        Ok(pairs)
    }

    /// Decides about the samples of a replica.
    pub(crate) async fn decide(
        &self,
        tenant: &TenantId,
        settings: &Settings,
        cluster: &str,
        replica: &str,
        sent: &Sent,
    ) -> Result<Verdict, AppendError> {
        if cluster.len().max(replica.len()) > NAME_BYTES_MAX {
            let labels = format!("{} and {}", settings.cluster_label, settings.replica_label);
            return Ok(Verdict::Refused(format!("the values of {labels} may have at most {NAME_BYTES_MAX} bytes")));
        }

        let claim = Claim {
            cluster: cluster.to_owned(),
            replica: replica.to_owned(),
            newest_ms: sent.newest_ms,
            now_ms: self.clock.now_ms(),
            failover_timeout_ms: settings.failover_timeout_ms,
            clusters_max: settings.clusters_max,
            report: Some(report(sent, settings)),
        };

        match self.cached(tenant, cluster).filter(|pair| can_decide(pair, &claim)) {
            Some(pair) if pair.needs_renewal(&claim) => {
                Ok(self.claim(tenant, &claim, RENEWAL_TIMEOUT).await.unwrap_or_else(|_| Verdict::of(&pair, &claim)))
            }
            Some(pair) => Ok(Verdict::of(&pair, &claim)),
            None => self.claim(tenant, &claim, COMMIT_TIMEOUT).await,
        }
    }

    async fn claim(&self, tenant: &TenantId, claim: &Claim, timeout: Duration) -> Result<Verdict, AppendError> {
        let response = self.commit(tenant, Some(claim.clone()), timeout).await;
        let verdict = response.and_then(|response| self.learn(tenant, claim, response));
        let outcome = match &verdict {
            Ok(Verdict::Undecided) => "undecided",
            Ok(Verdict::Refused(_)) => "refused",
            Ok(_) => "decided",
            Err(_) => "failed",
        };
        self.claims.with_label_values(&[outcome]).inc();
        verdict
    }

    async fn commit(
        &self,
        tenant: &TenantId,
        claim: Option<Claim>,
        timeout: Duration,
    ) -> Result<Response, AppendError> {
        commit(&*self.log, tenant, &Record { tenant: tenant.to_string(), claim, sources: None }, timeout).await
    }

    /// Caches the response to a claim.
    fn learn(&self, tenant: &TenantId, claim: &Claim, mut response: Response) -> Result<Verdict, AppendError> {
        if let Some(reason) = response.refusal {
            return Ok(Verdict::Refused(format!("HA cluster {:?}: {reason}", claim.cluster)));
        }
        if response.is_failover {
            self.failovers.inc();
            info!(%tenant, cluster = ?claim.cluster, replica = ?claim.replica, "elected another server of an HA pair");
        }
        let pair = Arc::new(response.pairs.remove(&claim.cluster).ok_or_else(invalid_response)?);
        let mut cache = self.cache.lock();
        let now = self.clock.monotonic();
        let expires = now + CACHE_LIFETIME;
        if now >= cache.next_sweep {
            cache.pairs.retain(|_, cached| now < cached.expires);
            cache.next_sweep = expires;
        }
        cache.pairs.insert((tenant.clone(), claim.cluster.clone()), CachedPair { pair: Arc::clone(&pair), expires });
        Ok(Verdict::of(&pair, claim))
    }

    fn cached(&self, tenant: &TenantId, cluster: &str) -> Option<Arc<Pair>> {
        let key = (tenant.clone(), cluster.to_owned());
        let now = self.clock.monotonic();
        self.cache.lock().pairs.get(&key).filter(|cached| now < cached.expires).map(|cached| Arc::clone(&cached.pair))
    }
}

pub(super) async fn commit(
    log: &dyn ElectionLog,
    tenant: &TenantId,
    record: &Record,
    timeout: Duration,
) -> Result<Response, AppendError> {
    Response::decode(log.commit(tenant, record.to_command().into(), timeout).await?).map_err(|_| invalid_response())
}

fn report(sent: &Sent, settings: &Settings) -> Report {
    let reached_ms = sent.reached_ms();
    // Clocks always differ a little, which would fill the filter.
    let is_far = sent.newest_ms > reached_ms.saturating_add_unsigned(renewal_interval_ms(settings.failover_timeout_ms));
    Report {
        reached_ms,
        sightings: sent.sightings.clone(),
        ahead: if is_far { sent.ahead.clone() } else { Vec::new() },
        waiting_delta_ms: if sent.has_waiting_deltas { sent.delta_interval_ms } else { 0 },
    }
}

/// Returns whether a cached pair, which may be outdated, is enough to decide about a claim.
fn can_decide(pair: &Pair, claim: &Claim) -> bool {
    if pair.current.replica == claim.replica {
        pair.expects(claim) && !pair.has_timed_out(claim)
    } else {
        pair.is_duplicate(claim) && !pair.may_be_waiting()
    }
}

fn invalid_response() -> AppendError {
    let reason = "the log of HA elections returned an invalid response".to_owned();
    AppendError::Unavailable { reason, retry_after: Duration::from_secs(1) }
}
