//! Watches whether the node keeps up with its scrapes and senders, and reports in the cluster status where it does not.

use std::sync::{Arc, Weak};
use std::time::Duration;

use pharos_cluster::health::ProblemSource;
use pharos_ingest::scrape::ScrapeMetrics;
use pharos_model::supervisor::Need;

use crate::App;
use crate::connection_limit::ConnectionUsage;
use crate::write::sender_health::SenderHealth;

const STEP: Duration = Duration::from_millis(500);
/// The senders are checked once in this many steps.
const SENDERS_EVERY: u64 = 4;

#[derive(Clone, Debug)]
pub(crate) struct LoadMonitor {
    app: Weak<App>,
    connections: ConnectionUsage,
    scrapes: ScrapeMetrics,
}

impl LoadMonitor {
    pub(crate) fn start(app: &Arc<App>, connections: ConnectionUsage, scrapes: ScrapeMetrics) {
        let monitor = Self { app: Arc::downgrade(app), connections, scrapes };
        app.tasks.spawn("load", Need::Optional, monitor, Self::run);
    }

    async fn run(self) {
        let Some(app) = self.app.upgrade() else { return };
        let mut senders = SenderHealth::new(self.connections, app.memory_shares.series_cache, &app.memory);
        drop(app);

        for step in 0_u64.. {
            pharos_tick::tick(STEP).await;
            let Some(app) = self.app.upgrade() else { return };
            let cluster = &app.node.cluster;

            cluster.set_problems(ProblemSource::Scrapes, self.scrapes.hindrances());
            if step % SENDERS_EVERY == 0 {
                cluster.set_problems(ProblemSource::Senders, senders.check(app.receiver.check_cache()));
            }
        }
    }
}
