//! The writes of the large-head benchmark, and the queries that check them.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use pharos_model::TimestampMs;

use super::pods::{HISTOGRAM, Pods, QUANTILE, Totals};
use crate::versus::process::Server;
use crate::versus::queries::seconds;
use crate::versus::remote_write::INTERVAL_MS;

/// The minutes from midnight to each of the first rounds. Three are in the last block of the day. The fourth keeps the
/// series in the head, and the fifth lets the day be sealed and compacted.
const FIRST_ROUNDS_MINUTES: [i64; 5] = [-120, -119, -118, 0, 80];
/// One pod in so many has its first sample in the block before, so that compaction has two files to merge.
const EARLY_PODS_ONE_IN: usize = 10;
/// The number of rounds before midnight. They close no block.
pub(super) const SEALED_ROUNDS: usize = 3;
/// The number of rounds that let sealing begin.
pub(super) const FIRST_ROUNDS: usize = FIRST_ROUNDS_MINUTES.len();
/// The number of rounds that the quantile needs. It reads the last four of them.
pub(super) const QUANTILE_ROUNDS: usize = FIRST_ROUNDS + 3;
const WRITERS: usize = 16;
/// The relative error that the order of summation may cause.
const TOLERANCE: f64 = 1e-9;

#[derive(Debug)]
pub(super) struct Load<'a> {
    pub pods: &'a Pods,
    pub midnight_ms: TimestampMs,
    /// The number of rounds that have been acknowledged.
    pub rounds: usize,
}

impl Load<'_> {
    /// Sends one sample of every series, spread over at least `length`, and returns the latency of the slowest request.
    /// A pod always writes to the same server.
    pub(super) async fn write_round(&mut self, servers: &[Server], length: Duration) -> Result<Duration> {
        let round = self.rounds;
        let ts = self.time_of(round);
        let is_early = |pod: usize| round == 0 && pod.is_multiple_of(EARLY_PODS_ONE_IN);
        let bodies = self.pods.round(round, |pod| if is_early(pod) { ts - INTERVAL_MS } else { ts });
        let pause = length / bodies.len() as u32;
        let start = Instant::now();
        let writes = bodies.enumerate().map(|(at, body)| async move {
            tokio::time::sleep_until((start + pause * at as u32).into()).await;
            let began = Instant::now();
            servers[at % servers.len()].write_patiently(body).await?;
            anyhow::Ok(began.elapsed())
        });

        let latencies: Vec<_> = stream::iter(writes).buffer_unordered(WRITERS).try_collect().await?;
        self.rounds += 1;
        Ok(latencies.into_iter().max().unwrap_or_default())
    }

    /// Queries a quantile over the histograms of all pods.
    pub(super) async fn check_quantile(&self, server: &Server) -> Result<()> {
        let query = format!("histogram_quantile(0.9, sum by (le) (rate({HISTOGRAM}[5m])))");
        expect(server, query, self.time_of(QUANTILE_ROUNDS - 1), QUANTILE, TOLERANCE).await
    }

    /// Checks the number and the sum of all samples that were ever acknowledged.
    pub(super) async fn check_samples(&self, servers: &[Server]) -> Result<()> {
        let now_ms = self.time_of(self.rounds);
        for (Totals { metric, count, sum }, server) in
            self.pods.totals(self.rounds).into_iter().zip(servers.iter().cycle())
        {
            expect(server, format!("sum(count_over_time({metric}[6h]))"), now_ms, count, 0.0).await?;
            expect(server, format!("sum(sum_over_time({metric}[6h]))"), now_ms, sum, TOLERANCE).await?;
        }
        Ok(())
    }

    fn time_of(&self, round: usize) -> TimestampMs {
        let jump = round.min(FIRST_ROUNDS - 1);
        self.midnight_ms + FIRST_ROUNDS_MINUTES[jump] * 60_000 + (round - jump) as i64 * INTERVAL_MS
    }
}

async fn expect(server: &Server, query: String, at_ms: TimestampMs, expected: f64, tolerance: f64) -> Result<()> {
    let parameters = [("query", query.clone()), ("time", seconds(at_ms))];
    let result = server.query("/api/v1/query", &parameters).await.with_context(|| query.clone())?;
    let found: f64 = result[0]["value"][1].as_str().with_context(|| format!("{query} has no result"))?.parse()?;
    ensure!((found - expected).abs() <= tolerance * expected.abs(), "{query} is {found} instead of {expected}");
    Ok(())
}
