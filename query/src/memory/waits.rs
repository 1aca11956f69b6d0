//! Retries for a request that was rejected because the memory budget was exhausted. The request releases all of its
//! memory, waits, and restarts.

use std::sync::Arc;
use std::time::Duration;

use pharos_memory::{Account, MemoryBudget, MemoryError, MemoryKind};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::error::QueryError;

/// Maximum time that a request waits for memory, over all attempts. It is half of Grafana's request timeout.
pub const MEMORY_WAIT_MAX: Duration = Duration::from_secs(15);
/// A retry reserves this multiple of what the request needed when it was rejected, so that any request needs only a few
/// attempts.
const GROWTH: usize = 2;
/// Initial backoff after another node rejected the request, since that node does not report when it has memory again.
/// It doubles with each retry.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The retry state of one request.
#[derive(Debug)]
pub struct MemoryWaits<'a> {
    budget: &'a MemoryBudget,
    kind: MemoryKind,
    longest: Duration,
    /// The deadline of the request.
    ends: Instant,
    /// The deadline for all waits together, set when the first wait starts.
    until: Option<Instant>,
    pause: Duration,
}

impl<'a> MemoryWaits<'a> {
    /// Creates the state for a request with the deadline `ends` that waits for at most `longest`.
    pub fn new(budget: &'a MemoryBudget, kind: MemoryKind, longest: Duration, ends: Instant) -> Self {
        Self { budget, kind, longest, ends, until: None, pause: PAUSE_MIN }
    }

    /// Runs `work` with a new account, and restarts it with another account whenever the memory budget was exhausted.
    /// The work is not in progress while the request waits.
    pub async fn attempts<T, W: Future<Output = Result<T, QueryError>>>(
        mut self,
        work: impl Fn(Arc<Account>) -> W,
    ) -> Result<T, QueryError> {
        let mut memory = self.budget.account(self.kind);
        loop {
            let account = Arc::new(memory);
            // Box the future, because the caller's future would otherwise contain the whole state of a query.
            match Box::pin(work(Arc::clone(&account))).await {
                Err(QueryError::Memory(error)) => memory = self.after(error, account).await?,
                done => {
                    account.settle();
                    return done;
                }
            }
        }
    }

    /// Waits and returns the account for the next attempt. Returns the original error if waiting cannot help or takes
    /// too long.
    async fn after(&mut self, rejected: MemoryError, account: Arc<Account>) -> Result<Account, MemoryError> {
        if matches!(rejected, MemoryError::TooMuch { .. }) {
            return Err(rejected);
        }
        let until = *self.until.get_or_insert_with(|| self.ends.min(Instant::now() + self.longest));
        let needed = account.needed();
        drop(account);
        if let Some(needed) = needed {
            let reserved = self.budget.reserve(self.kind, reservation(needed, self.budget.small_account_limit()));
            return timeout_at(until, reserved).await.ok().flatten().ok_or(rejected);
        }
        let resumes = Instant::now() + self.pause;
        if resumes >= until {
            return Err(rejected);
        }
        self.pause *= 2;
        sleep_until(resumes).await;
        Ok(self.budget.account(self.kind))
    }
}

/// Returns the bytes that a retry reserves. A small request stays small, because large ones may not get any memory.
fn reservation(needed: usize, small_limit: usize) -> usize {
    let grown = needed.saturating_mul(GROWTH);
    if needed <= small_limit { grown.min(small_limit) } else { grown }
}

#[cfg(test)]
mod tests {
    use super::reservation;

    #[test]
    fn the_retry_of_a_small_request_is_small() {
        assert_eq!([40, 60, 100, 101].map(|needed| reservation(needed, 100)), [80, 100, 100, 202]);
    }
}
