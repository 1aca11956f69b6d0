//! The `rules`, `alerts` and `alertmanagers` endpoints. Any node responds for the whole cluster.

mod choice;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use pharos_memory::Account;
use pharos_model::scope::TENANT_LABEL;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{LabelSet, ReadScope, TenantId};
use pharos_node::{App, Completeness};
use pharos_replica::off_thread;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_rules::status::{AlertStatus, GroupStatus, RuleStatus};
use serde::Serialize;
use serde_json::json;

use self::choice::{Choice, Listed};
use super::super::error::ApiError;
use super::super::guarded_body::until_sent;
use super::super::params::UrlParams;
use super::super::patterns::parse_params;
use super::partial::{completeness, uncached_if_partial};
use super::{success, warned};
use crate::alerting_tenant::{AlertingTenants, BelowMimir};

/// A page of groups, with the token for the next page.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    groups: Vec<GroupStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_next_token: Option<String>,
}

pub(crate) async fn rules(
    State(app): State<Arc<App>>,
    AlertingTenants(scope): AlertingTenants,
    below_mimir: Option<Extension<BelowMimir>>,
    UrlParams(params): UrlParams,
) -> Result<Response, ApiError> {
    let (mut choice, _patterns) =
        parse_params(&app, &params, |app, params| Choice::read(params, &app.parser_options)).await?;
    if below_mimir.is_some() {
        choice.add_filters_of_mimir(&params);
    }
    let (page, memory) = page(&app, &scope, &choice, completeness(&params, app.flags.query_timeout)).await?;
    let ClusterResponse { merged, warnings } = page;
    let page = off_thread(move || uncached_if_partial(warned(&merged, &warnings), &warnings)).await;
    Ok(until_sent(page, memory))
}

/// Responds to `mimirtool` if its address lacks the prefix.
pub(crate) async fn alerts_are_read_only() -> (http::StatusCode, &'static str) {
    let text =
        "this route only lists alerts; the configuration of a tenant's Alertmanager is at /mimir/api/v1/alerts\n";
    (http::StatusCode::METHOD_NOT_ALLOWED, text)
}

pub(crate) async fn alerts(
    State(app): State<Arc<App>>,
    AlertingTenants(scope): AlertingTenants,
) -> Result<Response, ApiError> {
    let (page, memory) = page(&app, &scope, &Choice::alerting_rules(), Completeness::Required).await?;
    let alerts = page.merged.groups.into_iter().flat_map(|group| group.rules).filter_map(|rule| match rule {
        RuleStatus::Alerting(rule) => rule.alerts,
        RuleStatus::Recording(_) => None,
    });
    let data = BTreeMap::from([("alerts", alerts.flatten().collect::<Vec<AlertStatus>>())]);
    Ok(until_sent(off_thread(move || warned(&data, &page.warnings)).await, memory))
}

/// Lists the discovered Alertmanagers. Every node discovers all of them, regardless of which it sends alerts to.
pub(crate) async fn alertmanagers(State(app): State<Arc<App>>) -> Response {
    let urls = app.alertmanagers.urls();
    let listed = |urls: &[String]| urls.iter().map(|url| json!({"url": url})).collect::<Vec<_>>();
    success(&json!({"activeAlertmanagers": listed(&urls.active), "droppedAlertmanagers": listed(&urls.dropped)}))
}

/// Returns the chosen rule groups, and the memory account that they are charged to.
async fn page(
    app: &App,
    scope: &ReadScope,
    choice: &Choice,
    completeness: Completeness,
) -> Result<(ClusterResponse<Page>, Arc<Account>), ApiError> {
    let look = |memory: Arc<Account>| async move { Ok(gather(app, scope, choice, completeness, &memory).await) };
    let (gathered, memory) = app.lookups.run_for_status(scope.first(), look).await?;
    Ok((gathered?, memory))
}

/// Every node has the configuration, so this one finds the groups of the page, and asks the others only for their state.
async fn gather(
    app: &App,
    scope: &ReadScope,
    choice: &Choice,
    completeness: Completeness,
    memory: &Account,
) -> Result<ClusterResponse<Page>, ApiError> {
    let (chosen, group_next_token) = choice.page(configured(app, scope).await?)?;

    let mut page = ClusterResponse { merged: Page { groups: Vec::new(), group_next_token }, warnings: Vec::new() };
    for tenant in scope.tenants().iter().map(|part| &part.tenant) {
        let selection = choice.selection(chosen.iter().filter(|listed| listed.tenant == tenant));
        let groups = if tenant.as_str() == ANONYMOUS {
            let groups = app.node.rule_groups(app.rules.manager(), None, &selection, completeness, memory);
            groups.await.map_err(|error| error.to_string())
        } else {
            app.tenants.rule_groups(tenant, &selection, completeness, memory).await
        };
        let ClusterResponse { merged, warnings } = groups.map_err(ApiError::temporary)?;

        for mut group in merged.into_iter().filter_map(|group| choice.with_chosen_rules(group)) {
            if scope.is_cross_tenant() {
                name_tenant(&mut group, scope, tenant);
            }
            page.merged.groups.push(group);
        }
        page.warnings.extend(warnings);
    }
    Ok(page)
}

/// Returns all groups of the scope, in the order of the response.
async fn configured<'a>(app: &App, scope: &'a ReadScope) -> Result<Vec<Listed<'a>>, ApiError> {
    let mut all = Vec::new();
    for tenant in scope.tenants().iter().map(|part| &part.tenant) {
        let mut groups = if tenant.as_str() == ANONYMOUS {
            app.rules.manager().configured().into_iter().map(|group| (group.file.clone(), group)).collect()
        } else {
            app.tenants.groups_by_namespace(tenant).await.map_err(ApiError::temporary)?
        };
        groups
            .sort_by(|(file, one), (other_file, other)| (file, &one.group.name).cmp(&(other_file, &other.group.name)));

        let shown = |file: String| if scope.is_cross_tenant() { file_with_tenant(&file, tenant) } else { file };
        all.extend(groups.into_iter().map(|(file, configured)| Listed { tenant, file: shown(file), configured }));
    }
    Ok(all)
}

fn file_with_tenant(file: &str, tenant: &TenantId) -> String {
    format!("{tenant}/{file}")
}

/// Adds the tenant to a group and its alerts, because other tenants may use the same names.
fn name_tenant(group: &mut GroupStatus, scope: &ReadScope, tenant: &TenantId) {
    group.file = file_with_tenant(&group.file, tenant);
    for rule in &mut group.rules {
        let RuleStatus::Alerting(rule) = rule else { continue };
        for alert in rule.alerts.iter_mut().flatten() {
            let labels = alert.labels.iter().map(|label| (scope.shown_name(label.name), label.value));
            alert.labels = LabelSet::from_pairs(labels.chain([(TENANT_LABEL.into(), tenant.as_str())]));
        }
    }
}
