//! The slices of one pair, and how a claim changes them. There is no clock here: a claim carries the time.

use pharos_model::TimestampMs;

/// Maximum number of slices before the current one. Samples that are older than all slices have no owner.
const EARLIER_SLICES_MAX: usize = 15;
/// A pair without a claim for this long has expired.
pub(super) const IDLE_MS: i64 = 30 * 60_000;

/// A replica's request to own the time up to its newest sample.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Claim {
    #[prost(string, tag = "1")]
    pub cluster: String,
    #[prost(string, tag = "2")]
    pub replica: String,
    #[prost(int64, tag = "3")]
    pub newest_ms: TimestampMs,
    /// The time on the node that received the samples.
    #[prost(int64, tag = "4")]
    pub now_ms: TimestampMs,
    #[prost(uint64, tag = "5")]
    pub failover_timeout_ms: u64,
    /// The tenant's limit of pairs, or 0 for none.
    #[prost(uint64, tag = "6")]
    pub clusters_max: u64,
}

/// The timestamps that one replica owns, including both ends.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Slice {
    #[prost(string, tag = "1")]
    pub replica: String,
    #[prost(int64, tag = "2")]
    pub from_ms: TimestampMs,
    #[prost(int64, tag = "3")]
    pub until_ms: TimestampMs,
}

/// The state of one pair. Slices are in the time of the samples, and the other fields in the time of the nodes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Pair {
    /// The slice of the elected replica.
    #[prost(message, required, tag = "1")]
    pub current: Slice,
    #[prost(message, repeated, tag = "2")]
    earlier: Vec<Slice>,
    #[prost(int64, tag = "3")]
    pub elected_ms: TimestampMs,
    #[prost(int64, tag = "4")]
    pub renewed_ms: TimestampMs,
    #[prost(int64, tag = "5")]
    claimed_ms: TimestampMs,
    /// When another replica first had samples beyond the current slice, since the last renewal.
    #[prost(int64, optional, tag = "6")]
    contested_ms: Option<TimestampMs>,
}

impl Claim {
    /// Returns the end of the slice that the claim asks for. If the replica fails, the unused rest becomes a gap.
    fn until_ms(&self) -> TimestampMs {
        self.newest_ms.saturating_add_unsigned(self.failover_timeout_ms / 2)
    }

    fn renewal_interval_ms(&self) -> u64 {
        self.failover_timeout_ms / 6
    }

    fn slice_from(&self, from_ms: TimestampMs) -> Slice {
        Slice { replica: self.replica.clone(), from_ms, until_ms: self.until_ms() }
    }
}

impl Pair {
    /// Elects the replica of a pair's first claim, which also owns all earlier time.
    pub(super) fn new(claim: &Claim) -> Self {
        let (current, now_ms) = (claim.slice_from(TimestampMs::MIN), claim.now_ms);
        Self { current, elected_ms: now_ms, renewed_ms: now_ms, claimed_ms: now_ms, ..Self::default() }
    }

    /// Applies a claim, and returns whether it elected another replica.
    pub(super) fn apply(&mut self, claim: &Claim) -> bool {
        self.claimed_ms = claim.now_ms;
        if claim.replica == self.current.replica {
            if claim.until_ms() > self.current.until_ms {
                (self.current.until_ms, self.renewed_ms, self.contested_ms) = (claim.until_ms(), claim.now_ms, None);
            }
            return false;
        }
        if self.covers(claim.newest_ms) {
            return false;
        }
        // After an outage of this cluster, the elected replica needs a moment to come back. The differences are
        // absolute, so that a node's clock that was once far ahead cannot prevent a failover.
        let contested_ms = *self.contested_ms.get_or_insert(claim.now_ms);
        let is_abandoned = claim.now_ms.abs_diff(self.renewed_ms) >= claim.failover_timeout_ms
            && claim.now_ms.abs_diff(contested_ms) >= claim.renewal_interval_ms();
        if is_abandoned {
            self.elect(claim);
        }
        is_abandoned
    }

    fn elect(&mut self, claim: &Claim) {
        let slice = claim.slice_from(self.current.until_ms + 1);
        self.earlier.push(std::mem::replace(&mut self.current, slice));
        if self.earlier.len() > EARLIER_SLICES_MAX {
            self.earlier.remove(0);
        }
        (self.elected_ms, self.renewed_ms, self.contested_ms) = (claim.now_ms, claim.now_ms, None);
    }

    /// Returns whether the owner of a timestamp has been decided.
    pub(super) fn covers(&self, ts: TimestampMs) -> bool {
        ts <= self.current.until_ms
    }

    pub(crate) fn is_owner(&self, replica: &str, ts: TimestampMs) -> bool {
        let mut slices = std::iter::once(&self.current).chain(&self.earlier);
        slices.any(|slice| (slice.from_ms..=slice.until_ms).contains(&ts) && slice.replica == replica)
    }

    pub(super) fn needs_renewal(&self, claim: &Claim) -> bool {
        claim.replica == self.current.replica
            && claim.until_ms() >= self.current.until_ms.saturating_add_unsigned(claim.renewal_interval_ms())
    }

    pub(super) fn has_expired(&self, now_ms: TimestampMs) -> bool {
        now_ms.saturating_sub(self.claimed_ms) >= IDLE_MS
    }
}
