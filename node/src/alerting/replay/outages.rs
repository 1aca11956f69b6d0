//! Copies the outages that have ended to the metadata, because the gaps of nodes are forgotten after minutes.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_model::{Layout, Periods, TenantId, TimeRange};
use pharos_rules::gap::times::RELAPSE_MS;
use tracing::debug;

use crate::App;

const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// Returns all outages, including those that are not recorded yet.
pub fn known(app: &App) -> Periods {
    let mut outages = app.node.meta().outages();
    outages.insert_all(recent(app));
    outages
}

fn recent(app: &App) -> Vec<TimeRange> {
    let gaps = app.node.gaps_of(&TenantId::anonymous(), || Layout::all(app.node.cluster.partitions()));
    gaps.iter().filter(|gap| gap.is_lasting()).map(|gap| TimeRange::new(gap.from_ms, gap.to_ms)).collect()
}

/// Starts the task, which runs until the node shuts down.
pub(crate) fn start(app: &Arc<App>) {
    app.tasks.spawn("outages", Need::Optional, Arc::clone(app), run);
}

async fn run(app: Arc<App>) {
    let cluster = &app.node.cluster;
    loop {
        pharos_tick::tick(CHECK_INTERVAL).await;
        if !cluster.meta_group().status().is_leader {
            continue;
        }

        for outage in recent(&app) {
            // By then, no relapse can extend the gap, and peers have told whether they worked meanwhile.
            let is_new =
                outage.end_ms + 2 * RELAPSE_MS <= app.clock.now_ms() && app.node.meta().outages().insert(outage);
            if is_new && let Err(error) = app.node.meta().record_outage(outage).await {
                debug!(error = with_causes(&error), "cannot record an outage, retrying");
            }
        }
    }
}
