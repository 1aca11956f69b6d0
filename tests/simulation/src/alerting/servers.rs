//! The HTTP servers that a node reaches: the scrape targets, and the webhook that receives notifications.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::header::CONTENT_TYPE;
use parking_lot::Mutex;
use pharos_http_client::SimulatedServers;
use serde::Deserialize;
use tokio::time::Instant;

use super::config::HEARTBEAT;
use super::plan::{FaultKind, Plan, State};
use super::rule::Rule;
use super::trace::{Alert, Heartbeat, Notification, Trace};
use crate::host::BEGAN_MS;

pub(super) const RECEIVER_URL: &str = "http://receiver.invalid/";
/// The rate of a counter while it grows.
const EVENTS_PER_SECOND: f64 = 10.0;

/// The servers as one machine sees them.
#[derive(Debug)]
pub(super) struct Servers {
    pub plan: Arc<Plan>,
    pub machine: usize,
    pub began: Instant,
    pub trace: Arc<Mutex<Trace>>,
}

#[derive(Deserialize)]
struct WebhookMessage {
    alerts: Vec<WebhookAlert>,
}

#[derive(Deserialize)]
struct WebhookAlert {
    status: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

impl SimulatedServers for Servers {
    fn respond(&self, url: &str, body: &[u8]) -> io::Result<http::Response<String>> {
        let at = self.began.elapsed();
        let text = if url == RECEIVER_URL {
            let message: WebhookMessage = serde_json::from_slice(body).expect("a webhook gets JSON");
            message.alerts.iter().for_each(|alert| self.receive(alert, at));
            String::new()
        } else if self.plan.has_fault(FaultKind::Starved { machine: self.machine }, at.as_secs()) {
            let watching = target_of(url).map(|(rule, instance)| rule.alert(instance));
            self.trace.lock().starved.extend(watching.map(|alert| (at.as_secs(), alert)));
            return Err(io::ErrorKind::OutOfMemory.into());
        } else {
            self.exposition(url, at).ok_or(io::ErrorKind::ConnectionRefused)?
        };
        http::Response::builder().header(CONTENT_TYPE, "text/plain; version=0.0.4").body(text).map_err(io::Error::other)
    }
}

/// Returns the job and the instance of a target.
fn target_of(url: &str) -> Option<(Rule, usize)> {
    let mut path = url.rsplit('/');
    let instance = path.next()?.parse().ok()?;
    let job = path.next()?;
    let rule = Rule::ALL.into_iter().find(|rule| rule.name() == job)?;
    Some((rule, instance))
}

impl Servers {
    /// Returns `None` if the target cannot be reached.
    fn exposition(&self, url: &str, at: Duration) -> Option<String> {
        let (rule, instance) = target_of(url)?;
        if self.plan.state(self.machine, at) == State::CutOff {
            return None;
        }

        let has_symptom = self.plan.has_symptom(rule, instance, at);
        let with_symptom = self.plan.time_with_symptom(rule, instance, at);
        let events = |time: Duration| time.as_secs_f64() * EVENTS_PER_SECOND;
        Some(match rule {
            Rule::TargetDown | Rule::TargetStaysDown | Rule::TargetMostlyDown if has_symptom => return None,
            Rule::ManyErrors => format!("errors_total {}\n", events(with_symptom)),
            Rule::LowTraffic => format!("requests_total {}\n", events(at - with_symptom)),
            Rule::SeriesAbsent if !has_symptom => "feature 1\n".to_owned(),
            Rule::Degraded => format!("degraded {}\nmaintenance {}\n", u8::from(has_symptom), u8::from(instance == 0)),
            _ => "other 1\n".to_owned(),
        })
    }

    fn receive(&self, WebhookAlert { status, labels, annotations }: &WebhookAlert, at: Duration) {
        let name = labels["alertname"].clone();
        let is_firing = status == "firing";
        let machine = self.machine;
        let second = at.as_secs();
        let mut trace = self.trace.lock();

        if name == HEARTBEAT && is_firing {
            let evaluated: u64 = annotations["evaluated"].parse().expect("the annotation is a time");
            trace.heartbeats.push(Heartbeat { second, evaluated: evaluated - BEGAN_MS as u64 / 1000 });
        } else {
            let subject = ["instance", "address", "rule_group"].iter().find_map(|label| labels.get(*label));
            let alert = Alert { name, subject: subject.cloned().unwrap_or_default() };
            trace.notifications.push(Notification { second, machine, alert, is_firing });
        }
    }
}
