//! The `status/identity` endpoint, from which the web UI learns who is logged in and what to offer them.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_auth::Identity;
use pharos_model::TenantId;
use pharos_node::App;
use serde_json::{Value, json};

use super::success;
use crate::authorization::Authorized;

pub(super) async fn identity(State(app): State<Arc<App>>, authorized: Authorized) -> Response {
    success(&json!({"identity": authorized.caller().map(shown), "mimirApi": app.flags.web_mimir_api}))
}

fn shown(identity: &Identity) -> Value {
    let whole = identity.grants().map(|(role, tenant)| json!({"role": role.to_string(), "tenant": name_of(tenant)}));
    let restricted = identity
        .restricted_tenants()
        .map(|tenant| json!({"role": "read", "tenant": name_of(tenant), "restricted": true}));
    let grants: Vec<Value> = whole.chain(restricted).collect();
    json!({"name": identity.name, "grants": grants})
}

fn name_of(tenant: Option<&TenantId>) -> &str {
    tenant.map_or("*", TenantId::as_str)
}
