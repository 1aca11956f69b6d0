//! What backtests and backfills share: access to a tenant's history, and the thread on which a replay runs.

mod error;
mod gaps;
mod groups;
mod history;
mod outages;
mod overlay;

use std::sync::Arc;

use pharos_model::tenant::ANONYMOUS;
use pharos_model::{LabelSet, TenantId};
use pharos_replica::await_off_thread;
use pharos_rules::replay::{Context, Plan, ReplayError};
use pharos_write::tenant_limits::{CheckedQuery, LimitError, spellings};

pub use self::error::ReplayRefused;
pub(super) use self::gaps::StoredGaps;
pub use self::groups::RuleSet;
pub(super) use self::groups::{loaded_groups, parse};
pub(super) use self::history::{ClusterHistory, replay_error};
pub use self::outages::known as known_outages;
pub(super) use self::outages::start as start_recording_outages;
use crate::App;

/// Runs `work` on a thread of its own, because a replay computes for long between its queries. The work is canceled
/// when the future is dropped, and when the node shuts down.
pub(super) async fn on_own_thread<T: Send + 'static, F: Future<Output = T> + 'static>(
    app: &Arc<App>,
    work: impl FnOnce(Arc<App>) -> F + Send + 'static,
) -> Result<T, ReplayError> {
    let stop = app.stop.child_token();
    let app = Arc::clone(app);
    let _cancel = stop.clone().drop_guard();
    let done = await_off_thread(move || stop.run_until_cancelled_owned(Box::pin(work(app)))).await;
    done.ok_or_else(|| ReplayError::Unavailable("the node is shutting down".to_owned()))
}

pub(super) fn context<'a>(app: &'a App, tenant: &TenantId, history: &'a ClusterHistory) -> Context<'a> {
    let external_labels = if tenant.as_str() == ANONYMOUS { app.external_labels() } else { LabelSet::empty() };
    Context { history, clock: &*app.clock, external_labels, external_url: Arc::clone(&app.rules.external_url) }
}

/// Checks each rule as if it were one range query.
pub(super) fn check_limits(app: &App, tenant: &TenantId, plan: &Plan) -> Result<(), LimitError> {
    let length_ms = plan.range.end_ms - plan.range.start_ms;
    let limits = app.node.limits();
    plan.rules.iter().try_for_each(|planned| {
        let text = planned.rule().source();
        let spellings = if limits.has_blocked_queries(tenant) { spellings(text) } else { Vec::new() };
        limits.check_query(tenant, CheckedQuery { spellings: &spellings, ..CheckedQuery::from_length(text, length_ms) })
    })
}
