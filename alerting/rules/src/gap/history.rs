//! One node's record of the gaps. Nodes share the periods in which they saw the cluster work, and an outage is a time for
//! which none of them vouches. A restart or a cut link of one node therefore is no outage, and merging needs no quorum.
//! Format: `docs/format/gaps.md`.

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use super::{Cause, Gap, LASTING_MS, RELAPSE_MS};

/// A gap is forgotten this long after its end. That leaves time for rules with a query offset.
const KEPT_MS: i64 = 900_000;
/// A longer pause between observations means that the process was suspended, and vouches for nothing.
const PAUSE_MAX_MS: i64 = 20_000;
/// What a node has reported within this time still holds.
const ONGOING_MS: i64 = 6_000;
/// A shorter distance between two periods shows only that nodes observe at different moments.
const HOLE_MIN_MS: i64 = 3_000;
/// The history of a peer whose clock differs by more is ignored, because it would hide an outage.
const CLOCK_DIFFERENCE_MAX_MS: i64 = 10_000;
/// Maximum number of periods. Beyond it, the shortest ones count as part of their outage.
const PERIODS_MAX: usize = 64;
/// Maximum number of gaps that are failed scrapes. Further targets count as down.
const FAILED_SCRAPES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Period {
    from_ms: TimestampMs,
    to_ms: TimestampMs,
}

/// What a node tells its peers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedHistory {
    now_ms: TimestampMs,
    working: Vec<Period>,
    failed_writes: Vec<Period>,
}

#[derive(Debug, Default)]
pub struct History {
    /// The periods in which some node saw a quorum and a leader of every partition. They are sorted and disjoint.
    working: Vec<Period>,
    /// When this node last saw that, unless it has seen otherwise since.
    working_at: Option<TimestampMs>,
    /// Whether this node has ever seen that. Until then, it takes the word of its peers.
    has_worked: bool,
    /// The failures that nodes have reported.
    failures: Vec<Gap>,
    /// The outages from this node's disk, and the time up to which it had stored samples when it started. They count only
    /// for the time before the first period.
    saved_outages: Vec<Gap>,
    stored_until: Option<TimestampMs>,
}

impl History {
    /// `saved` is what [`Self::to_save`] returned in an earlier process, and `newest_sample` the newest on the disk.
    pub fn restored(saved: Vec<Gap>, newest_sample: Option<TimestampMs>) -> Self {
        let (outages, failures): (Vec<_>, Vec<_>) = saved.into_iter().partition(|gap| gap.cause == Cause::Outage);
        let (open, saved_outages): (Vec<_>, Vec<_>) = outages.into_iter().partition(|gap| gap.is_open);
        let stored_until = open.iter().map(|gap| gap.from_ms).chain(newest_sample).min();
        Self { failures, saved_outages, stored_until, ..Self::default() }
    }

    /// Records whether every partition has a quorum and a leader, as far as this node sees.
    pub fn observe(&mut self, is_working: bool, now: TimestampMs) {
        if is_working {
            let from_ms = self.working_at.filter(|_| self.is_working(now)).unwrap_or(now).min(now);
            self.working.push(Period { from_ms, to_ms: now });
        }
        self.working_at = is_working.then_some(now);
        self.has_worked |= is_working;
        self.tidy(now);
    }

    /// Records that something has been failing since `from_ms`, and still does.
    pub fn record_failure(&mut self, cause: Cause, from_ms: TimestampMs, now: TimestampMs) {
        self.add_failure(cause, Period { from_ms: from_ms.min(now), to_ms: now });
    }

    pub fn shared(&self, now: TimestampMs) -> SharedHistory {
        let failed_writes = self.failures.iter().filter(|gap| gap.cause == Cause::FailedWrites);
        let failed_writes = failed_writes.map(|gap| Period { from_ms: gap.from_ms, to_ms: gap.to_ms }).collect();
        SharedHistory { now_ms: now, working: self.working.clone(), failed_writes }
    }

    pub fn merge(&mut self, peer: &SharedHistory, now: TimestampMs) {
        if (peer.now_ms - now).abs() <= CLOCK_DIFFERENCE_MAX_MS {
            self.working.extend(&peer.working);
            peer.failed_writes.iter().for_each(|period| self.add_failure(Cause::FailedWrites, *period));
            self.tidy(now);
        }
    }

    /// Returns the recent gaps. An outage that reaches up to `now` is open if `is_down`. Otherwise it may just have ended.
    pub fn gaps(&self, now: TimestampMs, is_down: bool) -> Vec<Gap> {
        let outages = self.outages(now).into_iter().map(|(Period { from_ms, to_ms }, missing_ms)| {
            let cause = if missing_ms >= LASTING_MS { Cause::Outage } else { Cause::Interruption };
            Gap { cause, from_ms, to_ms, is_open: is_down && to_ms == now }
        });
        let failures = self.failures.iter().map(|gap| Gap { is_open: now - gap.to_ms <= ONGOING_MS, ..gap.clone() });
        let known_from = self.working.first().map_or(now, |period| period.from_ms);
        let saved = self.saved_outages.iter().filter(|gap| gap.to_ms <= known_from).cloned();
        saved.chain(outages).chain(failures).filter(|gap| now - gap.to_ms <= KEPT_MS).collect()
    }

    /// Returns the part of an outage from its last lasting relapse on. A sample from the time of contact before it does
    /// not show that its series has gone on since.
    pub fn since_relapse(&self, outage: &Gap) -> Option<Gap> {
        let mut next_contact_ms = outage.to_ms;
        let contacts = self.working.iter().rev().filter(|it| it.from_ms > outage.from_ms && it.to_ms < outage.to_ms);
        for contact in contacts {
            if next_contact_ms - contact.to_ms >= LASTING_MS {
                return (outage.cause == Cause::Outage).then(|| Gap { from_ms: contact.to_ms, ..outage.clone() });
            }
            next_contact_ms = contact.from_ms;
        }
        None
    }

    /// Returns whether a lasting outage has not ended yet.
    pub fn is_in_outage(&self, now: TimestampMs) -> bool {
        self.gaps(now, true).iter().any(|gap| gap.cause == Cause::Outage && gap.is_open)
    }

    /// Returns the gaps that must survive a restart of all nodes. They change only when a gap begins, ends or expires.
    pub fn to_save(&self, now: TimestampMs) -> Vec<Gap> {
        let lasting = self.gaps(now, false).into_iter().filter(Gap::is_lasting);
        let stable = |gap: Gap| match now - gap.to_ms {
            ..RELAPSE_MS => Gap { to_ms: gap.from_ms, is_open: true, ..gap },
            _ => gap,
        };
        lasting.map(stable).collect()
    }

    fn is_working(&self, now: TimestampMs) -> bool {
        self.working_at.is_some_and(|at| now - at <= PAUSE_MAX_MS)
    }

    /// Returns each outage, and how much of it is not covered by moments of contact.
    fn outages(&self, now: TimestampMs) -> Vec<(Period, i64)> {
        let known_from = self.working.first().map_or(now, |period| period.from_ms);
        // The newest sample is older than a quick restart, so a short distance shows nothing.
        let before = self.stored_until.filter(|at| known_from - at >= LASTING_MS).map(|at| (at, known_from));
        let between = self.working.windows(2).map(|pair| (pair[0].to_ms, pair[1].from_ms));
        let between = between.filter(|(from_ms, to_ms)| to_ms - from_ms >= HOLE_MIN_MS);
        let has_ended = |last: &&Period| !self.is_working(now) && (self.has_worked || now - last.to_ms > ONGOING_MS);
        let after = self.working.last().filter(has_ended).map(|last| (last.to_ms.min(now), now));

        let mut outages: Vec<(Period, i64)> = Vec::new();
        for (from_ms, to_ms) in before.into_iter().chain(between).chain(after) {
            match outages.last_mut().filter(|(outage, _)| from_ms - outage.to_ms < RELAPSE_MS) {
                Some((outage, missing_ms)) => {
                    outage.to_ms = to_ms;
                    *missing_ms += to_ms - from_ms;
                }
                None => outages.push((Period { from_ms, to_ms }, to_ms - from_ms)),
            }
        }
        outages
    }

    fn add_failure(&mut self, cause: Cause, Period { from_ms, to_ms }: Period) {
        let continues =
            |gap: &Gap| gap.cause == cause && from_ms <= gap.to_ms + ONGOING_MS && gap.from_ms <= to_ms + ONGOING_MS;
        if let Some(gap) = self.failures.iter_mut().find(|gap| continues(gap)) {
            gap.from_ms = gap.from_ms.min(from_ms);
            gap.to_ms = gap.to_ms.max(to_ms);
        } else if self.failures.len() < FAILED_SCRAPES_MAX || !matches!(cause, Cause::FailedScrapes { .. }) {
            self.failures.push(Gap { cause, from_ms, to_ms, is_open: false });
        }
    }

    /// Joins the periods that overlap, and drops what is old. Times in the future are from before the clock was set back.
    fn tidy(&mut self, now: TimestampMs) {
        self.failures.retain(|gap| (-CLOCK_DIFFERENCE_MAX_MS..=KEPT_MS).contains(&(now - gap.to_ms)));

        let mut periods = std::mem::take(&mut self.working);
        periods.sort_by_key(|period| period.from_ms);
        for Period { from_ms, to_ms } in periods.into_iter().filter(|period| period.from_ms <= now) {
            match self.working.last_mut().filter(|last| from_ms <= last.to_ms) {
                Some(last) => last.to_ms = last.to_ms.max(to_ms.min(now)),
                None => self.working.push(Period { from_ms, to_ms: to_ms.min(now) }),
            }
        }

        let ends_old_outage = |it: &Period| now - it.from_ms > KEPT_MS && it.to_ms - it.from_ms >= RELAPSE_MS;
        let oldest = self.working.iter().rposition(ends_old_outage).unwrap_or(0);
        self.working.drain(..oldest);
        while self.working.len() > PERIODS_MAX {
            let length = |at: &usize| self.working[*at].to_ms - self.working[*at].from_ms;
            let shortest = (1..self.working.len() - 1).min_by_key(length).expect("there are more than two periods");
            self.working.remove(shortest);
        }
    }
}

#[cfg(test)]
mod tests;
