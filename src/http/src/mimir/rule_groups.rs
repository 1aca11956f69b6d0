//! The ruler's configuration API: a tenant's rule groups by namespace.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use pharos_cluster::meta::{StoredGroup, TenantChange};
use pharos_model::labels::quote;
use pharos_node::tenants::{INTERVAL_MS_DEFAULT, check_names};
use pharos_rules::single_group::{self, SingleGroup};

use super::source_tenants;
use super::upload::{ConfigStore, PlainError, not_found, yaml};
use crate::api::success;
use crate::authorization::Authorized;
use crate::error::ApiError;

/// Grafana recognizes the API by these texts.
const NO_GROUP: &str = "group does not exist";
const NO_NAMESPACE: &str = "no rule groups found";

type HandlerResult = Result<Response, PlainError>;

pub(super) async fn all(store: ConfigStore) -> HandlerResult {
    Ok(listing(store.read().await?.rules.iter()))
}

pub(super) async fn list(store: ConfigStore, Path(namespace): Path<String>) -> HandlerResult {
    Ok(listing(store.read().await?.rules.get_key_value(&namespace).into_iter()))
}

pub(super) async fn show(store: ConfigStore, Path((namespace, name)): Path<(String, String)>) -> HandlerResult {
    Ok(yaml(store.read().await?.group(&namespace, &name).ok_or_else(|| not_found(NO_GROUP))?.content.to_string()))
}

pub(super) async fn set(
    store: ConfigStore,
    Path(namespace): Path<String>,
    authorized: Authorized,
    headers: HeaderMap,
    body: Body,
) -> HandlerResult {
    let SingleGroup { group: parsed, canonical } =
        store.parse(body, |app, text| single_group::read(&text, &app.parser_options)).await?;
    let tenants = &store.state.app.tenants;

    let name = parsed.name.clone();
    let interval_ms = parsed.interval_ms.unwrap_or(INTERVAL_MS_DEFAULT);
    check_names(&namespace, &name).map_err(ApiError::bad_data)?;
    source_tenants::check(&store, authorized.caller(), &parsed.source_tenants)?;
    let limits = store.state.app.node.limits();
    let tenant = &store.tenant;
    limits.check_rule_group(tenant, parsed.rules.len(), interval_ms)?;
    store.state.app.tenants.check_group(tenant, &namespace, &parsed).map_err(ApiError::bad_data)?;

    let config = store.read().await?;
    if config.group(&namespace, &name).is_none() {
        limits.check_rule_group_count(tenant, config.groups().count() + 1)?;
    }

    // The metadata checks the count again, because requests may be concurrent.
    let groups_max = limits.of(tenant).ruler_max_rule_groups_per_tenant.filter(|max| *max > 0);
    let default_delay_ms = tenants.default_delay_ms(&config, &namespace, &name);
    let author = source_tenants::author(&store, authorized.caller(), &headers, &parsed.source_tenants);
    let group = StoredGroup { interval_ms, content: canonical.into(), default_delay_ms, author };
    accept(&store, TenantChange::PutGroup { namespace, name, group, groups_max }).await
}

pub(super) async fn remove(store: ConfigStore, Path((namespace, name)): Path<(String, String)>) -> HandlerResult {
    store.read().await?.group(&namespace, &name).ok_or_else(|| not_found(NO_GROUP))?;
    accept(&store, TenantChange::DeleteGroup { namespace, name }).await
}

pub(super) async fn clear(store: ConfigStore, Path(namespace): Path<String>) -> HandlerResult {
    store.read().await?.rules.get(&namespace).ok_or_else(|| not_found(NO_NAMESPACE))?;
    accept(&store, TenantChange::DeleteNamespace(namespace)).await
}

pub(super) async fn remove_all(store: ConfigStore) -> Result<(), PlainError> {
    Ok(store.change(TenantChange::DeleteRules).await?)
}

async fn accept(store: &ConfigStore, change: TenantChange) -> HandlerResult {
    store.change(change).await?;
    Ok((StatusCode::ACCEPTED, success(&())).into_response())
}

fn listing<'a>(namespaces: impl Iterator<Item = (&'a String, &'a BTreeMap<String, StoredGroup>)>) -> Response {
    let mut text = String::new();
    for (namespace, groups) in namespaces {
        text += &format!("{}:\n", quote(namespace));
        text.extend(groups.values().map(|group| single_group::list_item(&group.content)));
    }
    yaml(if text.is_empty() { "{}\n".to_owned() } else { text })
}
