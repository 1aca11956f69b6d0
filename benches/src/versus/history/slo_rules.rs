//! The expressions that Pyrra and Sloth record for the whole window of an SLO, evaluated at the pace of a rule.

use anyhow::{Result, ensure};
use pharos_model::TimestampMs;
use serde_json::Value;

use super::HOUR_MS;
use super::queries::SETTLE;
use crate::versus::process::Server;
use crate::versus::queries::seconds;
use crate::versus::report::Figure;

const INTERVAL_MS: i64 = 30_000;
/// An hour includes the evaluations at which a system has to renew what it has cached.
const EVALUATIONS: i64 = HOUR_MS / INTERVAL_MS;
/// Rules are not aligned with the windows of downsampled data.
const OFFSET_MS: i64 = 11_000;
/// The allowed relative difference between the results of a peer and of Pharos.
const TOLERANCE: f64 = 0.005;

const RULES: [(&str, &str); 3] = [
    ("Pyrra, stable instances", r#"sum by (code) (increase(http_requests_total{job="api"}[WINDOW]))"#),
    ("Pyrra, changing pods", r#"sum by (code) (increase(http_requests_total{job="web"}[WINDOW]))"#),
    (
        "Sloth",
        r#"sum_over_time(slo:sli_error:ratio_rate5m{sloth_id="slo-0"}[WINDOW])
           / ignoring (sloth_window) count_over_time(slo:sli_error:ratio_rate5m{sloth_id="slo-0"}[WINDOW])"#,
    ),
];

/// Measures each rule on each server, and checks that their last results agree. The first server must be Pharos.
pub(super) async fn run(servers: &[Server], end_ms: TimestampMs) -> Result<Vec<Figure>> {
    tokio::time::sleep(SETTLE).await;
    let expired = [("query", "http_requests_total[1h] offset 17d".to_owned()), ("time", seconds(end_ms))];
    let raw = servers[0].query("/api/v1/query", &expired).await?;
    ensure!(raw.as_array().is_some_and(Vec::is_empty), "the old raw samples have not expired");

    let mut figures = Vec::new();
    for (name, expression) in RULES {
        for window in ["4w", "12w"] {
            let mut first = Figure::new(format!("{name}, {window}, first evaluation"), "CPU-ms");
            let mut later = Figure::new(format!("{name}, {window}, mean of the next hour"), "CPU-ms");
            let mut ours = None;
            for server in servers {
                let (first_seconds, later_seconds, total) =
                    measure(server, &expression.replace("WINDOW", window), end_ms).await?;
                first.values.insert(server.kind, first_seconds * 1e3);
                later.values.insert(server.kind, later_seconds * 1e3);

                let ours = *ours.get_or_insert(total);
                let peer = server.kind.name();
                ensure!((total / ours - 1.0).abs() < TOLERANCE, "{name}, {window}: {peer} has {total}, we have {ours}");
            }
            figures.extend([first, later]);
        }
    }
    Ok(figures)
}

/// Returns the CPU seconds of the first evaluation, their mean for the later ones, and the sum of the last result.
async fn measure(server: &Server, expression: &str, end_ms: TimestampMs) -> Result<(f64, f64, f64)> {
    // Each evaluation has a new time, so every system may use its caches.
    let evaluate = async |number: i64| {
        let time = seconds(end_ms - (EVALUATIONS + 1 - number) * INTERVAL_MS + OFFSET_MS);
        server.query_with_caches("/api/v1/query", &[("query", expression.to_owned()), ("time", time)]).await
    };
    let later = async {
        let mut result = Value::Null;
        for number in 1..=EVALUATIONS {
            result = evaluate(number).await?;
        }
        Ok(result)
    };

    let (first_seconds, _) = server.cpu_of(evaluate(0)).await?;
    let (later_seconds, result) = server.cpu_of(later).await?;
    Ok((first_seconds, later_seconds / EVALUATIONS as f64, total_of(&result)))
}

fn total_of(result: &Value) -> f64 {
    let values = result.as_array().into_iter().flatten().filter_map(|series| series["value"][1].as_str());
    values.filter_map(|value| value.parse::<f64>().ok()).sum()
}
