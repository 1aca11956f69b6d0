//! The main loop of a running server, and the order in which its components shut down.

use std::time::Duration;

use pharos_model::Feature;
use pharos_watch::Latest;
use tokio::time::MissedTickBehavior;
use tracing::{info, warn};

use crate::config::Followed;
use crate::signals::Request;
use crate::{App, StartError, cluster_move};

/// Handles signals and document changes until a signal, an HTTP request, a WAL failure or the node's removal stops the
/// node.
pub async fn run_until_stopped(app: &App, mut next_signal: impl AsyncFnMut() -> Request) -> Result<(), StartError> {
    let mut documents = app.node.meta().documents();
    let mut topology = app.node.meta().topology();
    let mut followed = Followed::default();
    let mut looks = tokio::time::interval(app.flags.config_auto_reload.unwrap_or(Duration::MAX));
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut moving = Box::pin(cluster_move::wanted(&app.node, &app.flags.node));

    loop {
        app.apply_document_change().await;
        let awaits_upgrade = !app.node.cluster.supports(Feature::SharedRules);
        Box::pin(app.follow_cluster(&mut followed)).await;
        app.follow_limits();
        app.node.follow_drop_rules();
        app.views.follow();
        app.alertmanager.follow(&documents.latest());

        tokio::select! {
            Ok(()) = documents.changed() => {}
            Ok(()) = topology.changed() => {}
            // A raised protocol version takes effect only some time after the topology has it.
            () = pharos_tick::tick(Duration::from_secs(1)), if awaits_upgrade => {}
            _ = looks.tick(), if app.flags.config_auto_reload.is_some() => app.reload_if_changed().await,
            request = next_signal() => match request {
                Request::Shutdown => return Ok(()),
                // A failed reload has been logged; the old configuration stays.
                Request::Reload => { let _ = app.reload().await; }
            },
            () = app.stop.cancelled() => { warn!("Received termination request via web service, exiting gracefully..."); return Ok(()); }
            reason = app.node.log_failed() => return Err(StartError::Log(reason)),
            error = app.node.store_is_newer() => return Err(error.into()),
            through = &mut moving => return Err(StartError::Moving(through)),
            () = app.node.removed() => return Err(StartError::Removed),
        }
    }
}

/// Stops scraping and transfers this node's leaderships. The node reports that it is not ready, but still serves
/// requests.
pub async fn stop_accepting(app: &App) {
    app.node.set_stopping();
    app.stop.cancel();
    // Stop rules before scraping, or they would see the scraped series as missing.
    info!("Stopping rule manager...");
    tokio::join!(app.rules.manager().stop(), app.tenants.stop_rules(), app.tasks.shutdown());
    let leaving = async {
        info!("Stopping scrape manager...");
        if let Some(scraping) = app.scraping.lock().await.take() {
            scraping.finish().await;
        }
        info!("Stopping remote write...");
        app.remote_write.finish().await;
        app.node.leave().await;
    };
    // These run concurrently, so that an unresponsive Alertmanager does not delay the leadership transfer.
    tokio::join!(leaving, app.alertmanagers.finish(), app.alertmanager.finish(), app.tenants.finish());
    app.alertmanager.finish_history().await;
}
