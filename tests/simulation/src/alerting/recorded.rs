//! The sender records a series from the same rule file as the cluster, and so at the same slots. Neither the new group
//! nor the repairs after the sender's backlogs may change any of those samples.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use pharos_model::{TenantId, TimestampMs};
use pharos_node::{App, RuleSet};
use pharos_query::{QueryOptions, Value};

use super::sender::SOURCE_LABEL;
use crate::cluster::Violation;
use crate::host::BEGAN_MS;

/// The name of the rule and of its group.
pub(super) const NAME: &str = "disks:full";
pub(super) const EXPRESSION: &str = "sum(disk_full)";
/// The cluster's rule never has this result.
pub(super) const VALUE: f64 = 7.0;

/// Returns the newest slot of the rule at a time of the history.
pub(super) fn slot(app: &App, at: Duration) -> TimestampMs {
    let loaded = RuleSet::loaded(app, &TenantId::anonymous(), "rules.yml").now_or_never();
    let groups = loaded.and_then(Result::ok).expect("the groups of files are in memory").groups;
    let group = groups.iter().find(|it| it.group.name == NAME).expect("a node loads its rules before it serves");
    group.slots().newest(BEGAN_MS + at.as_millis() as TimestampMs)
}

/// Checks that the samples of all `acknowledged` scrapes are stored.
pub(super) async fn check(app: Arc<App>, acknowledged: Vec<Duration>) -> Result<(), Violation> {
    let selector = format!(r#"{NAME}{{{SOURCE_LABEL}!=""}}[1d]"#);
    let tenant = TenantId::anonymous();
    let outcome = app.engine.instant(&tenant, &selector, app.clock.now_ms(), QueryOptions::default()).await;
    let Value::Matrix(series) = outcome.map_err(|error| error.to_string())?.value else { unreachable!() };

    let samples = Vec::from_iter(series.iter().flat_map(|series| &series.samples));
    let is_stored = |ts: &TimestampMs| samples.iter().any(|sample| sample.ts == *ts && sample.value == VALUE);
    let lost = acknowledged.iter().map(|at| slot(&app, *at)).filter(|ts| !is_stored(ts)).count();
    if lost > 0 {
        return Err(format!("{lost} of {} samples that the sender has recorded are gone", acknowledged.len()));
    }
    Ok(())
}
