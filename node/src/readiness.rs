//! Ends the start of a node once its replicas have caught up and its rules are loaded. It serves requests meanwhile, but
//! reports that it is not ready.
//!
//! Invariant: a node waits only for a leader that is serving, and never again once it has caught up. An outage therefore
//! cannot take all nodes out of a load balancer.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::node::RaftNode;
use pharos_model::supervisor::Need;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::App;

/// Maximum time for which loading the rules keeps a node from being ready.
const RULES_WAIT_MAX: Duration = Duration::from_secs(120);
/// A node that was ready without a quorum stays so for this long while it catches up. It exceeds the wait for a leader.
const LATE_CATCH_UP_MAX: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn start(app: &Arc<App>) {
    // A node that is only an Alertmanager must work without its peers.
    if app.node.member.is_none() || app.flags.node.is_only_alertmanager {
        return finish(app, app.tenants.loaded()).await;
    }

    app.tasks.spawn("readiness", Need::Vital, app.clone(), |app| async move {
        let mut has_caught_up = app.node.cluster.catch_up().await;
        if !has_caught_up {
            warn!("some replicas cannot catch up for lack of a quorum or of disk space, so the node stops waiting");
        }

        // The configuration may have changed while the node was down.
        app.apply_document_change().await;
        let loading = async {
            app.kubernetes.loaded().await;
            app.tenants.loaded().await;
        };
        finish(&app, loading).await;

        while !has_caught_up {
            sleep(RETRY_PAUSE).await;
            has_caught_up = catch_up_late(&app.node.cluster).await;
        }
    });
}

/// Tries again, because the node may only have been cut off at its start. It is not ready during a long catch-up.
async fn catch_up_late(cluster: &RaftNode) -> bool {
    let mut catching_up = pin!(cluster.catch_up());
    if let Ok(has_caught_up) = timeout(LATE_CATCH_UP_MAX, &mut catching_up).await {
        return has_caught_up;
    }
    cluster.set_starting(true);
    let has_caught_up = catching_up.await;
    cluster.set_starting(false);
    has_caught_up
}

async fn finish(app: &App, loading: impl Future<Output = ()>) {
    if timeout(RULES_WAIT_MAX, loading).await.is_err() {
        warn!(waited = ?RULES_WAIT_MAX, "some rules are still being loaded, so the node stops waiting");
    }
    app.node.cluster.set_starting(false);
}
