//! The clock that a node uses, and the time on which it bases sealing and deletion.
//!
//! - **Now** is the node's own clock while that agrees with a quorum of the metadata group's voters, and otherwise the
//!   time on which they agree (see `vote`). Between polling rounds, the agreed time advances with the monotonic clock,
//!   so a jump of the local clock is noticed at the next reading.
//! - The **settled** time is a time that has held for a day (see `settled`) on a quorum of voters. No single clock can
//!   move it, and neither can all clocks being wrong for an hour.
//!
//! [`crate::member`] polls the other nodes. A standalone node uses its own clock. `docs/adr/0006-agreed-time.md`
//! explains the design.

mod clock_file;
mod metrics;
mod settled;
mod vote;

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::clock::{Certainty, Clock};
use pharos_model::time::TimestampMs;
use tokio::sync::Notify;
use tracing::{info, warn};

use settled::{SettledTime, ms};
use vote::ClockVote;

pub use clock_file::ClockFile;
pub use metrics::ClockMetrics;
pub use settled::SavedClock;
pub use vote::{CLOCK_DIFFERENCE_MAX_MS, ClockResponses, OtherClock};

/// A node returns from the agreed time to its own clock once the two differ by at most this much. The hysteresis
/// prevents flapping.
const RETURN_DIFFERENCE_MAX_MS: i64 = 2_500;
/// Smaller changes of the agreed time are ignored as network jitter.
const JITTER_MAX_MS: i64 = 200;
/// How long the last time on which a quorum agreed stays in use when no quorum agrees any more. The monotonic clock
/// drifts by less than a second in this time.
const AGREEMENT_KEPT: Duration = Duration::from_secs(3600);
/// How far the time used for sealing and deletion may run ahead of the time that the clocks have shown consistently for
/// a day, just as samples may be ahead of the clock. Short pauses and restarts therefore delay nothing.
pub const SETTLED_AHEAD_MAX_MS: i64 = 600_000;

/// A clock that is cross-checked against other nodes; see the [module](self). It is shared through an `Arc`.
pub struct AgreedClock {
    own: Arc<dyn Clock>,
    metrics: ClockMetrics,
    state: Mutex<State>,
    /// Notified when the local clock is found to have jumped.
    was_set: Notify,
}

/// The mutable state of an `AgreedClock`. Each clock is represented by its *start*: the time that it showed when this
/// node's monotonic clock was zero.
#[derive(Clone, Debug)]
struct State {
    agreement: Option<Agreement>,
    certainty: Certainty,
    /// Whether the local clock is too far from the agreed time to be used.
    is_off: bool,
    /// Tracks the time that the local clock has shown consistently for a day. `None` until [`AgreedClock::begin`].
    settled: Option<SettledTime>,
    settled_by: SettledBy,
}

/// The time on which a quorum of voters agreed, and the monotonic time at which that agreement was found.
#[derive(Clone, Copy, Debug)]
struct Agreement {
    start_ms: TimestampMs,
    found_at: Duration,
}

/// The source of the settled time, which is the jump-resistant time that sealing and deletion use.
#[derive(Clone, Copy, Debug)]
enum SettledBy {
    /// The settled time comes from the local clock alone, because no other nodes are polled.
    Own,
    /// The settled time is the latest that a quorum of the metadata voters has reached. The value is that time as of
    /// monotonic time zero, or `None` until a quorum has responded once.
    Voters(Option<TimestampMs>),
}

impl State {
    /// Returns the time that the node's effective clock showed at monotonic time zero, given that value for its local
    /// clock in `own_ms`.
    fn start_ms(&self, own_ms: TimestampMs) -> TimestampMs {
        let agreed_ms = self.agreement.map_or(own_ms, |agreement| agreement.start_ms);
        if own_ms.abs_diff(agreed_ms) <= limit_ms(self.is_off) { own_ms } else { agreed_ms }
    }

    fn settled_start_ms(&self) -> Option<TimestampMs> {
        match self.settled_by {
            SettledBy::Own => self.settled.as_ref().map(SettledTime::start_ms),
            SettledBy::Voters(start_ms) => start_ms,
        }
    }
}

/// Returns the largest offset at which the local clock is used uncorrected.
fn limit_ms(is_off: bool) -> u64 {
    let limit_ms = if is_off { RETURN_DIFFERENCE_MAX_MS } else { CLOCK_DIFFERENCE_MAX_MS };
    limit_ms.unsigned_abs()
}

impl AgreedClock {
    pub fn new(own: Arc<dyn Clock>, metrics: ClockMetrics) -> Self {
        let state = State {
            agreement: None,
            certainty: Certainty::Unknown,
            is_off: false,
            settled: None,
            settled_by: SettledBy::Own,
        };
        Self { own, metrics, state: Mutex::new(state), was_set: Notify::new() }
    }

    /// Initializes the time used for sealing and deletion from the state that the previous run saved; `kept` is `None`
    /// if the node has no data. That time does not exist before this call.
    pub fn begin(&self, kept: Option<SavedClock>) {
        let (own_ms, now) = self.own_start();
        let settled = SettledTime::begin(kept, own_ms, now);
        let ahead_ms = own_ms.saturating_sub(settled.start_ms());
        self.state.lock().settled = Some(settled);
        if ahead_ms > SETTLED_AHEAD_MAX_MS {
            info!(
                seconds = ahead_ms / 1000,
                "this node was down for a long time, or its clock was set: retention uses the new time only after a day of uptime"
            );
        }
    }

    /// Samples the local clock. Must be called about once a minute.
    pub fn look(&self) {
        let (own_ms, now) = self.own_start();
        let set_by_ms = self.state.lock().settled.as_mut().map_or(0, |settled| settled.look(own_ms, now));
        if set_by_ms.abs() > CLOCK_DIFFERENCE_MAX_MS {
            warn!(
                seconds = set_by_ms / 1000,
                "the clock of this machine was set: retention uses the new time only after a day of uptime"
            );
        }
        // The settled time is unknown until the node has started.
        let settled_ms = Some(self.settled_ms()).filter(|settled_ms| *settled_ms != TimestampMs::MIN);
        let unsettled_ms = settled_ms.map_or(0, |settled_ms| self.now_ms().saturating_sub(settled_ms));
        self.metrics.unsettled_seconds.set(unsettled_ms as f64 / 1e3);
    }

    /// Returns the state to persist across a restart, or `None` before [`Self::begin`].
    pub fn kept(&self) -> Option<SavedClock> {
        let now = self.own.monotonic();
        self.state.lock().settled.as_ref().map(|settled| settled.kept(now))
    }

    /// Returns the values that this node reports to other nodes: the current time of its local clock, and the time that
    /// this clock has shown consistently for a day.
    pub fn shown(&self) -> (TimestampMs, Option<TimestampMs>) {
        let own_ms = self.own.now_ms();
        let now = self.own.monotonic();
        let settled_ms = self.state.lock().settled.as_ref().map(|settled| settled.start_ms().saturating_add(ms(now)));
        (own_ms, settled_ms)
    }

    /// Returns how far the local clock is ahead of the agreed time, or `None` while there is no agreement.
    pub fn ahead_ms(&self) -> Option<i64> {
        let (own_ms, _) = self.own_start();
        let agreement = self.state.lock().agreement?;
        Some(own_ms.saturating_sub(agreement.start_ms))
    }

    fn own_start(&self) -> (TimestampMs, Duration) {
        let now = self.own.monotonic();
        (self.own.now_ms().saturating_sub(ms(now)), now)
    }

    /// Returns the current time, but at most `lead_ms` more than the time that has held for a day.
    fn settled_with_lead(&self, lead_ms: i64) -> TimestampMs {
        let (own_ms, now) = self.own_start();
        let state = self.state.lock();
        let Some(settled_ms) = state.settled_start_ms() else { return TimestampMs::MIN };
        let start_ms = settled_ms.saturating_add(lead_ms).min(state.start_ms(own_ms));
        start_ms.saturating_add(ms(now))
    }

    /// Waits until the local clock is found to have jumped since the last polling round.
    pub(crate) async fn was_set(&self) {
        self.was_set.notified().await;
    }

    /// Updates the agreed time from the clock readings of one polling round.
    pub fn observe(&self, responses: &ClockResponses) {
        let (own_ms, now) = self.own_start();
        let mut state = self.state.lock();
        let was_off = state.is_off;
        let kept = state.agreement.filter(|kept| now.saturating_sub(kept.found_at) <= AGREEMENT_KEPT);

        match responses.opinion(own_ms, kept.map(|kept| kept.start_ms)) {
            ClockVote::Majority { start_ms } => {
                let uses_own = own_ms.abs_diff(start_ms) <= limit_ms(was_off);
                let is_same = |kept: &Agreement| kept.start_ms.abs_diff(start_ms) <= JITTER_MAX_MS.unsigned_abs();
                let start_ms = match kept.filter(is_same) {
                    _ if uses_own => own_ms,
                    Some(kept) => kept.start_ms,
                    None => start_ms,
                };
                state.agreement = Some(Agreement { start_ms, found_at: now });
                state.certainty = Certainty::Agreed;
            }
            opinion => {
                state.agreement = kept;
                state.certainty = if opinion == ClockVote::Disputed { Certainty::Disputed } else { Certainty::Unknown };
            }
        }

        let settled_ms = responses.settled(state.settled.as_ref().map(SettledTime::start_ms));
        let known_ms = if let SettledBy::Voters(known_ms) = state.settled_by { known_ms } else { None };
        state.settled_by = SettledBy::Voters(settled_ms.or(known_ms));

        let ahead_ms = state.agreement.map_or(0, |agreement| own_ms.saturating_sub(agreement.start_ms));
        state.is_off = ahead_ms.unsigned_abs() > limit_ms(was_off);
        let is_off = state.is_off;
        drop(state);

        self.metrics.ahead_seconds.set(ahead_ms as f64 / 1e3);
        self.log_change(was_off, is_off, ahead_ms);
    }

    fn log_change(&self, was_off: bool, is_off: bool, ahead_ms: i64) {
        match (was_off, is_off) {
            (false, true) => {
                self.metrics.corrections.inc();
                warn!(
                    ahead_seconds = ahead_ms / 1000,
                    "the clock of this machine is wrong, using the time of the other nodes. Correct it, no restart is needed"
                );
            }
            (true, false) => info!("the clock of this machine is right again"),
            _ => {}
        }
    }
}

impl Clock for AgreedClock {
    fn now_ms(&self) -> TimestampMs {
        let (own_ms, now) = self.own_start();
        let state = self.state.lock();
        let start_ms = state.start_ms(own_ms);
        if start_ms != own_ms && !state.is_off {
            self.was_set.notify_one();
        }
        start_ms.saturating_add(ms(now))
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }

    /// Returns how reliable the time is. A clock that was recently set back counts as disputed, even if all other
    /// clocks were set back with it.
    fn certainty(&self) -> Certainty {
        let (own_ms, _) = self.own_start();
        let state = self.state.lock();
        let settled_ms = state.settled_start_ms().unwrap_or(TimestampMs::MIN);
        let was_set_back = settled_ms.saturating_sub(state.start_ms(own_ms)) > SETTLED_AHEAD_MAX_MS;
        if was_set_back { Certainty::Disputed } else { state.certainty }
    }

    fn settled_ms(&self) -> TimestampMs {
        self.settled_with_lead(SETTLED_AHEAD_MAX_MS)
    }

    fn steady_ms(&self) -> TimestampMs {
        self.settled_with_lead(0)
    }
}

impl fmt::Debug for AgreedClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AgreedClock")
            .field("own", &self.own)
            .field("state", &*self.state.lock())
            .finish_non_exhaustive()
    }
}
