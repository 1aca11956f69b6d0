//! The alerts benchmark: many alerts fire in many groups, their source resends them repeatedly, and a webhook receiver
//! is notified.

use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat, Utc};
use http_body_util::{BodyExt, Full};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::process::{Kind, Server};
use super::report::Figure;

/// The number of alerts per request, which matches the batch size of Prometheus.
const BATCH: usize = 256;
/// The pause between two rounds. A real source waits a minute, but the cost per alert is the same.
const PAUSE: Duration = Duration::from_secs(5);
/// The longest wait for the receiver to be notified of all alerts.
const NOTIFICATION_WAIT_MAX: Duration = Duration::from_secs(120);

/// The size of the alerts benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub alerts: usize,
    pub groups: usize,
    /// The number of times that the source resends the firing alerts.
    pub rounds: usize,
}

pub async fn run(root: &Path, plan: Plan) -> Result<Vec<Figure>> {
    let mut first = Figure::new("all alerts fire and are notified", "CPU-s");
    let mut again = Figure::new("a resent alert", "CPU-us");
    let mut memory = Figure::new("anonymous memory an alert", "bytes");
    for kind in [Kind::Pharos, Kind::Alertmanager] {
        if kind.program().is_none() {
            println!("{} is not installed: skipped", kind.name());
            continue;
        }
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let notified = Arc::new(AtomicUsize::new(0));
        let receiver = tokio::spawn(listen(listener, notified.clone()));
        let config = format!(
            "route: {{receiver: hook, group_by: [group], group_wait: 15s, group_interval: 5m, repeat_interval: 4h}}\n\
             receivers: [{{name: hook, webhook_configs: [{{url: 'http://{address}/'}}]}}]\n"
        );
        let server = match kind {
            Kind::Pharos => {
                let file = root.join("alertmanager.yml");
                std::fs::write(&file, config)?;
                Server::start(kind, root, "{}", &[&format!("--alertmanager.config.file={}", file.display())]).await?
            }
            _ => Server::start(kind, root, &config, &[]).await?,
        };
        // The alerts must start now. An alert older than `group_wait` would be notified at once, and the rest of its
        // group only minutes later.
        let since = Utc::now();
        let before = server.cpu_seconds()?;
        post_alerts(&server, plan, since).await?;
        let deadline = Instant::now() + NOTIFICATION_WAIT_MAX;
        while notified.load(Ordering::Relaxed) < plan.alerts {
            if Instant::now() > deadline {
                bail!("{} sent notifications for only {} alerts", kind.name(), notified.load(Ordering::Relaxed));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        tokio::time::sleep(PAUSE).await;
        let settled = server.cpu_seconds()?;
        first.values.insert(kind, settled - before);
        for _ in 0..plan.rounds {
            post_alerts(&server, plan, since).await?;
            tokio::time::sleep(PAUSE).await;
        }
        let cpu = (server.cpu_seconds()? - settled) * 1e6 / (plan.rounds * plan.alerts) as f64;
        again.values.insert(kind, cpu);
        memory.values.insert(kind, server.anonymous_bytes()? as f64 / plan.alerts as f64);
        if notified.load(Ordering::Relaxed) != plan.alerts {
            bail!("{} sent duplicate notifications", kind.name());
        }
        receiver.abort();
    }
    Ok(vec![first, again, memory])
}

/// Posts every alert as firing since `since`.
async fn post_alerts(server: &Server, plan: Plan, since: DateTime<Utc>) -> Result<()> {
    let shown = |time: DateTime<Utc>| time.to_rfc3339_opts(SecondsFormat::Millis, true);
    let starts = shown(since);
    let ends = shown(Utc::now() + chrono::Duration::seconds(300));
    let alert = |number: usize| {
        json!({
            "labels": {
                "alertname": "InstanceHasTooFewReplicas", "group": format!("group-{}", number % plan.groups),
                "instance": format!("host-{number}.example.org:9100"), "job": "node", "severity": "warning", "region": "eu-west-1",
            },
            "annotations": {"summary": format!("host-{number} has too few replicas"), "runbook_url": "https://example.org/runbook"},
            "startsAt": starts, "endsAt": ends, "generatorURL": "http://prometheus.example.org/graph?g0.expr=up",
        })
    };
    for from in (0..plan.alerts).step_by(BATCH) {
        let batch: Vec<Value> = (from..plan.alerts.min(from + BATCH)).map(alert).collect();
        server.post_json("/api/v2/alerts", &batch).await.context("posting alerts")?;
    }
    Ok(())
}

/// Serves a webhook that adds the number of alerts in each notification to `notified`.
async fn listen(listener: TcpListener, notified: Arc<AtomicUsize>) {
    while let Ok((stream, _)) = listener.accept().await {
        let notified = notified.clone();
        tokio::spawn(async move {
            let service = service_fn(|request: http::Request<hyper::body::Incoming>| {
                let notified = notified.clone();
                async move {
                    let body = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
                    let notification: Value = serde_json::from_slice(&body).unwrap_or_default();
                    notified.fetch_add(notification["alerts"].as_array().map_or(0, Vec::len), Ordering::Relaxed);
                    Ok::<_, Infallible>(http::Response::new(Full::<Bytes>::default()))
                }
            });
            let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
        });
    }
}
