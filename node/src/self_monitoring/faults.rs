//! Finds the problems of the cluster status that last, so that those without an alert of their own are notified too.

use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::controller::Imbalance;
use pharos_cluster::status::ClusterStatus;
use pharos_model::supervisor::Need;

use crate::App;

const INTERVAL: Duration = Duration::from_secs(60);
/// The number of checks in a row that must find a fault. A restart is over sooner.
const CHECKS_MIN: u32 = 10;

pub(crate) fn start(app: &Arc<App>) {
    if !app.flags.self_monitoring || app.flags.node.is_query_node() {
        return;
    }

    app.tasks.spawn("lasting-faults", Need::Optional, Arc::clone(app), watch);
}

async fn watch(app: Arc<App>) {
    let mut checks = 0;
    loop {
        pharos_tick::tick(INTERVAL).await;
        let status = app.node.cluster_status().await;
        let found = faults(ClusterStatus { auth_problems: app.auth.problems(app.clock.now_ms()), ..status });
        checks = if found.is_empty() { 0 } else { checks + 1 };
        *app.node.lasting_faults.lock() = if checks >= CHECKS_MIN { found } else { Vec::new() };
    }
}

/// Returns the problems without the planned work, which may take hours after a node has been added or drained.
fn faults(mut status: ClusterStatus) -> Vec<String> {
    status.left = Imbalance::default();
    status.partitions.iter_mut().for_each(|partition| partition.moving = None);
    status.nodes.iter_mut().for_each(|node| node.replicas_catching_up = 0);
    if status.era_obstacle().is_none() {
        status.next_era = None;
    }
    status.problems()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn planned_work_is_no_fault() {
        let status = |is_alive: bool| -> ClusterStatus {
            let node = json!({
                "id": "1000000000000000", "state": "active", "since_ms": 0, "zone": "", "peer": "", "http": "",
                "alive": is_alive, "leaders": 0, "replicas": 0, "coming": 1, "replicas_catching_up": 1,
            });
            let status = json!({
                "cluster": {"id": "", "partitions": 1}, "revision": 1, "nodes": [node], "nodes_removed": 0,
                "metadata": {"leader": "1000000000000000", "voters": []}, "partitions": [], "drains": [],
                "left": {"replicas": 2, "leaders": 1},
            });
            serde_json::from_value(status).unwrap()
        };
        assert_eq!(status(true).problems().len(), 2);
        assert!(faults(status(true)).is_empty());
        assert_eq!(faults(status(false)), ["Node 10000000 is down or unreachable."]);
    }
}
