//! Feeds the [`Controller`] with the lateness of scrapes and rules and with the use of the CPU, applies its decisions to
//! the gates of requests, and reports what they shed.

use std::time::Duration;

use pharos_model::metrics;
use pharos_overload::{Activity, Controller, CpuTimes, CpuUse, Decision, LATE, Observation, STEP, machine_id};
use prometheus::{Gauge, IntCounterVec, IntGauge, Registry};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::App;
use crate::query_threads::thread_role;

/// The CPU times are read only from this lateness on, after such a slow step, or for a peer, so that a healthy cluster does
/// not pay for that.
const MEASURED_LATENESS_MIN: f64 = LATE / 2.0;
const SLOW_STEP: Duration = STEP.saturating_mul(2);
/// The status shows for this long that a request was shed.
const SHED_SHOWN_FOR: Duration = Duration::from_secs(15);
/// It also shows that requests are held back, once that has lasted longer than the aftermath of one late scrape.
const HELD_BACK_SHOWN_AFTER: Duration = Duration::from_secs(60);

/// The kinds of requests, as the label of the metric and in the status.
const KINDS: [(&str, &str); 4] =
    [("query", "queries"), ("lookup", "lookups"), ("fragment", "the queries of other nodes"), ("push", "pushes")];

#[derive(Clone, Debug)]
pub(super) struct Metrics {
    lateness: Gauge,
    level: IntGauge,
    shed: IntCounterVec,
}

impl Metrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "The largest part of its interval or timeout that a current scrape or rule evaluation has used up.";
        let lateness = metrics::register(registry, Gauge::new("pharos_overload_lateness_ratio", help)?)?;
        let help =
            "How far the node holds back requests for its scrapes and rules: queries from 1, and pushes from 7 to 11.";
        let level = metrics::gauge(registry, "pharos_overload_level", help)?;
        let help = "Requests that were refused or canceled because the node is overloaded.";
        let shed = metrics::counters(registry, "pharos_overload_shed_requests_total", help, &["kind"])?;
        for (kind, _) in KINDS {
            shed.with_label_values(&[kind]).reset();
        }
        Ok(Self { lateness, level, shed })
    }
}

#[derive(Debug)]
pub(super) struct Shedding {
    controller: Controller,
    stepped_at: Instant,
    machine: Option<String>,
    cpu_times: Option<CpuTimes>,
    holds_back_since: Option<Instant>,
    /// When a request of each of the [`KINDS`] was last shed.
    last_shed: [Option<Instant>; 4],
    /// Whether the last one was shed for scrapes or rules, and not because of a full queue.
    was_shed_for_cpu: bool,
    metrics: Metrics,
}

impl Shedding {
    pub(super) fn new(metrics: Metrics) -> Self {
        Self {
            controller: Controller::default(),
            stepped_at: Instant::now(),
            machine: machine_id(),
            cpu_times: None,
            holds_back_since: None,
            last_shed: [None; 4],
            was_shed_for_cpu: false,
            metrics,
        }
    }

    pub(super) fn step(&mut self, app: &App) {
        let elapsed = std::mem::replace(&mut self.stepped_at, Instant::now()).elapsed();
        let observed = self.observe(app, elapsed);
        let decision = self.controller.advance(observed, elapsed);
        app.node.cluster.set_needs_cpu_on(self.machine.as_ref().filter(|_| decision.needs_help).cloned());
        let shed = [
            app.engine.throttle(&decision),
            app.lookups.throttle(decision.queries),
            app.node.worker.throttle(decision.queries),
            app.receiver.throttle(decision.pushes),
        ];

        self.record(observed, decision, shed);
    }

    fn observe(&mut self, app: &App, elapsed: Duration) -> Observation {
        let lateness = app.node.deadlines.take_lateness();
        let peer_needs_help = self.machine.as_ref().is_some_and(|machine| app.node.cluster.peer_needs_cpu_on(machine));
        let is_suspect = lateness >= MEASURED_LATENESS_MIN || elapsed >= SLOW_STEP || peer_needs_help;
        let measures = is_suspect && app.node.host.has_own_process();
        let activity = Activity {
            elapsed,
            queries_running: app.engine.take_busy() + app.lookups.take_busy() + app.node.worker.take_busy(),
            pushes_computing: app.receiver.take_computing_time(),
        };

        let earlier = self.cpu_times.take();
        self.cpu_times = measures.then(|| CpuTimes::of_process(thread_role));
        let (lacks_cpu, used) = match (&self.cpu_times, &earlier) {
            (Some(now), Some(earlier)) => {
                (now.lacks_cpu_since(earlier), CpuUse::estimate(now.running_since(earlier), activity))
            }
            _ => (false, CpuUse::default()),
        };
        Observation { lateness, lacks_cpu, used, peer_needs_help }
    }

    fn record(&mut self, observed: Observation, decision: Decision, shed: [u64; 4]) {
        let now = Instant::now();
        let has_held_back = self.holds_back_since.is_some() || decision.level > 0;
        match (self.holds_back_since, decision.level > 0) {
            (None, true) => {
                warn!("holding back requests, because scrapes or rules are late for lack of CPU");
                self.holds_back_since = Some(now);
            }
            (Some(_), false) => {
                info!("no longer holding back requests");
                self.holds_back_since = None;
            }
            _ => {}
        }

        self.metrics.lateness.set(observed.lateness);
        self.metrics.level.set(decision.level as i64);
        for (((kind, _), last_shed), count) in KINDS.into_iter().zip(&mut self.last_shed).zip(shed) {
            if count > 0 {
                self.metrics.shed.with_label_values(&[kind]).inc_by(count);
                *last_shed = Some(now);
                self.was_shed_for_cpu = has_held_back;
            }
        }
    }

    /// Returns the problem for the status.
    pub(super) fn problem(&self) -> Option<String> {
        let recent = KINDS.into_iter().zip(self.last_shed);
        let recent = recent.filter(|(_, last_shed)| last_shed.is_some_and(|at| at.elapsed() < SHED_SHOWN_FOR));
        let shed = recent.map(|((_, name), _)| name).collect::<Vec<_>>().join(" and ");

        let cause = "because scrapes or rules are late for lack of CPU";
        if shed.is_empty() {
            let has_lasted = self.holds_back_since.is_some_and(|since| since.elapsed() >= HELD_BACK_SHOWN_AFTER);
            return has_lasted.then(|| format!("delays requests, {cause}"));
        }
        let cause = if self.was_shed_for_cpu { cause } else { "because more arrive than it can serve" };
        Some(format!("sheds {shed}, {cause}"))
    }
}
