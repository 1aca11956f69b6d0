//! Finds the series that a replacing job must leave alone, because other servers may have written them.

use pharos_cluster::meta::Backfill;
use pharos_ingest::ha::PushedName;
use pharos_model::{Matcher, TenantId, TimestampMs};
use pharos_promql::parse_metric_selector;
use pharos_rules::replay::{ForeignSeries, ReplayError};

use crate::{App, parse_patterns};

/// A name that was pushed this long before a job's range still counts, because its sender may be late with the rest.
const PUSHED_MARGIN_MS: i64 = 24 * 3_600_000;
/// Maximum size of a job's selectors, as text and with their compiled regular expressions.
const SELECTORS_BYTES_MAX: usize = 16 << 10;
const PATTERN_BYTES_MAX: usize = 8 << 20;

pub(super) async fn series(app: &App, tenant: &TenantId, job: &Backfill) -> Result<ForeignSeries, ReplayError> {
    let selectors = parse(app, job.kept_series.clone()).await.map_err(ReplayError::Failed)?;
    let sources = app.node.sources().read(tenant).await.map_err(|error| ReplayError::Unavailable(error.to_string()))?;

    let from_ms = job.start_ms.saturating_sub(PUSHED_MARGIN_MS);
    let names = |newest_ms: fn(&PushedName) -> Option<TimestampMs>| {
        let recent = sources.pushed.iter().filter(|(_, pushed)| newest_ms(pushed) >= Some(from_ms));
        recent.map(|(name, _)| name.clone()).collect()
    };
    Ok(ForeignSeries {
        source_label: sources.label.clone(),
        with_source: names(|pushed| pushed.with_source_ms),
        without_source: names(|pushed| pushed.without_source_ms),
        selectors,
    })
}

async fn parse(app: &App, selectors: Vec<String>) -> Result<Vec<Vec<Matcher>>, String> {
    let bytes: usize = selectors.iter().map(String::len).sum();
    if bytes > SELECTORS_BYTES_MAX {
        return Err(format!("the selectors to keep have {bytes} bytes, the limit is {SELECTORS_BYTES_MAX}"));
    }

    let options = app.parser_options;
    let parse = move |text: &String| {
        parse_metric_selector(text, &options).map_err(|error| format!("invalid selector to keep: {error}"))
    };
    let parsed = parse_patterns(app, PATTERN_BYTES_MAX, move || selectors.iter().map(parse).collect()).await;
    parsed.map_err(|error| error.to_string())?.0
}
