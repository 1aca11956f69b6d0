//! Fetches the reports of the other nodes and renews the plan: regularly, and at once when a write waits for it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use pharos_model::NodeId;
use pharos_replica::peers::{Handlers, client, rejected};
use pharos_replica::{empty_message, peer_request};
use pharos_watch::Latest;
use tokio::task::JoinError;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::report::Report;
use super::{MemoryGuard, counts, existing};

/// The shortest and the longest pause between two measurements.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// While every node uses less than this part of its budget, reports are exchanged only this often. A sudden growth
/// reaches the ceiling of its partition, and then asks for an exchange.
const AMPLE_BELOW: f64 = 0.5;
const AMPLE_PAUSE: Duration = Duration::from_secs(5);
/// Timeout for a peer's report. Its previous report is used if it does not respond.
const REPORT_MAX: Duration = Duration::from_secs(1);

/// Asks a node to measure its heads.
struct ReportRequest;
empty_message!(ReportRequest);
peer_request!(ReportRequest: Call(MemoryReport) -> Report);

impl MemoryGuard {
    /// Renews the plan until the future is dropped. Fails if a measurement panics.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, Result<(), JoinError>> {
        Box::pin(async move {
            let mut next_exchange = Instant::now();
            let mut is_wanted = false;
            loop {
                let mut reports = Vec::new();
                if is_wanted || Instant::now() >= next_exchange || !self.has_ample_room() {
                    next_exchange = pharos_tick::next_tick(AMPLE_PAUSE);
                    self.rounds.send_modify(|rounds| rounds.begun += 1);
                    reports = self.fetch_reports().await;
                }
                let guard = Arc::clone(&self);
                pharos_blocking::spawn(move || guard.measure(reports)).await?;
                self.rounds.send_modify(|rounds| rounds.finished = rounds.begun);
                let earliest = Instant::now() + PAUSE_MIN;
                is_wanted = timeout_at(pharos_tick::next_tick(PAUSE_MAX), self.wanted.notified()).await.is_ok();
                sleep_until(earliest).await;
            }
        })
    }

    /// Starts serving reports, lookups and counts of series to other nodes.
    pub(crate) fn serve_peers(self: &Arc<Self>, handlers: &Handlers) {
        handlers.serve_call(self, |guard, ReportRequest| async move {
            pharos_blocking::spawn(move || guard.measure(Vec::new()))
                .await
                .map_err(|panicked| rejected(panicked.to_string()))
        });
        counts::serve_peers(handlers, &self.local);
        existing::serve_peers(handlers, self);
    }

    fn has_ample_room(&self) -> bool {
        let plan = self.plan();
        plan.ratio() < AMPLE_BELOW
            && plan.covers(self.local.cluster.meta().topology().latest().current_members().count())
    }

    async fn fetch_reports(&self) -> Vec<(NodeId, Report)> {
        let cluster = &self.local.cluster;
        let topology = cluster.meta().topology().latest();
        let others = topology.current_members().map(|member| member.spec.id).filter(|node| *node != cluster.node_id());
        let alive = self.liveness.filter_alive(others);
        join_all(alive.into_iter().map(|node| self.fetch_report(node))).await.into_iter().flatten().collect()
    }

    async fn fetch_report(&self, node: NodeId) -> Option<(NodeId, Report)> {
        Some((node, client::call(&**self.liveness.peers(), node, &ReportRequest, REPORT_MAX).await.ok()?))
    }
}
