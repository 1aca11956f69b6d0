//! The script that checks what a dead man's switch receives while the bucket and then the quorum are lost.

use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use pharos_test_server::{TestServer, respond};
use serde_json::Value;

use super::stage::{Stage, retry};

const RULES: &str = "groups: [{name: g, interval: 1s, rules: [{alert: Watchdog, expr: vector(1)}]}]\n";
const WATCHDOG: &str = "Watchdog";
const NODE_MISSING: &str = "PharosNodeMissing";
/// The number of notifications that shows an alert to be repeated. Each takes at least a second.
const REPEATS: usize = 10;

pub(super) async fn watchdog(stage: &mut Stage<'_>) -> Result<()> {
    let webhook = Webhook::start().await;
    let all = stage.all();
    stage.configure_alerting("", RULES.to_owned(), webhook.config())?;
    stage.start_and_settle(&all).await?;
    webhook.wait_for_repeats(WATCHDOG).await?;

    stage.log_step("restart all nodes while the bucket is down");
    set_bucket_down(stage, true)?;
    stage.kill(&all).await;
    stage.start_and_settle(&all).await?;
    webhook.wait_for_repeats(WATCHDOG).await?;
    set_bucket_down(stage, false)?;

    stage.log_step("kill a majority");
    stage.kill(&all[1..]).await;
    webhook.wait_for_repeats(NODE_MISSING).await?;
    let before = webhook.count("firing", WATCHDOG);
    webhook.wait_for_repeats(NODE_MISSING).await?;
    stage.expect("heartbeats without a quorum", 0, webhook.count("firing", WATCHDOG) - before);

    stage.log_step("restart the majority");
    stage.start_and_settle(&all[1..]).await?;
    webhook.wait_for_repeats(WATCHDOG).await?;
    stage.expect("resolutions of the Watchdog", 0, webhook.count("resolved", WATCHDOG));
    Ok(())
}

fn set_bucket_down(stage: &Stage<'_>, is_down: bool) -> Result<()> {
    stage.environment.bucket.as_ref().context("this disaster needs --store=s3")?.set_down(is_down);
    Ok(())
}

/// A receiver that keeps its notifications.
struct Webhook {
    server: TestServer,
    notifications: Arc<Mutex<Vec<Value>>>,
}

impl Webhook {
    async fn start() -> Self {
        let notifications = Arc::<Mutex<Vec<Value>>>::default();
        let received = Arc::clone(&notifications);
        let server = TestServer::start_reading(move |_, body| {
            received.lock().expect("no holder panics").extend(serde_json::from_slice::<Value>(body));
            respond(200, "text/plain", "")
        });
        Self { server: server.await, notifications }
    }

    fn config(&self) -> String {
        format!(
            "route: {{receiver: r, group_by: [alertname], group_wait: 0s, group_interval: 1s, repeat_interval: 1s}}\n\
             receivers: [{{name: r, webhook_configs: [{{url: '{}'}}]}}]\n",
            self.server.url("/")
        )
    }

    fn count(&self, status: &str, alert: &str) -> usize {
        let matches = |body: &&Value| body["status"] == status && body["groupLabels"]["alertname"] == alert;
        self.notifications.lock().expect("no holder panics").iter().filter(matches).count()
    }

    async fn wait_for_repeats(&self, alert: &str) -> Result<()> {
        let before = self.count("firing", alert);
        let repeated = || async {
            let count = self.count("firing", alert) - before;
            if count >= REPEATS { Ok(()) } else { Err(format!("{count} of {REPEATS} arrived")) }
        };
        retry(&format!("receive notifications of {alert}"), repeated).await
    }
}
