//! Finds the requests that name a tenant in vain, and would be served for another one.

use http::request::Parts;
use pharos_auth::Requirement;
use pharos_model::tenant::ANONYMOUS;
use pharos_node::flags::ServerFlags;

use super::{Authorized, TENANT_HEADER, matched_route};

const THANOS_HEADER: &str = "thanos-tenant";
/// What Thanos sends for a request without a tenant.
const THANOS_DEFAULT: &str = "default-tenant";

/// Returns the reason for a refusal, if the tenant that a request names would be ignored.
pub(super) fn refusal(
    request: &Parts,
    requirement: Requirement,
    authorized: &Authorized,
    flags: &ServerFlags,
) -> Option<String> {
    match requirement {
        // It has no tenants, and ignores these headers as the Alertmanager does.
        _ if flags.node.is_only_alertmanager => None,
        Requirement::Tenant(_) | Requirement::Tenants | Requirement::Scoped | Requirement::TenantOrOperator(_) => {
            of_thanos(request, authorized)
        }
        Requirement::Anonymous(_) if !request.method.is_safe() => {
            of_shared_route(matched_route(request)?, authorized, flags).or_else(|| of_thanos(request, authorized))
        }
        _ => None,
    }
}

fn of_thanos(request: &Parts, authorized: &Authorized) -> Option<String> {
    let named = String::from_utf8_lossy(request.headers.get(THANOS_HEADER)?.as_bytes());
    let is_ignored = !matches!(&*named, "" | THANOS_DEFAULT | ANONYMOUS)
        && request.headers.get(TENANT_HEADER).is_none_or(|value| value.is_empty())
        && authorized.find_tenant(|granted| granted == named).is_none();
    is_ignored.then(|| format!("the header THANOS-TENANT selects no tenant: send X-Scope-OrgID: {named}"))
}

/// Checks a change of the Pushgateway or of the cluster's own Alertmanager.
fn of_shared_route(route: &str, authorized: &Authorized, flags: &ServerFlags) -> Option<String> {
    let tenant = authorized.find_tenant(|name| name != ANONYMOUS)?;
    let remedy = match route.rsplit_once("/api/v2/") {
        // Rulers may send their tenant to any Alertmanager. If there is only this one, a refusal would lose their pages.
        Some((_, "alerts" | "alerts/")) if !flags.web_mimir_api => return None,
        Some(_) => "use /mimir/alertmanager/api/v2, which needs --web.enable-mimir-api",
        None => "push with remote write or OTLP",
    };
    Some(format!("this route serves only the tenant anonymous, not {tenant}: omit X-Scope-OrgID, or {remedy}"))
}
