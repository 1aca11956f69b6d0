//! Checks the budget against the real memory of the process, and follows a limit that changes.
//!
//! The shares are estimates, and some memory is in none of them. Queries are the only large use that can wait, so they
//! get only the memory that is really left. Near the limit, the allocator must not keep what has been freed either.

use std::sync::{Arc, Weak};
use std::time::Duration;

use pharos_model::metrics;
use pharos_model::supervisor::Need;
use pharos_replica::off_thread;
use prometheus::IntGauge;
use tokio::time::Instant;
use tracing::{info, warn};

use super::{MemoryShares, resident};
use crate::{App, machine};

/// A query can fill about 125 MB in this time.
const INTERVAL: Duration = Duration::from_millis(125);
/// While the node has no child process and uses less than half of a limit of at least this size, it measures less often.
const AMPLE_LIMIT_BYTES_MIN: usize = 2 << 30;
const AMPLE_INTERVAL: Duration = Duration::from_millis(500);
/// The limit and the child processes are read once in this many measurements.
const LIMIT_EVERY: u64 = 8;
/// Shedding is reported until this many measurements in a row have found enough room.
const CALM_MEASUREMENTS: u32 = 40;
/// Queries may fill the memory up to this percentage of the limit.
const USABLE_PERCENT: usize = 90;
/// The node is shedding if queries have less than their share divided by this number, which loans never cause.
const SHEDDING_DIVISOR: usize = 4;
/// From this percentage of the limit on, the allocator returns freed memory at once. The rest is room for one large
/// request, which can arrive between two measurements.
const TIGHT_PERCENT: usize = 66;
/// It does so until the process has stayed below that for this long.
const TIGHT_FOR: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(crate) struct MemoryWatch {
    app: Weak<App>,
    resident: IntGauge,
    limit: IntGauge,
    shedding: IntGauge,
    /// 1 while the allocator returns freed memory at once.
    returning: IntGauge,
    return_freed_memory_at_once: fn(bool),
}

/// One measurement, in bytes.
#[derive(Clone, Copy, Debug)]
struct Usage {
    resident: usize,
    limit: usize,
    /// The part of `resident` that is charged to queries.
    queries: usize,
}

impl Usage {
    /// Returns how much the queries may hold in total.
    fn room_for_queries(self) -> usize {
        (self.limit / 100 * USABLE_PERCENT).saturating_add(self.queries).saturating_sub(self.resident)
    }

    fn is_ample(self) -> bool {
        self.limit >= AMPLE_LIMIT_BYTES_MIN && self.resident < self.limit / 2
    }

    fn is_tight(self) -> bool {
        self.resident >= self.limit / 100 * TIGHT_PERCENT
    }

    fn is_short(self, queries_share: usize) -> bool {
        self.room_for_queries() < queries_share.min(self.limit / SHEDDING_DIVISOR) / SHEDDING_DIVISOR
    }
}

impl MemoryWatch {
    pub(crate) fn start(app: &Arc<App>, return_freed_memory_at_once: fn(bool)) -> Result<(), prometheus::Error> {
        let gauge = |name, help| metrics::gauge(&app.registry, name, help);
        let watch = Self {
            app: Arc::downgrade(app),
            resident: gauge(
                "pharos_memory_real_bytes",
                "The anonymous resident memory of the node and its child processes.",
            )?,
            limit: gauge(
                "pharos_memory_real_limit_bytes",
                "The larger of --memory.limit and the sum of the shares, but at most the memory of the cgroup or the machine.",
            )?,
            shedding: gauge(
                "pharos_memory_shedding_queries",
                "1 while the node holds back queries because its real memory is near the limit.",
            )?,
            returning: gauge(
                "pharos_memory_returning_freed",
                "1 while the node returns freed memory to the system at once, because it uses two thirds of its limit.",
            )?,
            return_freed_memory_at_once,
        };

        if resident::bytes(&[]) == 0 {
            warn!("/proc does not report the memory of this process, so only estimates limit the memory of queries");
        }
        app.tasks.spawn("real memory", Need::Optional, watch, Self::run);
        Ok(())
    }

    async fn run(self) {
        let mut limit = None;
        let mut children = Vec::new();
        let mut calm = CALM_MEASUREMENTS;
        let mut tight_at = None;
        for round in 0_u64.. {
            let Some(app) = self.app.upgrade() else { return };
            if round % LIMIT_EVERY == 0 {
                limit = Some(follow_limit(&app, limit));
            }

            let resident = resident::bytes(&children);
            let limit = limit.unwrap_or(usize::MAX);
            if round % LIMIT_EVERY == 0 {
                // Until a new child has loaded its program, it reports the node's memory, so it is measured only later.
                children = resident::children();
            }

            let usage = Usage { resident, limit, queries: app.memory.used() };
            app.memory.set_real_limit(usage.room_for_queries());
            let is_short = app.memory.take_has_shed() || usage.is_short(app.memory_shares.queries);
            calm = if is_short { 0 } else { calm.saturating_add(1) };
            self.publish(&app, usage, calm < CALM_MEASUREMENTS);
            drop(app);

            if usage.is_tight() {
                tight_at = Some(Instant::now());
            }
            self.direct_allocator(tight_at.is_some_and(|at| at.elapsed() < TIGHT_FOR)).await;

            if round % LIMIT_EVERY == 0 && !children.is_empty() {
                // The next tick may come at once.
                tokio::time::sleep(INTERVAL).await;
            } else if children.is_empty() && calm >= CALM_MEASUREMENTS && usage.is_ample() {
                pharos_tick::tick(AMPLE_INTERVAL).await;
            } else {
                pharos_tick::tick(INTERVAL).await;
            }
        }
    }

    async fn direct_allocator(&self, at_once: bool) {
        if at_once != (self.returning.get() > 0) {
            let direct = self.return_freed_memory_at_once;
            off_thread(move || direct(at_once)).await;
            self.returning.set(at_once.into());
        }
    }

    fn publish(&self, app: &App, Usage { resident, limit, queries }: Usage, is_shedding: bool) {
        match (self.shedding.get() > 0, is_shedding) {
            (false, true) => {
                warn!(resident, limit, queries, "shedding queries, because the process is near its memory limit")
            }
            (true, false) => info!(resident, limit, "no longer shedding queries"),
            _ => {}
        }
        self.resident.set(i64::try_from(resident).unwrap_or(i64::MAX));
        self.limit.set(i64::try_from(limit).unwrap_or(i64::MAX));
        self.shedding.set(is_shedding.into());
        app.node.cluster.set_sheds_queries(is_shedding);
    }
}

/// Returns the current limit. If it has changed, the share of the heads follows it, unless a flag has fixed that.
fn follow_limit(app: &App, before: Option<usize>) -> usize {
    let flag = app.flags.memory_limit_bytes;
    let available = machine::memory_bytes();
    let shares = MemoryShares::within(flag.unwrap_or(available), &app.flags);
    let limit = shares.real_limit(available);
    if before.is_some_and(|before| before != limit) {
        info!(before, limit, "the memory limit has changed");
    }
    app.node.memory_guard().set_limit(shares.heads as u64);
    limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_get_what_is_really_left_and_only_other_memory_makes_the_node_shed() {
        let judge = |resident, queries| {
            let usage = Usage { resident, limit: 1_000, queries };
            (usage.room_for_queries(), usage.is_short(270))
        };
        assert_eq!(judge(400, 0), (500, false));
        assert_eq!(judge(900, 200), (200, false));
        assert_eq!(judge(870, 10), (40, true));
        assert_eq!(judge(1_100, 50), (0, true));
    }
}
