//! Checks that downsampled data represents the samples whose raw files have expired.

use std::collections::BTreeMap;
use std::time::Duration;

use pharos_model::causes::with_causes;
use pharos_query::{QueryOptions, QueryRange, Resolution, Value};

use super::writes::{FIRST_MS, METRIC};
use super::{Run, tenant_id};
use crate::cluster::{Violation, retry};
use crate::model::{HOUR_MS, Key, Totals, hour_end_ms};
use crate::plan::{Sender, TENANTS};
use crate::process::Server;

impl Run {
    pub(super) async fn check_long_term(&mut self, server: &Server) -> Result<(), Violation> {
        if self.cluster.long_term.is_none() {
            return Ok(());
        }
        for tenant in 0..TENANTS.len() {
            let found = retry("an hourly query", async || self.hourly_totals(server, tenant).await).await?;
            self.allow_expiry(server);
            self.verified_past_raw += self.model.compare_hours(tenant, &found)?;
        }
        Ok(())
    }

    async fn hourly_totals(&self, server: &Server, tenant: usize) -> Result<BTreeMap<Key, Totals>, String> {
        // The estimates for the parts of a window must add up to its count.
        let in_thirds = format!("sum_over_time(count_over_time({METRIC}[20m])[1h:20m])");
        let (counts, may_undercount) = self.hourly(server, tenant, &in_thirds).await?;
        let (mins, _) = self.hourly(server, tenant, &format!("min_over_time({METRIC}[1h])")).await?;
        let (maxs, _) = self.hourly(server, tenant, &format!("max_over_time({METRIC}[1h])")).await?;
        let totals = |(hour, count): (Key, f64)| {
            Some((hour, Totals { count, may_undercount, min: *mins.get(&hour)?, max: *maxs.get(&hour)? }))
        };
        Ok(counts.into_iter().filter_map(totals).collect())
    }

    /// Returns the values, and whether the query has warned that they may be too low.
    async fn hourly(&self, server: &Server, tenant: usize, text: &str) -> Result<(BTreeMap<Key, f64>, bool), String> {
        let end_ms = hour_end_ms(self.senders.newest_ms()) + HOUR_MS;
        let range = QueryRange { start_ms: hour_end_ms(FIRST_MS), end_ms, step: Duration::from_hours(1) };
        let options = QueryOptions { resolution: Resolution::Auto, ..QueryOptions::default() };
        let outcome = server.engine.range(&tenant_id(tenant), text, range, options).await;
        let outcome = outcome.map_err(|error| with_causes(&error))?;
        let Value::Matrix(matrix) = outcome.value else { panic!("a range query returns {:?}", outcome.value) };
        let mut found = BTreeMap::new();
        for series in matrix {
            let number = |name| series.labels.get(name).and_then(|value| value.parse().ok()).expect("it was written");
            let sender = Sender { tenant, job: number("job") };
            let instance = number("instance");
            found.extend(series.samples.iter().map(|sample| (Key { sender, instance, ts: sample.ts }, sample.value)));
        }
        Ok((found, outcome.warnings.iter().any(|warning| warning.kind == pharos_query::WarningKind::Undercount)))
    }
}
