//! Advances this node's counter, and notices when someone else changes it.
//!
//! A *twin* is a cluster that was started from copies of this cluster's disks. It has the same ID, so the claim does
//! not keep it out. But its nodes write the same counters. A node that finds its counter overwritten advances it, so that
//! the other one notices too, and changes a signal object for those nodes of which only one copy is running.

use std::time::Duration;

use bytes::Bytes;
use pharos_storage::object::{Access, ObjectError};
use tokio::time::{Instant, sleep, timeout};

use super::{CHECK_TIMEOUT, StoreMonitor};
use crate::disk_counter::{COUNT_INTERVAL, CounterChange, DIRECTORY, DiskCounter};

const ROUND_INTERVAL: Duration = Duration::from_secs(3);
/// The number of rounds within which a running twin responds to the first count of this process.
const RESPONSE_ROUNDS: u32 = 4;
/// The number of rounds without a sign of a twin after which it counts as stopped.
const STOPPED_ROUNDS: u32 = 10;
const ADVICE: &str = "another running cluster uses the object store under the same cluster ID, because one was started \
                      from copies of the other's disks. Stop one of them";

/// What is carried from one round to the next.
#[derive(Default)]
struct Previous {
    advanced_at: Option<Instant>,
    /// The content of the signal object, which is empty if it does not exist. `None` before the first round.
    signal: Option<Bytes>,
    /// The number of rounds that have read the store since the last sign of a twin.
    quiet_rounds: u32,
}

impl StoreMonitor {
    pub(super) async fn keep_counting(&self) {
        let Some(counter) = &self.counter else { return };
        // A count would erase the evidence that the first comparison needs.
        if !self.state.lock().has_matched {
            self.store.wait_for(Access::Full).await;
        }
        let mut previous = Previous::default();
        loop {
            if self.store.access() != Access::Closed {
                // A full disk and a failing store are reported elsewhere.
                drop(timeout(CHECK_TIMEOUT, self.count(counter, &mut previous)).await);
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    async fn count(&self, counter: &DiskCounter, previous: &mut Previous) -> Result<(), ObjectError> {
        let bucket = &self.adopter.bucket;
        let signal_key = format!("{DIRECTORY}/{}.twins", self.cluster.cluster().id);
        let signal = bucket.get_optional(&signal_key).await?.unwrap_or_default();
        let change = counter.find_change().await?;

        let is_signalled = !signal.is_empty() && previous.signal.as_ref().is_some_and(|before| *before != signal);
        previous.signal = Some(signal);
        if is_signalled || change == CounterChange::Twin {
            previous.quiet_rounds = 0;
            self.state.lock().has_twin = true;
            self.report_mismatch(ADVICE.to_owned());
        } else {
            previous.quiet_rounds = previous.quiet_rounds.saturating_add(1);
            self.note_quiet(previous.quiet_rounds);
        }

        let is_due = previous.advanced_at.is_none_or(|at| at.elapsed() >= COUNT_INTERVAL);
        match change {
            CounterChange::Twin => {
                let signal = format!("{} {}", self.cluster.node_id().0, self.adopter.clock.now_ms());
                bucket.put(&signal_key, signal.into()).await?;
                counter.advance().await?;
            }
            CounterChange::RolledBack => {
                self.bucket().suspect_mismatch();
                self.store.note_foreign_change();
                previous.advanced_at = None;
            }
            CounterChange::Nothing if is_due && self.store.is_released() => {
                counter.advance().await?;
                previous.advanced_at = Some(Instant::now());
            }
            CounterChange::Nothing => {}
        }
        Ok(())
    }

    fn note_quiet(&self, rounds: u32) {
        if rounds >= RESPONSE_ROUNDS {
            self.store.set_defers_cleanup(false);
        }
        if rounds >= STOPPED_ROUNDS {
            // The next comparison decides whether the node may write again.
            self.state.lock().has_twin = false;
        }
    }
}
