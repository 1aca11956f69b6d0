//! What a request does that was refused memory because others have it: it gives up all that it has, waits, and begins again.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until, timeout_at};

use super::{Account, MemoryBudget, MemoryError, MemoryKind};
use crate::error::QueryError;

/// Longest wait of a request for memory, all its beginnings together. Half of what Grafana waits for an answer.
pub const MEMORY_WAIT_MAX: Duration = Duration::from_secs(15);
/// A request begins again with so many times what it had needed when it was refused, so that few beginnings are enough for any.
const GROWTH: usize = 2;
/// First pause where another node refused, which does not say when it has memory again. Each further one is twice as long.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The waits of one request.
#[derive(Debug)]
pub struct MemoryWaits<'a> {
    budget: &'a MemoryBudget,
    kind: MemoryKind,
    longest: Duration,
    /// Of the request.
    ends: Instant,
    /// Of all waits together, from the first on.
    until: Option<Instant>,
    pause: Duration,
}

impl<'a> MemoryWaits<'a> {
    /// Of a request that ends at a time, and waits no longer than `longest`.
    pub fn new(budget: &'a MemoryBudget, kind: MemoryKind, longest: Duration, ends: Instant) -> Self {
        Self { budget, kind, longest, ends, until: None, pause: PAUSE_MIN }
    }

    /// Has something done that an account pays for, and begins it anew, with another account, when others had the memory. It is not under
    /// way while the request waits.
    pub async fn attempts<T, W: Future<Output = Result<T, QueryError>>>(
        mut self,
        work: impl Fn(Arc<Account>) -> W,
    ) -> Result<T, QueryError> {
        let mut memory = self.budget.account(self.kind);
        loop {
            let account = Arc::new(memory);
            // In a box, because whoever waits for the answer would hold all that a query needs.
            match Box::pin(work(Arc::clone(&account))).await {
                Err(QueryError::Memory(error)) => memory = self.after(error, account).await?,
                done => {
                    account.settle();
                    return done;
                }
            }
        }
    }

    /// The account that the request may begin again with; the error where waiting does not help, or not in time.
    async fn after(&mut self, rejected: MemoryError, account: Arc<Account>) -> Result<Account, MemoryError> {
        if matches!(rejected, MemoryError::TooMuch { .. }) {
            return Err(rejected);
        }
        let until = *self.until.get_or_insert_with(|| self.ends.min(Instant::now() + self.longest));
        let needed = account.needed();
        drop(account);
        if let Some(needed) = needed {
            let reserved = self.budget.reserve(self.kind, needed.saturating_mul(GROWTH));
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
