//! Alert sources, which send to any node that accepts the request. A source either posts its firing alerts repeatedly,
//! as Prometheus does, or writes samples from which a rule on the nodes raises the alerts.

use std::time::Duration;

use bytes::Bytes;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::Shared;
use crate::client::{WriteOutcome, encode};
use crate::history::{Action, AlertOp, EventDetails, Kind, Sample};
use crate::receiver::NUMBER;

/// An upper bound on the interval at which a source resends its firing alerts. Each posted alert is valid for `LASTS`.
const RESEND: Duration = Duration::from_secs(5);
const LASTS: Duration = Duration::from_secs(120);
/// The delay after which a resolution is sent again, when its end time has passed on every clock. Prometheus resends
/// resolutions for 15 minutes.
const END_REPEATED_AFTER: Duration = Duration::from_secs(35);
/// The longest wait, at the end of a run, for a node to accept a source's final updates.
const LAST_WORDS_MAX: Duration = Duration::from_secs(60);
/// The number of alert groups per source. All alerts of a group come from one source, one after another.
const GROUPS_OF_SOURCE: u32 = 5;
/// The metric that is 1 while an alert fires, and 0 afterwards.
const METRIC: &str = "jepsen_alert";

/// A test client that raises and resolves alerts, either by posting them or by writing samples for a rule.
#[derive(Debug)]
pub struct Source {
    /// The 0-based number of the source. Its alert numbers start at this multiple of `ALERTS_OF_SOURCE`.
    pub number: u32,
    /// New alerts per second.
    pub rate: f64,
    /// Whether the source writes samples for alerting rules instead of posting alerts.
    pub by_rules: bool,
    pub rng: fastrand::Rng,
}

/// Returns a rule file that raises alerts from the samples of `sources`, with one rule group per source.
pub fn rules(sources: impl Iterator<Item = u32>, interval: Duration) -> String {
    let interval = interval.as_secs();
    let group = |source| {
        format!(
            "- name: source-{source}\n  interval: {interval}s\n  rules:\n  - alert: Jepsen\n    expr: {METRIC}{{writer=\"{source}\"}} == 1\n    \
             labels: {{group: '{source}', {NUMBER}: '{{{{ $labels.series }}}}'}}\n"
        )
    };
    format!("groups:\n{}", sources.map(group).collect::<String>())
}

const ALERTS_OF_SOURCE: u32 = 1_000_000;

#[derive(Clone, Copy, Debug)]
struct Alert {
    number: u32,
    began_ms: i64,
    ends_at: Instant,
    ended_ms: Option<i64>,
    /// Whether a node has accepted the alert.
    is_known: bool,
    /// Whether a node has accepted the resolution. The resolution is then sent once more.
    is_known_over: bool,
    end_repeated_at: Instant,
}

impl Alert {
    fn new(number: u32, began_ms: i64, now: Instant, lasts: Duration) -> Self {
        let ends_at = now + lasts;
        let end_repeated_at = ends_at + END_REPEATED_AFTER;
        Self { number, began_ms, ends_at, ended_ms: None, is_known: false, is_known_over: false, end_repeated_at }
    }

    /// Returns whether the alert belongs in a request at `now`.
    fn is_sent(&self, now: Instant) -> bool {
        !self.is_known_over || now >= self.end_repeated_at
    }
}

/// Fires alerts until the run stops. Then it resolves most of them and leaves some firing.
pub async fn fire_until_stopped(mut source: Source, shared: Shared) {
    let mut alerts: Vec<Alert> = Vec::new();
    let mut made: u32 = 0;
    let started = Instant::now();
    while !*shared.stop.borrow() {
        let wanted = (started.elapsed().as_secs_f64() * source.rate) as u32;
        while made < wanted {
            let lasts = Duration::from_millis(source.rng.u64(500..60_000));
            let number = source.number * ALERTS_OF_SOURCE + made;
            alerts.push(Alert::new(number, shared.clock.now_ms(), Instant::now(), lasts));
            made += 1;
        }
        source.send_alerts(&mut alerts, Instant::now(), &shared).await;
        sleep(RESEND.min(Duration::from_secs(1))).await;
    }
    let now = Instant::now();
    for alert in &mut alerts {
        alert.end_repeated_at = now;
        if !alert.is_known_over {
            alert.ends_at = if alert.number % 10 == 0 { now + Duration::from_secs(3600) } else { now };
        }
    }
    let notified = async {
        while alerts.iter().any(|alert| !alert.is_known || alert.ends_at <= now) {
            source.send_alerts(&mut alerts, Instant::now(), &shared).await;
            sleep(Duration::from_millis(200)).await;
        }
    };
    let _ = timeout(LAST_WORDS_MAX, notified).await;
}

impl Source {
    /// Sends the firing and the resolved alerts. An accepted resolution is sent once more, and the alert is then
    /// forgotten.
    async fn send_alerts(&mut self, alerts: &mut Vec<Alert>, now: Instant, shared: &Shared) {
        if !alerts.iter().any(|alert| alert.is_sent(now)) {
            return;
        }
        let process = shared.processes.next();
        let say = |kind, fires: Vec<u32>, over: Vec<u32>| {
            let op = AlertOp { fires, over };
            shared.recorder.record(process, kind, Action::Alerts(op), EventDetails::default());
        };
        let is_over = |alert: &&Alert| alert.ends_at <= now && !alert.is_known_over;
        let over: Vec<u32> = alerts.iter().filter(is_over).map(|alert| alert.number).collect();
        let fresh: Vec<u32> =
            alerts.iter().filter(|alert| !alert.is_known && alert.ends_at > now).map(|alert| alert.number).collect();
        let has_news = !over.is_empty() || !fresh.is_empty();
        if has_news {
            say(Kind::Invoke, fresh.clone(), over.clone());
        }
        let wall = shared.clock.now_ms();
        for alert in alerts.iter_mut().filter(|alert| alert.ends_at <= now) {
            alert.ended_ms.get_or_insert(wall);
        }
        let notified: Vec<Alert> = alerts.iter().filter(|alert| alert.is_sent(now)).copied().collect();
        let body = if self.by_rules { self.measured(&notified, now, wall) } else { posted(&notified, wall) };
        for endpoint in shared.endpoints_from_any(&mut self.rng) {
            let outcome = match self.by_rules {
                true => shared.client.write(&endpoint.api, body.clone()).await,
                false => shared.client.post_alerts(&endpoint.api, body.clone()).await,
            };
            if outcome == WriteOutcome::Acked {
                if has_news {
                    say(Kind::Ok, fresh, over);
                }
                let is_done = |alert: &Alert| alert.ends_at <= now && (self.by_rules || now >= alert.end_repeated_at);
                alerts.retain(|alert| !is_done(alert));
                alerts
                    .iter_mut()
                    .for_each(|alert| (alert.is_known, alert.is_known_over) = (true, alert.ends_at <= now));
                return;
            }
        }
        if has_news {
            say(Kind::Info, fresh, over);
        }
    }

    fn measured(&self, alerts: &[Alert], now: Instant, wall: i64) -> Bytes {
        let sample =
            |alert: &Alert| Sample { series: alert.number, ts_ms: wall, value: i64::from(alert.ends_at > now) };
        encode(METRIC, self.number, &alerts.iter().map(sample).collect::<Vec<_>>())
    }
}

fn posted(alerts: &[Alert], wall: i64) -> Bytes {
    let posted = |alert: &Alert| {
        let source = alert.number / ALERTS_OF_SOURCE;
        let group = format!("{source}-{}", alert.number % GROUPS_OF_SOURCE);
        let ends = alert.ended_ms.unwrap_or(wall + LASTS.as_millis() as i64);
        let labels = json!({"alertname": "Jepsen", "group": group, NUMBER: alert.number.to_string()});
        // Prometheus sends `startsAt`, and scripts often omit it.
        match source {
            0 => json!({"labels": labels, "startsAt": rfc3339(alert.began_ms), "endsAt": rfc3339(ends)}),
            _ => json!({"labels": labels, "endsAt": rfc3339(ends)}),
        }
    };
    let body: Vec<_> = alerts.iter().map(posted).collect();
    serde_json::to_vec(&body).expect("plain data").into()
}

/// Formats a timestamp as in `2026-01-02T03:04:05.678Z`.
fn rfc3339(ms: i64) -> String {
    let days = ms.div_euclid(86_400_000);
    let in_day = ms.rem_euclid(86_400_000);
    // Days since 0000-03-01, in eras of 400 years.
    let day = days + 719_468;
    let era = day.div_euclid(146_097);
    let of_era = day.rem_euclid(146_097);
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    let year = year + era * 400 + i64::from(month <= 2);
    let hours = in_day / 3_600_000;
    let minutes = in_day / 60_000 % 60;
    format!("{year:04}-{month:02}-{day:02}T{hours:02}:{minutes:02}:{:06.3}Z", (in_day % 60_000) as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::rfc3339;

    #[test]
    fn times_are_written_as_the_api_reads_them() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(1_709_210_096_789), "2024-02-29T12:34:56.789Z");
        assert_eq!(rfc3339(1_798_761_599_999), "2026-12-31T23:59:59.999Z");
    }
}
