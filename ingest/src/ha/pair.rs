//! The slices of one pair, and how a claim changes them. There is no clock here: a claim carries the time.

use pharos_append::DeltaOrigin;
use pharos_model::TimestampMs;

use super::ahead;
use super::progress::{Progress, Report};

/// Maximum number of slices before the current one. Samples that are older than all slices have no owner.
const EARLIER_SLICES_MAX: usize = 15;
/// A pair without a claim for this long has expired.
pub(super) const IDLE_MS: i64 = 30 * 60_000;
/// A head appends no sample in order that is this far behind its newest one.
const TRAILING_MS: i64 = 3_600_000;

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
    /// A claim of format 1 has none, and is judged by the slices alone.
    #[prost(message, optional, tag = "7")]
    pub report: Option<Report>,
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
    /// When another replica first had to wait, since the last renewal.
    #[prost(int64, optional, tag = "6")]
    contested_ms: Option<TimestampMs>,
    /// It is missing until the first claim of format 2.
    #[prost(message, optional, tag = "7")]
    progress: Option<Progress>,
    /// The filter of the series for which elected replicas have sent timestamps in the future.
    #[prost(bytes = "vec", tag = "8")]
    ahead: Vec<u8>,
    /// Earlier replicas have stored nothing of the other series from this time on.
    #[prost(int64, optional, tag = "9")]
    others_from_ms: Option<TimestampMs>,
    /// The number of the election, which each failover in format 2 raises.
    #[prost(uint64, tag = "10")]
    election: u64,
}

impl Claim {
    /// Returns the end of the slice that the claim asks for.
    fn until_ms(&self) -> TimestampMs {
        self.newest_ms.saturating_add_unsigned(self.lead_max_ms())
    }

    /// Returns how far a standby may run ahead of the elected replica. If that has failed, this becomes a gap.
    pub(super) fn lead_max_ms(&self) -> u64 {
        self.failover_timeout_ms / 2
    }

    fn renewal_interval_ms(&self) -> u64 {
        renewal_interval_ms(self.failover_timeout_ms)
    }

    fn slice_from(&self, from_ms: TimestampMs) -> Slice {
        Slice { replica: self.replica.clone(), from_ms, until_ms: self.until_ms() }
    }
}

impl Pair {
    /// Elects the replica of a pair's first claim, which also owns all earlier time.
    pub(super) fn new(claim: &Claim) -> Self {
        let current = claim.slice_from(TimestampMs::MIN);
        let now_ms = claim.now_ms;
        let progress = claim.report.as_ref().map(|report| Progress::new(report.reached_ms, claim.failover_timeout_ms));
        // A pair that has expired and is elected afresh must not reuse the source of its earlier deltas.
        let election = if progress.is_some() { now_ms.unsigned_abs() } else { 0 };
        let mut pair = Self { current, progress, election, elected_ms: now_ms, renewed_ms: now_ms, ..Self::default() };
        pair.apply(claim);
        pair
    }

    /// Applies a claim, and returns whether it elected another replica.
    pub(super) fn apply(&mut self, claim: &Claim) -> bool {
        self.claimed_ms = claim.now_ms;
        match &claim.report {
            Some(report) => self.apply_report(claim, report),
            None => self.apply_format_1(claim),
        }
    }

    fn apply_report(&mut self, claim: &Claim, report: &Report) -> bool {
        let timeout_ms = claim.failover_timeout_ms;
        let known_ms = self.current.until_ms.saturating_sub_unsigned(claim.lead_max_ms()).min(self.renewed_ms);
        let progress = self.progress.get_or_insert_with(|| Progress::new(known_ms, timeout_ms));

        if claim.replica == self.current.replica {
            self.current.until_ms = self.current.until_ms.max(claim.until_ms());
            if progress.follow(report, claim.now_ms, timeout_ms) {
                (self.renewed_ms, self.contested_ms) = (claim.now_ms, None);
            }
            ahead::merge(&mut self.ahead, &report.ahead);
            let is_none_ahead =
                self.current.until_ms <= progress.reached_ms.saturating_add_unsigned(claim.lead_max_ms());
            if is_none_ahead && claim.now_ms.saturating_sub(self.elected_ms) >= IDLE_MS {
                (self.ahead, self.others_from_ms) = (Vec::new(), None);
            }
            return false;
        }

        progress.observe(report);
        if progress.may_be_waiting() && report.waiting_delta_ms == 0 {
            return false;
        }

        // Other signs of a failure than a standby that is ahead are less certain, and have to last longer.
        let is_certain = !progress.is_quiet() && is_ahead(claim, report, progress);
        let wait_ms = if is_certain { claim.renewal_interval_ms() } else { claim.lead_max_ms() };
        let is_silent = claim.now_ms.abs_diff(self.renewed_ms) >= progress.pause_max_ms(report) + claim.lead_max_ms();
        let others_until_ms = progress.reached_ms.saturating_add_unsigned(claim.lead_max_ms());
        if self.is_duplicate(claim) || !self.contest(claim, wait_ms) || !is_silent {
            return false;
        }

        // Without a filter, either no series is ahead or the slice is of format 1.
        let before_ms = self.others_from_ms.unwrap_or(self.current.from_ms);
        self.others_from_ms = (!self.ahead.is_empty()).then(|| before_ms.max(others_until_ms.saturating_add(1)));
        ahead::merge(&mut self.ahead, &report.ahead);

        self.election += 1;
        // The slice may stay empty, but its end has to remain after all samples of the replicas before.
        let until_ms = self.current.until_ms.max(claim.until_ms());
        self.elect(claim);
        self.current.until_ms = until_ms;
        if let Some(progress) = &mut self.progress {
            progress.restart(report, claim.now_ms, timeout_ms);
        }

        true
    }

    fn apply_format_1(&mut self, claim: &Claim) -> bool {
        if claim.replica == self.current.replica {
            if claim.until_ms() > self.current.until_ms {
                (self.current.until_ms, self.renewed_ms, self.contested_ms) = (claim.until_ms(), claim.now_ms, None);
            }
            return false;
        }
        let is_abandoned = !self.covers(claim.newest_ms) && self.contest(claim, claim.renewal_interval_ms());
        if is_abandoned {
            self.elect(claim);
        }
        is_abandoned
    }

    /// Notes that a standby is waiting, and returns whether it is to be elected.
    fn contest(&mut self, claim: &Claim, wait_ms: u64) -> bool {
        // After an outage of this cluster, the elected replica needs a moment to come back. The differences are
        // absolute, so that a node's clock that was once far ahead cannot prevent a failover.
        let contested_ms = *self.contested_ms.get_or_insert(claim.now_ms);
        self.has_timed_out(claim) && claim.now_ms.abs_diff(contested_ms) >= wait_ms
    }

    /// Returns whether another replica can be elected by now.
    pub(super) fn has_timed_out(&self, claim: &Claim) -> bool {
        claim.now_ms.abs_diff(self.renewed_ms) >= claim.failover_timeout_ms
    }

    /// Returns whether the samples of a standby can be dropped, because the elected replica keeps up with them. The
    /// time of the node counts too, because series whose timestamps trail the others never get ahead.
    pub(super) fn is_duplicate(&self, claim: &Claim) -> bool {
        let (Some(report), Some(progress)) = (&claim.report, &self.progress) else { return false };
        !is_ahead(claim, report, progress)
            && claim.now_ms <= self.renewed_ms.saturating_add_unsigned(claim.lead_max_ms())
    }

    /// Returns whether the elected replica's samples stay within the bounds that a failover would assume.
    pub(super) fn expects(&self, claim: &Claim) -> bool {
        let (Some(report), Some(progress)) = (&claim.report, &self.progress) else { return false };
        let others_ms = if report.ahead.is_empty() { claim.newest_ms } else { report.reached_ms };
        self.covers(claim.newest_ms)
            && others_ms <= progress.reached_ms.saturating_add_unsigned(claim.lead_max_ms())
            && ahead::includes(&self.ahead, &report.ahead)
    }

    /// Returns whether an earlier replica may have stored a series at `ts` or later. `newest_ms` is the newest timestamp
    /// of the series in its request.
    pub(super) fn may_overlap(&self, series: u64, ts: TimestampMs, newest_ms: TimestampMs) -> bool {
        // Once the elected replica has caught up, such old samples are not its backlog, and could not continue a series.
        let trails = |it: &Progress| it.reached_ms >= self.elected_ms && newest_ms < it.reached_ms - TRAILING_MS;
        ts < self.current.from_ms
            && (self.others_from_ms.is_none_or(|from_ms| ts < from_ms) || ahead::may_contain(&self.ahead, series))
            && !self.progress.as_ref().is_some_and(trails)
    }

    /// Returns a number other than 0 that tells the deltas of the elected replica from those of the replicas before.
    pub(super) fn delta_source(&self) -> u16 {
        (self.election % u64::from(DeltaOrigin::STANDBY - 1)) as u16 + 1
    }

    /// Returns whether the samples of a standby are dropped once the log has seen them.
    pub(super) fn may_be_waiting(&self) -> bool {
        self.progress.as_ref().is_some_and(Progress::may_be_waiting)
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

    #[cfg(test)]
    pub(super) fn is_owner(&self, replica: &str, ts: TimestampMs) -> bool {
        let mut slices = std::iter::once(&self.current).chain(&self.earlier);
        slices.any(|slice| (slice.from_ms..=slice.until_ms).contains(&ts) && slice.replica == replica)
    }

    pub(super) fn needs_renewal(&self, claim: &Claim) -> bool {
        if claim.replica != self.current.replica {
            return false;
        }
        let (Some(report), Some(progress)) = (&claim.report, &self.progress) else { return true };

        let has_passed = |from: i64, to: i64| to >= from.saturating_add_unsigned(claim.renewal_interval_ms());
        has_passed(progress.reached_ms, report.reached_ms)
            || report.reached_ms > progress.reached_ms && has_passed(self.renewed_ms, claim.now_ms)
            || progress.lacks_scrape(report)
    }

    pub(super) fn has_expired(&self, now_ms: TimestampMs) -> bool {
        now_ms.saturating_sub(self.claimed_ms) >= IDLE_MS
    }
}

pub(super) fn renewal_interval_ms(failover_timeout_ms: u64) -> u64 {
    failover_timeout_ms / 6
}

fn is_ahead(claim: &Claim, report: &Report, progress: &Progress) -> bool {
    report.reached_ms > progress.reached_ms.saturating_add_unsigned(claim.lead_max_ms())
}
