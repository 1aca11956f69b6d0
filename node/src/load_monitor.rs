//! Watches whether the node keeps up with its scrapes, rules and senders, and reports in the cluster status where it does
//! not. [`shedding`] also acts on that.

mod shedding;

use std::sync::{Arc, Weak};

use pharos_cluster::cpu_delay::{self, CpuDelay};
use pharos_cluster::health::ProblemSource;
use pharos_ingest::scrape::ScrapeMetrics;
use pharos_model::supervisor::Need;
use pharos_overload::{Deadlines, STEP};

use self::shedding::{Metrics, Shedding};
use crate::App;
use crate::connection_limit::ConnectionUsage;
use crate::write::sender_health::SenderHealth;

/// The status is updated once in this many steps.
const STATUS_EVERY: u64 = 4;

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
        drop(app);

        for step in 0_u64.. {
            pharos_tick::tick(STEP).await;
            let Some(app) = self.app.upgrade() else { return };
            let cluster = &app.node.cluster;

            shedding.step(&app);
            if app.node.member.is_some() {
                app.node.deadlines.set_grace(cluster.grace());
            }

            if step % STATUS_EVERY == 0 {
                cluster.set_problems(ProblemSource::Overload, Vec::from_iter(shedding.problem()));
                cluster.set_problems(ProblemSource::Scrapes, self.scrapes.hindrances());
                cluster.set_problems(ProblemSource::Senders, senders.check(app.receiver.check_cache()));
            }
        }
    }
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
