//! A separate Pharos that monitors the nodes and is not affected by troubles. It scrapes the nodes every second, and
//! evaluates their alerts with minutes shortened to seconds.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde::Deserialize;
use tokio::process::Child;
use tokio::time::{Instant, sleep};

use super::TroubleOptions;
use crate::client::Client;
use crate::env::{Endpoint, standalone};

/// The longest wait for the expected alert state. The state must then hold for `LASTS`.
const WAIT_MAX: Duration = Duration::from_secs(120);
const LASTS: Duration = Duration::from_secs(4);
const POLL: Duration = Duration::from_millis(500);
/// The seconds added to a shortened duration, so that a range contains enough samples. The result is capped at
/// `SHORTENED_SECONDS_MAX`.
const SHORTENED_SECONDS_MIN: u64 = 5;
const SHORTENED_SECONDS_MAX: u64 = 40;

/// The observer process, which is killed when this value is dropped.
#[derive(Debug)]
pub(super) struct Observer {
    api: String,
    client: Client,
    _process: Child,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Wanted {
    /// No alert is firing or pending.
    Calm,
    /// All of these alerts are firing. Others may fire too.
    Firing(&'static [&'static str]),
}

/// The names of the active alerts.
#[derive(Debug, Default)]
struct Active {
    firing: BTreeSet<String>,
    pending: BTreeSet<String>,
}

impl Wanted {
    fn is_met(self, Active { firing, pending }: &Active) -> bool {
        match self {
            Self::Calm => firing.is_empty() && pending.is_empty(),
            Self::Firing(alerts) => alerts.iter().all(|&alert| firing.contains(alert)),
        }
    }
}

impl Observer {
    /// Starts the observer and waits until it has scraped all nodes.
    pub(super) async fn start(options: &TroubleOptions, nodes: &[Endpoint], minute_seconds: u64) -> Result<Self> {
        let folder = options.out.join("observer");
        fs::create_dir(&folder)?;
        let rules = fs::read_to_string(&options.alerts).with_context(|| options.alerts.display().to_string())?;
        fs::write(folder.join("rules.yml"), shortened(&rules, minute_seconds))?;
        let targets: Vec<_> = nodes.iter().map(|node| &node.api).collect();
        let config = format!(
            "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [rules.yml]\n\
             scrape_configs: [{{job_name: pharos, static_configs: [{{targets: {targets:?}}}]}}]\n"
        );
        fs::write(folder.join("prometheus.yml"), config)?;
        let (api, process) = standalone::spawn(&options.pharos, &folder, Ipv4Addr::LOCALHOST.into())?;
        let observer = Self { api, client: Client::new(WAIT_MAX), _process: process };
        let deadline = Instant::now() + WAIT_MAX;
        while observer.scraped().await != Some(nodes.len()) {
            ensure!(Instant::now() < deadline, "the observer does not scrape all nodes; see {}", folder.display());
            sleep(POLL).await;
        }
        Ok(observer)
    }

    async fn scraped(&self) -> Option<usize> {
        let data = self.client.data(&self.api, "/api/v1/query?query=pharos_build_info").await.ok()?;
        data["result"].as_array().map(Vec::len)
    }

    /// Returns whether the expected state is reached in time and holds. Prints the alerts that were active.
    pub(super) async fn sees(&self, phase: &str, wanted: Wanted) -> Result<bool> {
        let began = Instant::now();
        let mut unmet_at = began;
        loop {
            let active = self.active().await?;
            let is_met = wanted.is_met(&active);
            if !is_met {
                unmet_at = Instant::now();
            }
            if unmet_at.elapsed() >= LASTS || unmet_at - began > WAIT_MAX {
                let outcome = if is_met { "Holds".to_owned() } else { format!("Violated: not {wanted:?}") };
                let seconds = (unmet_at - began).as_secs();
                let Active { firing, pending } = active;
                println!("{outcome}: {phase}, after {seconds} s: firing {firing:?}, pending {pending:?}");
                return Ok(is_met);
            }
            sleep(POLL).await;
        }
    }

    async fn active(&self) -> Result<Active> {
        #[derive(Deserialize)]
        struct Alert {
            state: String,
            labels: Labels,
        }
        #[derive(Deserialize)]
        struct Labels {
            alertname: String,
        }
        let outcome = self.client.data(&self.api, "/api/v1/alerts").await;
        let mut data = outcome.map_err(|error| anyhow!("the observer: {error}"))?;
        let mut active = Active::default();
        for Alert { state, labels } in serde_json::from_value::<Vec<_>>(data["alerts"].take())? {
            if state == "firing" { &mut active.firing } else { &mut active.pending }.insert(labels.alertname);
        }
        Ok(active)
    }
}

/// Returns the rules with shorter durations in `for` clauses and ranges. `pharos test rules` tests the real durations.
fn shortened(rules: &str, minute_seconds: u64) -> String {
    let seconds = |minutes: u64| (minutes * minute_seconds + SHORTENED_SECONDS_MIN).min(SHORTENED_SECONDS_MAX);
    let piece = |piece: &str| {
        let word = piece.trim_end_matches([' ', '\n', '[', ']']);
        minutes(word)
            .map_or_else(|| piece.to_owned(), |minutes| format!("{}s{}", seconds(minutes), &piece[word.len()..]))
    };
    rules.split_inclusive([' ', '\n', '[', ']']).map(piece).collect()
}

/// Parses a duration such as `15m` into minutes.
fn minutes(word: &str) -> Option<u64> {
    let of_unit = |(unit, minutes): (char, u64)| Some(word.strip_suffix(unit)?.parse::<u64>().ok()? * minutes);
    [('m', 1), ('h', 60), ('d', 24 * 60)].into_iter().find_map(of_unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_shortened_and_nothing_else() {
        let rules = "expr: sum by (id) (rate(x[5m])) > 300 or increase(y[1h])\nfor: 10m\nfor: 1d\n";
        assert_eq!(
            shortened(rules, 1),
            "expr: sum by (id) (rate(x[10s])) > 300 or increase(y[40s])\nfor: 15s\nfor: 40s\n"
        );
    }

    #[test]
    fn a_pending_alert_is_neither_calm_nor_firing() {
        let active = Active { firing: ["A".to_owned()].into(), pending: ["B".to_owned()].into() };
        assert!(Wanted::Firing(&["A"]).is_met(&active));
        assert!(!Wanted::Firing(&["A", "B"]).is_met(&active));
        assert!(!Wanted::Calm.is_met(&Active { firing: BTreeSet::new(), ..active }));
        assert!(Wanted::Calm.is_met(&Active::default()));
    }
}
