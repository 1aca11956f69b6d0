//! The `rules`, `alerts` and `alertmanagers` endpoints. Any node responds for the whole cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use pharos_memory::Account;
use pharos_model::labels::quote;
use pharos_model::matcher::all_match;
use pharos_model::scope::TENANT_LABEL;
use pharos_model::tenant::ANONYMOUS;
use pharos_model::{LabelSet, Matcher, ReadScope, TenantId};
use pharos_node::{AlertLists, App, Completeness};
use pharos_promql::ParserOptions;
use pharos_replica::off_thread;
use pharos_replica::peers::broadcast::ClusterResponse;
use pharos_rules::status::{AlertStatus, GroupStatus, RuleStatus};
use serde::Serialize;
use serde_json::json;

use super::super::error::ApiError;
use super::super::guarded_body::until_sent;
use super::super::params::{Params, UrlParams};
use super::super::patterns::parse_params;
use super::partial::{completeness, uncached_if_partial};
use super::{success, warned};
use crate::alerting_tenant::{AlertingTenants, BelowMimir};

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
    let lists = if choice.exclude_alerts { AlertLists::Excluded } else { AlertLists::Included };
    let (groups, memory) = groups(&app, &scope, lists, completeness(&params, app.flags.query_timeout)).await?;
    let ClusterResponse { merged, warnings } = groups;
    let page =
        off_thread(move || choice.page(merged).map(|page| uncached_if_partial(warned(&page, &warnings), &warnings)))
            .await?;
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
    let (groups, memory) = groups(&app, &scope, AlertLists::Included, Completeness::Required).await?;
    let alerts = groups.merged.into_iter().flat_map(|group| group.rules).filter_map(|rule| match rule {
        RuleStatus::Alerting(rule) => rule.alerts,
        RuleStatus::Recording(_) => None,
    });
    let data = BTreeMap::from([("alerts", alerts.flatten().collect::<Vec<AlertStatus>>())]);
    Ok(until_sent(off_thread(move || warned(&data, &groups.warnings)).await, memory))
}

/// Lists the discovered Alertmanagers. Every node discovers all of them, regardless of which it sends alerts to.
pub(crate) async fn alertmanagers(State(app): State<Arc<App>>) -> Response {
    let urls = app.alertmanagers.urls();
    let listed = |urls: &[String]| urls.iter().map(|url| json!({"url": url})).collect::<Vec<_>>();
    success(&json!({"activeAlertmanagers": listed(&urls.active), "droppedAlertmanagers": listed(&urls.dropped)}))
}

/// Returns all rule groups, and the memory account that they are charged to.
async fn groups(
    app: &App,
    scope: &ReadScope,
    lists: AlertLists,
    completeness: Completeness,
) -> Result<(ClusterResponse<Vec<GroupStatus>>, Arc<Account>), ApiError> {
    let look = |memory: Arc<Account>| async move { Ok(gather(app, scope, lists, completeness, &memory).await) };
    let (gathered, memory) = app.lookups.run_for_status(scope.first(), look).await?;
    Ok((gathered.map_err(ApiError::temporary)?, memory))
}

async fn gather(
    app: &App,
    scope: &ReadScope,
    lists: AlertLists,
    completeness: Completeness,
    memory: &Account,
) -> Result<ClusterResponse<Vec<GroupStatus>>, String> {
    let mut all = ClusterResponse { merged: Vec::new(), warnings: Vec::new() };
    for part in scope.tenants() {
        let mut groups = match part.tenant.as_str() {
            ANONYMOUS => app
                .node
                .rule_groups(app.rules.manager(), None, lists, completeness, memory)
                .await
                .map_err(|it| it.to_string())?,
            _ => app.tenants.rule_groups(&part.tenant, lists, completeness, memory).await?,
        };
        if scope.is_cross_tenant() {
            groups.merged.iter_mut().for_each(|group| name_tenant(group, scope, &part.tenant));
        }
        all.merged.append(&mut groups.merged);
        all.warnings.append(&mut groups.warnings);
    }

    Ok(all)
}

/// Adds the tenant to a group and its alerts, because other tenants may use the same names.
fn name_tenant(group: &mut GroupStatus, scope: &ReadScope, tenant: &TenantId) {
    group.file = format!("{tenant}/{}", group.file);
    for rule in &mut group.rules {
        let RuleStatus::Alerting(rule) = rule else { continue };
        for alert in rule.alerts.iter_mut().flatten() {
            let labels = alert.labels.iter().map(|label| (scope.shown_name(label.name), label.value));
            alert.labels = LabelSet::from_pairs(labels.chain([(TENANT_LABEL.into(), tenant.as_str())]));
        }
    }
}

/// The filters and pagination of a `rules` request.
#[derive(Debug, Default)]
struct Choice {
    names: Vec<String>,
    groups: Vec<String>,
    files: Vec<String>,
    matcher_sets: Vec<Vec<Matcher>>,
    /// `alert` or `record`. `None` selects both.
    kind: Option<String>,
    exclude_alerts: bool,
    groups_max: Option<usize>,
    /// The token of the first group of the page.
    token: Option<String>,
}

/// A page of groups, with the token for the next page.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    groups: Vec<GroupStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group_next_token: Option<String>,
}

impl Choice {
    fn read(params: &Params, parser: &ParserOptions) -> Result<Self, ApiError> {
        let all = |name| params.all(name).map(str::to_owned).collect();
        let kind = params.get("type").map(str::to_lowercase);
        if let Some(other) = kind.as_deref().filter(|kind| !["alert", "record"].contains(kind)) {
            return Err(ApiError::invalid_parameter("type", format!("not supported value {}", quote(other))));
        }

        let exclude_alerts = params.flag("exclude_alerts").map_err(|_| {
            let text = quote(&params.get("exclude_alerts").unwrap_or_default().to_lowercase());
            let reason = format!("error converting exclude_alerts: strconv.ParseBool: parsing {text}: invalid syntax");
            ApiError::invalid_parameter("exclude_alerts", reason)
        })?;

        let token = params.get("group_next_token").map(str::to_owned);
        let limit = params.get("group_limit");
        if token.is_some() && limit.is_none() {
            let reason = "group_limit needs to be present in order to paginate over the groups";
            return Err(ApiError::invalid_parameter("group_next_token", reason));
        }
        let groups_max = limit.map(groups_max).transpose()?;

        Ok(Self {
            names: all("rule_name[]"),
            groups: all("rule_group[]"),
            files: all("file[]"),
            matcher_sets: params.selective_matcher_sets(parser)?,
            kind,
            exclude_alerts,
            groups_max,
            token,
        })
    }

    /// Mimir also accepts the names of filters without brackets.
    fn add_filters_of_mimir(&mut self, params: &Params) {
        for (name, values) in
            [("rule_name", &mut self.names), ("rule_group", &mut self.groups), ("file", &mut self.files)]
        {
            if values.is_empty() {
                values.extend(params.all(name).map(str::to_owned));
            }
        }
    }

    /// Returns the requested page. `groups` must already be in order.
    fn page(&self, groups: Vec<GroupStatus>) -> Result<Page, ApiError> {
        let mut rest = &groups[..];
        if let Some(token) = &self.token {
            let first = groups.iter().position(|group| token_of(group) == *token).ok_or_else(|| {
                let reason = format!("invalid group_next_token '{token}'. were rule groups changed?");
                ApiError::invalid_parameter("group_next_token", reason)
            })?;
            rest = &groups[first..];
        }
        let mut page = Page { groups: Vec::new(), group_next_token: None };
        for group in rest.iter().filter_map(|group| self.of_group(group)) {
            if self.groups_max == Some(page.groups.len()) {
                page.group_next_token = Some(token_of(&group));
                break;
            }
            page.groups.push(group);
        }
        Ok(page)
    }

    /// Returns the group with only the selected rules, or `None` if no rule is selected.
    fn of_group(&self, group: &GroupStatus) -> Option<GroupStatus> {
        let is_requested = |requested: &[String], name: &String| requested.is_empty() || requested.contains(name);
        if !is_requested(&self.groups, &group.name) || !is_requested(&self.files, &group.file) {
            return None;
        }

        let has_kind = |rule: &RuleStatus| match rule {
            RuleStatus::Alerting(_) => self.kind.as_deref() != Some("record"),
            RuleStatus::Recording(_) => self.kind.as_deref() != Some("alert"),
        };
        let matches = |rule: &RuleStatus| {
            self.matcher_sets.is_empty() || {
                let labels = rule.labels();
                self.matcher_sets.iter().any(|matchers| all_match(matchers, &labels))
            }
        };

        let mut group = group.clone();
        group
            .rules
            .retain(|rule| has_kind(rule) && is_requested(&self.names, &rule.name().to_owned()) && matches(rule));
        if self.exclude_alerts {
            for rule in &mut group.rules {
                if let RuleStatus::Alerting(rule) = rule {
                    rule.alerts = None;
                }
            }
        }

        (!group.rules.is_empty()).then_some(group)
    }
}

fn groups_max(text: &str) -> Result<usize, ApiError> {
    let refused = |reason: String| ApiError::invalid_parameter("group_limit", reason);
    let limit: i32 = text.parse().map_err(|_| {
        let reason = format!("strconv.ParseInt: parsing {}: invalid syntax", quote(text));
        refused(format!("group_limit needs to be a valid number: {reason}"))
    })?;
    match usize::try_from(limit) {
        Ok(limit) if limit > 0 => Ok(limit),
        _ => Err(refused("group_limit needs to be greater than 0".to_owned())),
    }
}

fn token_of(group: &GroupStatus) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, format!("{};{}", group.file, group.name).as_bytes());
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use pharos_rules::check::{UnknownKeys, read_groups};
    use pharos_rules::configured_group::ConfiguredGroup;
    use pharos_rules::state::GroupState;

    use super::*;

    fn groups() -> Vec<GroupStatus> {
        let text = "groups:\n- name: a\n  rules:\n  - {record: r, expr: up}\n  - {alert: A, expr: up, labels: {team: x}}\n- name: b\n  rules: [{alert: B, expr: up}]\n- name: c\n  rules: [{record: r, expr: up}]\n";
        let groups = read_groups(text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups;
        let shown = |group| {
            let configured =
                ConfiguredGroup { file: "f.yml".into(), file_key: "f.yml".into(), group, interval_ms: 60_000 };
            GroupStatus::new(&configured, &GroupState::new(&configured.group))
        };
        groups.into_iter().map(shown).collect()
    }

    /// Returns the rule names by group and the token of the next page, or the error.
    fn list(query: &str) -> Result<(String, Option<String>), String> {
        let read = Choice::read(&Params::of(query), &ParserOptions::default());
        let page = read.and_then(|choice| choice.page(groups())).map_err(|error| error.message)?;
        let names = |group: &GroupStatus| group.rules.iter().map(RuleStatus::name).collect::<Vec<_>>().join(",");
        Ok((page.groups.iter().map(names).collect::<Vec<_>>().join(" "), page.group_next_token))
    }

    #[test]
    fn rules_are_filtered_by_their_properties() {
        for (query, chosen) in [
            ("", "r,A B r"),
            ("type=Alert", "A B"),
            ("type=record", "r r"),
            ("rule_name[]=r&rule_name[]=B", "r B r"),
            ("rule_group[]=a", "r,A"),
            ("file[]=other", ""),
            ("match[]={team=\"x\"}", "A"),
        ] {
            assert_eq!(list(query).unwrap().0, chosen, "{query}");
        }
        assert!(list("type=x").unwrap_err().contains("not supported value \"x\""));
    }

    #[test]
    fn groups_come_in_pages() {
        let (first, token) = list("group_limit=2").unwrap();
        let token = token.unwrap();
        assert_eq!((first.as_str(), token.as_str()), ("r,A B", &*token_of(&groups()[2])));
        assert_eq!(token.len(), 64);
        assert_eq!(list(&format!("group_limit=2&group_next_token={token}")).unwrap(), ("r".to_owned(), None));
        assert!(list("group_limit=0").unwrap_err().contains("greater than 0"));
        assert!(list("group_next_token=x").unwrap_err().contains("group_limit needs to be present"));
        assert!(list("group_limit=1&group_next_token=x").unwrap_err().contains("were rule groups changed?"));
    }

    #[test]
    fn alerts_are_left_out_on_demand() {
        let page = |query: &str| {
            let choice = Choice::read(&Params::of(query), &ParserOptions::default()).unwrap();
            serde_json::to_value(choice.page(groups()).unwrap()).unwrap()
        };
        assert_eq!(page("")["groups"][1]["rules"][0]["alerts"], json!([]));
        assert_eq!(page("exclude_alerts=true")["groups"][1]["rules"][0]["alerts"], json!(null));
        let rule = &page("")["groups"][0]["rules"][0];
        assert_eq!((&rule["type"], &rule["health"]), (&json!("recording"), &json!("unknown")));
        assert_eq!(rule["lastEvaluation"], "0001-01-01T00:00:00Z");
    }
}
