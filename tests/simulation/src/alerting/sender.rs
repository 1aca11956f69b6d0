//! A Prometheus that sends the samples of its hosts by remote write. It repeats a request until it is acknowledged, so
//! one partition that cannot store samples holds back those of all partitions.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use pharos_ingest::receive::{ReceiverConfig, WriteError};
use pharos_ingest::remote_write::{Admission, RequestHeaders};
use pharos_model::TenantId;
use pharos_node::App;
use pharos_watch::Latest;
use prost::Message;
use tokio::sync::{oneshot, watch};

use super::plan::{FaultKind, Plan};
use super::process::Process;
use super::recorded;
use super::rule::{INSTANCES, Rule};
use crate::cluster::Violation;
use crate::host::BEGAN_MS;
use crate::network::Link;

pub(super) const PUSH_SECONDS: u64 = 15;
/// The external label that names the sender.
pub(super) const SOURCE_LABEL: &str = "site";
const SCRAPES_PER_REQUEST_MAX: usize = 4;
/// The defaults of Prometheus.
const TIMEOUT: Duration = Duration::from_secs(30);
const BACKOFF_MIN: Duration = Duration::from_millis(30);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Sender {
    /// The times of the scrapes that have been acknowledged.
    pub acknowledged: Vec<Duration>,
    /// The times of the scrapes that have not been acknowledged.
    queue: VecDeque<Duration>,
    next_scrape: Duration,
    /// How many of them are in the request that is being sent or repeated.
    batch: Option<usize>,
    request: Option<InFlight>,
    backoff: Duration,
    retry_at: Duration,
}

struct InFlight {
    deadline: Duration,
    link: watch::Receiver<Link>,
    response: oneshot::Receiver<Result<(), WriteError>>,
}

#[derive(Message)]
struct WriteRequest {
    #[prost(message, repeated, tag = "1")]
    series: Vec<Series>,
}

#[derive(Message)]
struct Series {
    #[prost(message, repeated, tag = "1")]
    labels: Vec<Label>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
}

#[derive(Message)]
struct Label {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(Message)]
struct Sample {
    #[prost(double, tag = "1")]
    value: f64,
    #[prost(int64, tag = "2")]
    timestamp: i64,
}

impl Sender {
    /// Scrapes the hosts when that is due, and returns whether a request has just been acknowledged.
    pub(super) fn advance(&mut self, now: Duration) -> Result<bool, Violation> {
        if now >= self.next_scrape {
            self.queue.push_back(self.next_scrape);
            self.next_scrape += Duration::from_secs(PUSH_SECONDS);
        }

        let Some(request) = &mut self.request else { return Ok(false) };
        let is_stored = match request.response.try_recv() {
            Ok(Ok(())) => true,
            Ok(Err(error)) if error.status().is_client_error() => return Err(format!("a push is rejected: {error}")),
            Err(_) if now < request.deadline && request.link.latest() != Link::Dead => return Ok(false),
            _ => false,
        };

        if is_stored {
            self.acknowledged.extend(self.queue.drain(..self.batch.take().unwrap_or_default()));
        }
        self.backoff = if is_stored { Duration::ZERO } else { (2 * self.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX) };
        self.retry_at = now + self.backoff;
        self.request = None;
        Ok(is_stored)
    }

    pub(super) fn is_ready(&self, now: Duration) -> bool {
        self.request.is_none() && !self.queue.is_empty() && now >= self.retry_at
    }

    /// Sends the oldest samples to a process that accepts requests.
    pub(super) fn send(&mut self, plan: &Plan, to: &Process, now: Duration) {
        let Some(app) = to.app().cloned() else { return };
        let scrapes = *self.batch.get_or_insert(self.queue.len().min(SCRAPES_PER_REQUEST_MAX));
        let series = self.queue.iter().take(scrapes).flat_map(|at| scrape(plan, &app, *at)).collect();
        let body = snap::raw::Encoder::new().compress_vec(&WriteRequest { series }.encode_to_vec());
        let body = body.expect("the request is small");

        let is_overloaded = plan.has_fault(FaultKind::Overloaded, now.as_secs());
        let (respond, response) = oneshot::channel();
        to.spawn(async move {
            let _others = if is_overloaded { take_all_places(&app).await } else { Vec::new() };
            drop(respond.send(Box::pin(write(app, body)).await));
        });
        self.request = Some(InFlight { deadline: now + TIMEOUT, link: to.host.link.subscribe(), response });
    }
}

/// Does what a process does when it has no memory for the body of another sender of the same tenant.
pub(super) fn refuse_another(process: &Process) {
    let Some(app) = process.app().cloned() else { return };
    process.spawn(async move { app.receiver.note_refusal(&TenantId::anonymous(), Duration::ZERO) });
}

/// Returns the requests of other senders that leave no place for a further one.
async fn take_all_places(app: &App) -> Vec<Admission> {
    let tenant = TenantId::anonymous();
    let mut requests = Vec::new();
    while requests.len() < ReceiverConfig::new(0).requests_in_flight_max
        && let Ok(request) = Admission::in_turn(&app.receiver, &tenant, RequestHeaders::default()).await
    {
        requests.push(request);
    }
    requests
}

/// Does what the route for remote write does.
async fn write(app: Arc<App>, body: Vec<u8>) -> Result<(), WriteError> {
    let tenant = TenantId::anonymous();
    let admission = Admission::in_turn(&app.receiver, &tenant, RequestHeaders::default()).await?;
    admission.with_rules(app.tenant_rules(&tenant)).write(body.into()).await.map(drop)
}

fn scrape(plan: &Plan, app: &App, at: Duration) -> Vec<Series> {
    let series = |metric: &str, rule: Rule, instance: usize, value: f64| {
        let instance = instance.to_string();
        let job = rule.name();
        let source = if plan.hosts_are_sources && rule == Rule::HostAbsent { &*instance } else { "edge" };
        let labels = [("__name__", metric), ("instance", &*instance), ("job", &*job), (SOURCE_LABEL, source)];
        let labels = labels.map(|(name, value)| Label { name: name.to_owned(), value: value.to_owned() }).into();
        Series { labels, samples: vec![Sample { value, timestamp: BEGAN_MS + at.as_millis() as i64 }] }
    };

    let mut all = Vec::new();
    for instance in 0..INSTANCES {
        let is_full = plan.has_symptom(Rule::DiskFull, instance, at);
        all.push(series("disk_full", Rule::DiskFull, instance, f64::from(is_full)));
        if !plan.has_symptom(Rule::HostAbsent, instance, at) {
            all.push(series("up", Rule::HostAbsent, instance, 1.0));
        }
    }
    if plan.sender_records {
        let samples = vec![Sample { value: recorded::VALUE, timestamp: recorded::slot(app, at) }];
        all.push(Series { samples, ..series(recorded::NAME, Rule::DiskFull, 0, 0.0) });
    }
    all
}
