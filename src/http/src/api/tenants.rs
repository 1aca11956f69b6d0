//! Annotates an empty result with its tenant when the tenant is the likely cause. A user who sends `X-Scope-OrgID`
//! unintentionally would otherwise look for the fault elsewhere.

use pharos_model::{ReadScope, TenantId};
use pharos_node::App;
use pharos_query::{QueryOutcome, Value};

/// Adds an info annotation if the result is empty and the tenant has no series while other tenants do.
pub(crate) fn annotated(app: &App, scope: &ReadScope, mut outcome: QueryOutcome) -> QueryOutcome {
    let is_empty = match &outcome.value {
        Value::Vector(elements) => elements.is_empty(),
        Value::Matrix(series) => series.is_empty(),
        Value::Scalar(_) | Value::String { .. } => false,
    };
    if is_empty {
        outcome.infos.extend(empty_tenant_annotation(app, scope));
    }
    outcome
}

/// Returns the annotation for an empty result, if one applies.
pub(crate) fn empty_tenant_annotation(app: &App, scope: &ReadScope) -> Option<String> {
    let tenant = scope.first();
    // The annotation reveals that other tenants exist.
    let is_stored = !scope.is_cross_tenant() && !app.views.contains(tenant.as_str());
    if !is_stored || app.node.has_series(tenant) || app.auth.state().is_enforced() {
        None
    } else {
        annotation(tenant, app.node.has_any_series())
    }
}

fn annotation(tenant: &TenantId, others_have_series: bool) -> Option<String> {
    others_have_series.then(|| {
        format!(
            "tenant \"{tenant}\" has no current series on this node, but other tenants do: the X-Scope-OrgID header selects the tenant, and the default is \"{}\"",
            TenantId::anonymous()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tenant_without_series_among_others_is_remarked_on() {
        let a = TenantId::new("a").unwrap();
        assert_eq!(annotation(&a, false), None);
        assert!(annotation(&a, true).unwrap().starts_with("tenant \"a\" has no current series"));
    }
}
