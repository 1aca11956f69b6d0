//! Ends the start of a node once its replicas have caught up and its rules are loaded. It serves requests meanwhile, but
//! reports that it is not ready.
//!
//! Invariant: a node that has become ready does not wait again, so an outage cannot take all nodes out of a load
//! balancer.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::supervisor::Need;
use tokio::time::timeout;
use tracing::warn;

use crate::App;

/// Maximum time for which loading the rules keeps a node from being ready.
const RULES_WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) async fn start(app: &Arc<App>) {
    // A node that is only an Alertmanager must work without its peers.
    if app.node.member.is_none() || app.flags.node.is_only_alertmanager {
        return finish(app, app.tenants.loaded()).await;
    }
    app.tasks.spawn("readiness", Need::Vital, app.clone(), |app| async move {
        if !app.node.cluster.catch_up().await {
            warn!("some replicas cannot catch up for lack of a quorum or of disk space, so the node stops waiting");
        }
        // The configuration may have changed while the node was down.
        app.apply_document_change().await;
        let loading = async {
            app.kubernetes.loaded().await;
            app.tenants.loaded().await;
        };
        finish(&app, loading).await;
    });
}

async fn finish(app: &App, loading: impl Future<Output = ()>) {
    if timeout(RULES_WAIT_MAX, loading).await.is_err() {
        warn!(waited = ?RULES_WAIT_MAX, "some rules are still being loaded, so the node stops waiting");
    }
    app.node.cluster.set_started();
}
