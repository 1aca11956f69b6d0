//! The `status/identity` endpoint, from which the web UI learns who is logged in and what to offer them.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_auth::{GrantedTenants, Identity, Role};
use pharos_node::App;
use serde_json::{Value, json};

use super::success;
use crate::authorization::Authorized;

pub(super) async fn identity(State(app): State<Arc<App>>, authorized: Authorized) -> Response {
    success(&json!({"identity": authorized.caller().map(shown), "mimirApi": app.flags.web_mimir_api}))
}

fn shown(identity: &Identity) -> Value {
    let whole = identity.grants().map(|(role, tenants)| shown_grant(role, tenants));
    let restricted = identity.restricted_tenants().map(|tenants| {
        let mut grant = shown_grant(Role::Read, tenants);
        grant["restricted"] = true.into();
        grant
    });
    let grants: Vec<Value> = whole.chain(restricted).collect();
    json!({"name": identity.name, "grants": grants})
}

fn shown_grant(role: Role, tenants: &GrantedTenants) -> Value {
    let mut grant = json!({"role": role.to_string(), "tenant": tenants.to_string()});
    if matches!(tenants, GrantedTenants::Pattern(_)) {
        grant["pattern"] = true.into();
    }
    grant
}
