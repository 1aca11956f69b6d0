//! Annotates a result when the tenant is the likely cause of missing series. A user who mistypes `X-Scope-OrgID`, or
//! sends it unintentionally, would otherwise look for the fault elsewhere.

use pharos_model::{ReadScope, TenantId};
use pharos_node::App;
use pharos_query::{QueryOutcome, Value};

use crate::read_scope::about_missing_tenants;

pub(crate) async fn annotated(app: &App, scope: &ReadScope, mut outcome: QueryOutcome) -> QueryOutcome {
    let is_empty = match &outcome.value {
        Value::Vector(elements) => elements.is_empty(),
        Value::Matrix(series) => series.is_empty(),
        Value::Scalar(_) | Value::String { .. } => false,
    };
    outcome.infos.extend(tenant_annotations(app, scope, is_empty).await);
    outcome
}

/// Names the tenants of a read that do not exist. The result of several tenants need not be empty to lack one of them.
pub(crate) async fn tenant_annotations(app: &App, scope: &ReadScope, is_empty: bool) -> Vec<String> {
    let first = scope.first();
    if !(is_empty || scope.is_cross_tenant()) || app.views.contains(first.as_str()) {
        return Vec::new();
    }

    let missing = about_missing_tenants(app, scope).await;
    if !missing.is_empty() || scope.is_cross_tenant() {
        return missing;
    }

    // This annotation reveals that other tenants exist.
    let is_idle = !app.auth.state().is_enforced() && !app.node.has_series(first) && app.node.has_any_series();
    is_idle.then(|| about_idle(first)).into_iter().collect()
}

fn about_idle(tenant: &TenantId) -> String {
    format!(
        "tenant \"{tenant}\" has no current series on this node, but other tenants do: the X-Scope-OrgID header selects the tenant, and the default is \"{}\"",
        TenantId::anonymous()
    )
}
