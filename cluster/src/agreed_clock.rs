//! The clock that a node goes by, and the time by which it may seal and delete data.
//!
//! - **now** is the node's own clock, as long as it agrees with those of most voters of the metadata group, else the time on which they agree
//!   ([`opinion`]). Between two rounds of questions that runs on at the pace of the monotonic clock, so a clock that is set wrong is noticed
//!   by the next reading.
//! - The **settled** time is one that has lasted for a day ([`settled`]) on most voters: no single clock moves it, nor do all of them when they
//!   are wrong for an hour.
//!
//! Who asks others is [`crate::member`]; a node that is alone goes by its own clock. `docs/adr/0006-agreed-time.md` has the reasons.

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
pub use vote::{Answers, CLOCK_DIFFERENCE_MAX_MS, OtherClock};

/// A node that did not go by its own clock does so again when that is so near: else it would go to and fro.
const RETURN_DIFFERENCE_MAX_MS: i64 = 2_500;
/// Answers take their time: a difference below this is none.
const JITTER_MAX_MS: i64 = 200;
/// Without a majority that agrees the last agreement counts for this long. The monotonic clock is off by less than a second then.
const AGREEMENT_KEPT: Duration = Duration::from_secs(3600);
/// The settled time may be so far ahead of what has lasted for a day, as samples may be ahead of the clock: so short pauses and restarts
/// delay nothing.
pub const SETTLED_AHEAD_MAX_MS: i64 = 600_000;

/// See the [module](self). Clones of the `Arc` share it.
pub struct AgreedClock {
    own: Arc<dyn Clock>,
    metrics: ClockMetrics,
    state: Mutex<State>,
    /// The own clock was set.
    was_set: Notify,
}

/// Clocks are known by their start; see [`opinion`].
#[derive(Clone, Debug)]
struct State {
    agreement: Option<Agreement>,
    certainty: Certainty,
    /// The own clock is too far from the agreement.
    is_off: bool,
    /// Of the own clock; missing until [`AgreedClock::begin`].
    settled: Option<SettledTime>,
    settled_by: SettledBy,
}

/// A clock on which a majority agreed.
#[derive(Clone, Copy, Debug)]
struct Agreement {
    start_ms: TimestampMs,
    found_at: Duration,
}

/// Whose settled time counts.
#[derive(Clone, Copy, Debug)]
enum SettledBy {
    /// The own one: nobody is asked.
    Own,
    /// Most voters'; missing until they have answered once.
    Voters(Option<TimestampMs>),
}

impl State {
    /// The start of the clock that the node goes by, if its own one has `own_ms`.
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

/// How far the own clock may be off to be used as it is.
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

    /// Says what the node knew of the time when it ran last; `None` if it has no data. Until then nothing is settled.
    pub fn begin(&self, kept: Option<SavedClock>) {
        let (own_ms, now) = self.own_start();
        let settled = SettledTime::begin(kept, own_ms, now);
        let ahead_ms = own_ms.saturating_sub(settled.start_ms());
        self.state.lock().settled = Some(settled);
        if ahead_ms > SETTLED_AHEAD_MAX_MS {
            info!(
                seconds = ahead_ms / 1000,
                "this node was down for long, or its clock was set: old data is deleted by the new time only after a day of running"
            );
        }
    }

    /// Looks at the own clock; to be called about once a minute.
    pub fn look(&self) {
        let (own_ms, now) = self.own_start();
        let set_by_ms = self.state.lock().settled.as_mut().map_or(0, |settled| settled.look(own_ms, now));
        if set_by_ms.abs() > CLOCK_DIFFERENCE_MAX_MS {
            warn!(
                seconds = set_by_ms / 1000,
                "the clock of this machine was set: old data is deleted by the new time only after a day of running"
            );
        }
        let unsettled_ms = self.now_ms().saturating_sub(self.settled_ms());
        self.metrics.unsettled_seconds.set(unsettled_ms as f64 / 1e3);
    }

    /// What the next start has to know; `None` before [`Self::begin`].
    pub fn kept(&self) -> Option<SavedClock> {
        let now = self.own.monotonic();
        self.state.lock().settled.as_ref().map(|settled| settled.kept(now))
    }

    /// What the own clock shows, and the time that it has shown for a day: others ask for both.
    pub fn shown(&self) -> (TimestampMs, Option<TimestampMs>) {
        let (own_ms, now) = (self.own.now_ms(), self.own.monotonic());
        let settled_ms = self.state.lock().settled.as_ref().map(|settled| settled.start_ms().saturating_add(ms(now)));
        (own_ms, settled_ms)
    }

    /// How far the own clock is ahead of the agreed time; unknown while there is none.
    pub fn ahead_ms(&self) -> Option<i64> {
        let (own_ms, _) = self.own_start();
        let agreement = self.state.lock().agreement?;
        Some(own_ms.saturating_sub(agreement.start_ms))
    }

    fn own_start(&self) -> (TimestampMs, Duration) {
        let now = self.own.monotonic();
        (self.own.now_ms().saturating_sub(ms(now)), now)
    }

    /// Returns when the own clock was set to another time since the last round.
    pub(crate) async fn was_set(&self) {
        self.was_set.notified().await;
    }

    /// Takes in what other clocks show.
    pub fn observe(&self, answers: &Answers) {
        let (own_ms, now) = self.own_start();
        let mut state = self.state.lock();
        let was_off = state.is_off;
        let kept = state.agreement.filter(|kept| now.saturating_sub(kept.found_at) <= AGREEMENT_KEPT);
        match answers.opinion(own_ms, kept.map(|kept| kept.start_ms)) {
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
        let settled_ms = answers.settled(state.settled.as_ref().map(SettledTime::start_ms));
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

    /// A clock that was set back lately may be wrong even if all others were set back with it.
    fn certainty(&self) -> Certainty {
        let (own_ms, _) = self.own_start();
        let state = self.state.lock();
        let settled_ms = state.settled_start_ms().unwrap_or(TimestampMs::MIN);
        let was_set_back = settled_ms.saturating_sub(state.start_ms(own_ms)) > SETTLED_AHEAD_MAX_MS;
        if was_set_back { Certainty::Disputed } else { state.certainty }
    }

    fn settled_ms(&self) -> TimestampMs {
        let (own_ms, now) = self.own_start();
        let state = self.state.lock();
        let Some(settled_ms) = state.settled_start_ms() else { return TimestampMs::MIN };
        let start_ms = settled_ms.saturating_add(SETTLED_AHEAD_MAX_MS).min(state.start_ms(own_ms));
        start_ms.saturating_add(ms(now))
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
