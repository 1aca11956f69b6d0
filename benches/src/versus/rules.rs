//! The rules benchmark, which evaluates thousands of rules modelled on node and service mixins, over many series that
//! keep receiving samples.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use pharos_model::TimestampMs;
use tokio::time::{Instant, sleep_until};

use super::data::Fleet;
use super::process::{Kind, Server};
use super::remote_write::INTERVAL_MS;
use super::report::Figure;

const RULES_OF_GROUP: usize = 20;
const EVALUATION_SECS: u64 = 30;
/// The duration of the measurement, which follows a warm-up of the same length.
const WINDOW: Duration = Duration::from_secs(2 * EVALUATION_SECS);
/// The number of rounds written before the warm-up.
const HISTORY: usize = 40;
/// The number of metrics per host. Their names differ by a number.
const METRICS: usize = 87;

/// Recording rule expressions typical of mixins. `N` is replaced by the number of a metric, and `F` by its family.
const RECORDED: &[&str] = &[
    "sum by (instance) (rate(node_F_metric_N_total[5m]))",
    "sum by (cluster, mode) (rate(node_F_metric_N_total[5m]))",
    "count by (cluster, job) (node_F_metric_N_total)",
    "1 - avg without (device, mode) (rate(node_F_metric_N_total{mode=\"idle\"}[5m]))",
];
const ALERTS: &[&str] = &[
    "rate(node_F_metric_N_total[5m]) > 1e9",
    "increase(node_F_metric_N_total[10m]) < 0",
    "absent(node_F_metric_N_total)",
    "sum by (instance) (rate(node_F_metric_N_total{mode=\"idle\"}[5m])) / sum by (instance) (rate(node_F_metric_N_total[5m])) > 2",
];

pub async fn run(kinds: &[Kind], root: &Path, series: usize, rules: usize, now_ms: i64) -> Result<Vec<Figure>> {
    let fleet = Fleet::new(series);
    let file = root.join("mixins.rules");
    std::fs::write(&file, rule_file(rules))?;
    let config = format!("global: {{evaluation_interval: {EVALUATION_SECS}s}}\nrule_files: ['{}']\n", file.display());
    let mut cpu = Figure::new("an evaluation of a rule, with what is written meanwhile", "CPU-us");
    let mut memory = Figure::new("anonymous memory", "MB");
    for &kind in kinds.iter().filter(|kind| matches!(kind, Kind::Pharos | Kind::Prometheus)) {
        let server = Server::start(kind, root, &config, &[]).await?;
        let base = now_ms.max(wall_ms());
        server.write_rounds(&fleet, HISTORY, |round| base - (HISTORY - round) as i64 * INTERVAL_MS).await?;
        go_on(&server, &fleet, Instant::now()).await?;
        let before = server.cpu_seconds()?;
        let evaluated = server.counter("prometheus_rule_evaluations_total").await?;
        go_on(&server, &fleet, Instant::now()).await?;
        let evaluated = server.counter("prometheus_rule_evaluations_total").await? - evaluated;
        let missed = server.counter("prometheus_rule_group_iterations_missed_total").await?;
        if evaluated < rules as f64 {
            bail!("{} has evaluated {evaluated} rules of {rules} in {WINDOW:?}", kind.name());
        }
        println!("{}: {evaluated} evaluations, {missed} missed", kind.name());
        cpu.values.insert(kind, (server.cpu_seconds()? - before) * 1e6 / evaluated);
        memory.values.insert(kind, server.anonymous_bytes()? as f64 / 1e6);
    }
    Ok(vec![cpu, memory])
}

/// Writes one round per interval for the duration of `WINDOW`.
async fn go_on(server: &Server, fleet: &Fleet, since: Instant) -> Result<()> {
    let interval = Duration::from_millis(INTERVAL_MS as u64);
    for round in 0..(WINDOW.as_millis() / interval.as_millis()) as usize {
        server.write_rounds(fleet, 1, |_| wall_ms()).await?;
        sleep_until(since + interval * (round as u32 + 1)).await;
    }
    Ok(())
}

fn wall_ms() -> TimestampMs {
    chrono::Utc::now().timestamp_millis()
}

fn rule_file(rules: usize) -> String {
    let mut text = "groups:\n".to_owned();
    for number in 0..rules {
        if number % RULES_OF_GROUP == 0 {
            writeln!(text, "- name: group-{}\n  rules:", number / RULES_OF_GROUP).expect("a text");
        }
        let metric = number / 8 % METRICS;
        let family = ["cpu", "disk", "network", "memory"][metric % 4];
        let with =
            |expression: &str| expression.replace('N', &metric.to_string()).replace("_F_", &format!("_{family}_"));
        let kind = number % 2;
        let at = number / 2 % 4;
        let line = if kind == 0 {
            format!("  - record: rule:{number}\n    expr: '{}'", with(RECORDED[at]))
        } else {
            format!("  - alert: Rule{number}\n    for: 5m\n    expr: '{}'", with(ALERTS[at]))
        };
        writeln!(text, "{line}").expect("a text");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_come_in_groups() {
        let text = rule_file(41);
        assert_eq!(text.matches("- name:").count(), 3);
        assert!(text.contains("expr: 'sum by (instance) (rate(node_cpu_metric_0_total[5m]))'"), "{text}");
    }
}
