//! Watches whether the node keeps up with its scrapes, rules and senders, and reports in the cluster status where it does
//! not. [`shedding`] also acts on that.

mod shedding;

use std::sync::{Arc, Weak};

use pharos_cluster::cpu_delay::{self, CpuDelay};
use pharos_cluster::health::ProblemSource;
use pharos_ingest::scrape::ScrapeMetrics;
use pharos_model::supervisor::Need;
use pharos_overload::{Deadlines, STEP, ThreadTimes};
use tracing::warn;

use self::shedding::{Metrics, Shedding};
use crate::connection_limit::ConnectionUsage;
use crate::flags::ServerFlags;
use crate::write::sender_health::SenderHealth;
use crate::{App, machine};

/// The status is updated once in this many steps.
const STATUS_EVERY: u64 = 4;
/// The CPU limit is read once in this many steps.
const CORES_EVERY: u64 = 4 * STATUS_EVERY;

#[derive(Clone, Debug)]
pub(crate) struct LoadMonitor {
    app: Weak<App>,
    connections: ConnectionUsage,
    scrapes: ScrapeMetrics,
    metrics: Metrics,
}

impl LoadMonitor {
    pub(crate) fn start(
        app: &Arc<App>,
        connections: ConnectionUsage,
        scrapes: ScrapeMetrics,
    ) -> prometheus::Result<()> {
        let monitor =
            Self { app: Arc::downgrade(app), connections, scrapes, metrics: Metrics::register(&app.registry)? };
        if !ThreadTimes::are_reported() {
            warn!("/proc does not report how long threads wait for a CPU, so this node sheds nothing for lack of CPU");
        }
        app.tasks.spawn("load", Need::Optional, monitor, Self::run);
        if app.node.member.is_none() {
            app.tasks.spawn("scrape-grace", Need::Optional, app.node.deadlines.clone(), measure_grace);
        }
        Ok(())
    }

    async fn run(self) {
        let Some(app) = self.app.upgrade() else { return };
        let mut senders = SenderHealth::new(self.connections, app.memory_shares.series_cache, &app.memory);
        let mut shedding = Shedding::new(self.metrics);
        let mut idle_cores = None;
        drop(app);

        for step in 0_u64.. {
            pharos_tick::tick(STEP).await;
            let Some(app) = self.app.upgrade() else { return };
            let cluster = &app.node.cluster;

            shedding.step(&app);
            if app.node.member.is_some() {
                app.node.deadlines.set_grace(cluster.grace());
            }

            if step % CORES_EVERY == 0 {
                let before = std::mem::replace(&mut idle_cores, idle_cores_of(&app.flags));
                if let (None, Some(text)) = (before, &idle_cores) {
                    warn!("this node {text}");
                }
            }

            if step % STATUS_EVERY == 0 {
                // More CPU is the remedy for overload, and only then are idle cores a problem.
                let overload = shedding.problem().into_iter().flat_map(|it| [Some(it), idle_cores.clone()]).flatten();
                cluster.set_problems(ProblemSource::Overload, overload.collect());
                cluster.set_problems(ProblemSource::Scrapes, self.scrapes.hindrances());
                cluster.set_problems(ProblemSource::Senders, senders.check(app.receiver.check_cache()));
            }
        }
    }
}

/// Returns the advice to restart if the CPU limit has grown, because the number of threads is fixed at the start.
fn idle_cores_of(flags: &ServerFlags) -> Option<String> {
    let used = flags.node.cores;
    let available = machine::cores(flags.memory_limit_bytes);
    (available > used && flags.texts["cpu.cores"].is_empty())
        .then(|| format!("has started threads for {used} of the {available} cores that it may use now: restart it"))
}

/// Measures the grace of scrapes on a standalone node. A member of a cluster uses the grace that it measures for Raft.
async fn measure_grace(deadlines: Deadlines) {
    let mut ticks = pharos_tick::ticks(cpu_delay::TIMER_INTERVAL);
    let mut delays = CpuDelay::default();
    loop {
        delays.record(ticks.tick().await.elapsed());
        deadlines.set_grace(cpu_delay::grace(delays.recurring()));
    }
}
