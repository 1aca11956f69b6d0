//! Tests with scripted Alertmanagers, on a runtime with paused time.

use std::collections::VecDeque;
use std::time::Duration;

use async_trait::async_trait;
use pharos_model::{Clock, TimestampMs};
use prometheus::Registry;
use tokio::time::Instant;

use super::testing::{batch, firing, over};
use super::*;
use crate::notifier::Alert;

const MINUTE: i64 = 60_000;

/// A clock that follows the runtime's time.
#[derive(Debug)]
struct RuntimeClock(Instant);

impl Clock for RuntimeClock {
    fn now_ms(&self) -> TimestampMs {
        self.0.elapsed().as_millis() as TimestampMs
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }
}

/// Returns the scripted responses, and 200 after those. Each request takes one second.
#[derive(Debug, Default)]
struct Scripted {
    responses: Mutex<VecDeque<Result<u16, String>>>,
    /// The requests so far, each with its destination and alerts. Resolved alerts end in `-`.
    requests: Mutex<Vec<String>>,
}

impl Scripted {
    fn responding(responses: impl IntoIterator<Item = Result<u16, &'static str>>) -> Arc<Self> {
        let responses = responses.into_iter().map(|response| response.map_err(str::to_owned)).collect();
        Arc::new(Self { responses: Mutex::new(responses), ..Self::default() })
    }

    fn requests(&self) -> Vec<String> {
        self.requests.lock().drain(..).collect()
    }
}

#[async_trait]
impl Post for Scripted {
    async fn post(&self, url: &str, body: Vec<u8>) -> Result<u16, String> {
        let alerts: Vec<serde_json::Value> = serde_json::from_slice(&body).unwrap();
        let shown = |alert: &serde_json::Value| {
            let labels: Vec<&str> =
                alert["labels"].as_object().unwrap().values().map(|value| value.as_str().unwrap()).collect();
            let is_resolved = alert["endsAt"].as_str().unwrap() < "1970-01-01T00:00:10";
            format!("{}{}", labels.join("/"), if is_resolved { "-" } else { "" })
        };
        let alerts: Vec<String> = alerts.iter().map(shown).collect();
        self.requests.lock().push(format!("{url}: {}", alerts.join(" ")));
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.responses.lock().pop_front().unwrap_or(Ok(200))
    }
}

struct Fixture {
    manager: NotifierManager,
    registry: Registry,
}

impl Fixture {
    fn new(change: impl FnOnce(&mut Options)) -> Self {
        let registry = Registry::new();
        let clock = Arc::new(RuntimeClock(Instant::now()));
        let mut options =
            Options { queue_capacity: 10, batch_size: 2, drains: true, is_dry_run: false, resend_delay_ms: MINUTE };
        change(&mut options);
        let metrics = Metrics::register(&registry, options.queue_capacity).unwrap();
        let supervisor = Supervisor::register(&registry, clock.clone(), tokio::time::sleep).unwrap();
        Self { manager: NotifierManager::new(options, clock, supervisor, metrics), registry }
    }

    fn send_to(&self, post: &Arc<Scripted>, urls: &[&str]) {
        self.manager.apply(recipients([(post, urls)]));
    }

    fn notify(&self, slot: TimestampMs, alerts: impl IntoIterator<Item = Alert>) {
        self.manager.notify(Arc::new(batch(slot, alerts)));
    }

    /// Returns the values of `prometheus_notifications_NAME` by Alertmanager.
    fn metric(&self, name: &str) -> Vec<(String, f64)> {
        let families = self.registry.gather();
        let of_name = families.iter().filter(|family| family.name().ends_with(&format!("_notifications_{name}")));
        let metrics = of_name.flat_map(|family| family.get_metric());
        metrics
            .map(|metric| {
                let url = metric.get_label().first().map_or(String::new(), |label| label.value().to_owned());
                (url, metric.get_counter().get_value() + metric.get_gauge().get_value())
            })
            .collect()
    }

    #[track_caller]
    fn check(&self, name: &str, value: f64) {
        assert_eq!(self.metric(name), [("a".to_owned(), value)], "{name}");
    }
}

fn recipients<'a>(sets: impl IntoIterator<Item = (&'a Arc<Scripted>, &'a [&'a str])>) -> Recipients {
    let set = |(post, urls): (&Arc<Scripted>, &[&str])| RecipientSet {
        relabel: None,
        post: post.clone(),
        urls: urls.iter().map(|url| (*url).to_owned()).collect(),
    };
    Recipients {
        external_labels: LabelSet::empty(),
        relabel: Relabel(Arc::new(|_| true)),
        sets: sets.into_iter().map(set).collect(),
    }
}

fn alerts(names: &str) -> impl Iterator<Item = Alert> {
    names.split(' ').map(|name| firing(name, &[]))
}

/// Advances the time by slightly more than `seconds`, so that all work that is due by then has run.
async fn wait(seconds: u64) {
    tokio::time::sleep(Duration::from_millis(seconds * 1000 + 500)).await;
}

#[tokio::test(start_paused = true)]
async fn alerts_are_sent_in_batches_to_each_alertmanager() {
    let fixture = Fixture::new(|_| {});
    let post = Scripted::responding([]);
    fixture.send_to(&post, &["a", "b", "a"]);
    fixture.notify(0, alerts("A B C"));
    wait(2).await;
    let mut requests = post.requests();
    requests.sort();
    assert_eq!(requests, ["a: A B", "a: C", "b: A B", "b: C"]);
    let of_both = |value| [("a".to_owned(), value), ("b".to_owned(), value)];
    assert_eq!(fixture.metric("sent_total"), of_both(3.0));
    assert_eq!(fixture.metric("dropped_total"), of_both(0.0));
    assert_eq!(fixture.metric("alertmanagers_discovered"), [(String::new(), 2.0)]);
}

#[tokio::test(start_paused = true)]
async fn a_request_is_made_once_more_where_that_may_help() {
    for (responses, requests, sent) in [
        ([Err("reset"), Ok(200)], 2, true),
        ([Ok(503), Ok(202)], 2, true),
        ([Ok(503), Ok(500)], 2, false),
        ([Ok(400), Ok(200)], 1, false),
        ([Ok(302), Ok(200)], 1, false),
    ] {
        let fixture = Fixture::new(|_| {});
        let post = Scripted::responding(responses);
        fixture.send_to(&post, &["a"]);
        fixture.notify(0, alerts("A"));
        wait(5).await;
        assert_eq!(post.requests().len(), requests, "{responses:?}");
        fixture.check("sent_total", f64::from(u8::from(sent)));
        fixture.check("errors_total", f64::from(u8::from(!sent)));
        fixture.check("dropped_total", f64::from(u8::from(!sent)));
        fixture.check("retried_total", (requests - 1) as f64);
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_state_is_not_sent_again_after_a_newer_one() {
    let fixture = Fixture::new(|_| {});
    let post = Scripted::responding([Err("reset")]);
    fixture.send_to(&post, &["a"]);
    fixture.notify(0, alerts("A B"));
    wait(0).await;
    fixture.notify(1, [over("A", &[], 1), firing("B", &[])]);
    wait(5).await;
    assert_eq!(post.requests(), ["a: A B", "a: B", "a: A-"]);
    fixture.check("dropped_total", 0.0);
}

#[tokio::test(start_paused = true)]
async fn alerts_that_expire_in_the_queue_are_dropped() {
    let failures = (0..100).map(|_| Err("timeout"));
    let fixture = Fixture::new(|options| options.batch_size = 1);
    let post = Scripted::responding(failures);
    fixture.send_to(&post, &["a"]);
    // The alerts expire after ten seconds, and sending each takes three.
    fixture.notify(10_000 - 4 * MINUTE, alerts("A B C D E F"));
    wait(60).await;
    assert_eq!(post.requests(), ["a: A", "a: A", "a: B", "a: B", "a: C", "a: C", "a: D"]);
    fixture.check("errors_total", 3.0);
    fixture.check("dropped_total", 6.0);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_drops_the_oldest() {
    let fixture = Fixture::new(|options| options.queue_capacity = 2);
    let post = Scripted::responding([]);
    fixture.send_to(&post, &["a"]);
    fixture.notify(0, alerts("A B C D"));
    fixture.check("queue_length", 2.0);
    wait(5).await;
    assert_eq!(post.requests(), ["a: C D"]);
    fixture.check("dropped_total", 2.0);
    fixture.check("queue_length", 0.0);
}

#[tokio::test(start_paused = true)]
async fn a_reload_keeps_queued_alerts() {
    let fixture = Fixture::new(|_| {});
    let before = Scripted::responding([]);
    let after = Scripted::responding([]);
    fixture.send_to(&before, &["a", "b"]);
    fixture.notify(0, alerts("A B C"));
    wait(0).await;
    assert_eq!(before.requests().len(), 2);
    let other = Scripted::responding([]);
    fixture.manager.apply(recipients([(&other, &["c"][..]), (&after, &["a"][..])]));
    wait(5).await;
    assert_eq!(after.requests(), ["a: C"], "on the way that is configured now");
    assert_eq!(before.requests(), ["b: C"], "what waits for one that is gone");
    fixture.notify(1, alerts("A B C"));
    wait(5).await;
    assert_eq!(other.requests(), ["c: A B", "c: C"], "a new one is told of all that fires");
    assert!(after.requests().is_empty() && before.requests().is_empty());
    let of_metrics: Vec<String> = fixture.metric("sent_total").into_iter().map(|(url, _)| url).collect();
    assert_eq!(of_metrics, ["a", "c"]);
}

#[tokio::test(start_paused = true)]
async fn the_end_waits_for_queues_but_not_for_ever() {
    let fixture = Fixture::new(|_| {});
    let post = Scripted::responding([]);
    fixture.send_to(&post, &["a"]);
    fixture.notify(0, alerts("A B C"));
    fixture.manager.finish().await;
    assert_eq!(post.requests(), ["a: A B", "a: C"]);

    let dead = Scripted::responding((0..100).map(|_| Err("refused")));
    let fixture = Fixture::new(|_| {});
    fixture.send_to(&dead, &["a", "b", "c"]);
    fixture.notify(0, alerts("A B C D E F G H I J"));
    let started = Instant::now();
    fixture.manager.finish().await;
    assert_eq!(started.elapsed(), send_loop::DRAIN_MAX);
    let dropped: f64 = fixture.metric("dropped_total").into_iter().map(|(_, value)| value).sum();
    assert_eq!(dropped, 30.0);
}

#[tokio::test(start_paused = true)]
async fn queues_may_be_dropped_at_the_end() {
    let fixture = Fixture::new(|options| options.drains = false);
    let post = Scripted::responding([]);
    fixture.send_to(&post, &["a"]);
    fixture.notify(0, alerts("A B C"));
    wait(0).await;
    let started = Instant::now();
    fixture.manager.finish().await;
    assert!(started.elapsed() < Duration::from_millis(10));
    assert_eq!(post.requests(), ["a: A B"]);
}
