//! The filters and the pagination of a `rules` request. They depend only on the configuration of the rules.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::labels::quote;
use pharos_model::matcher::all_match;
use pharos_model::{LabelSet, Matcher, TenantId};
use pharos_promql::ParserOptions;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Rule;
use pharos_rules::status::{AlertLists, GroupStatus, RuleStatus, Selection};

use crate::error::ApiError;
use crate::params::Params;

#[derive(Debug, Default)]
pub(super) struct Choice {
    names: BTreeSet<String>,
    groups: BTreeSet<String>,
    files: BTreeSet<String>,
    matcher_sets: Vec<Vec<Matcher>>,
    /// `None` selects both kinds.
    kind: Option<Kind>,
    exclude_alerts: bool,
    groups_max: Option<usize>,
    /// The token of the first group of the page.
    token: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Alerting,
    Recording,
}

/// A group that the caller may see.
#[derive(Debug)]
pub(super) struct Listed<'a> {
    pub tenant: &'a TenantId,
    /// The file as the response shows it.
    pub file: String,
    pub configured: Arc<ConfiguredGroup>,
}

impl Choice {
    pub(super) fn alerting_rules() -> Self {
        Self { kind: Some(Kind::Alerting), ..Self::default() }
    }

    pub(super) fn read(params: &Params, parser: &ParserOptions) -> Result<Self, ApiError> {
        let all = |name| params.all(name).map(str::to_owned).collect();
        let kind = match params.get("type").map(str::to_lowercase).as_deref() {
            None => None,
            Some("alert") => Some(Kind::Alerting),
            Some("record") => Some(Kind::Recording),
            Some(other) => {
                return Err(ApiError::invalid_parameter("type", format!("not supported value {}", quote(other))));
            }
        };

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
    pub(super) fn add_filters_of_mimir(&mut self, params: &Params) {
        for (name, values) in
            [("rule_name", &mut self.names), ("rule_group", &mut self.groups), ("file", &mut self.files)]
        {
            if values.is_empty() {
                values.extend(params.all(name).map(str::to_owned));
            }
        }
    }

    /// Returns the groups of the requested page, and the token of the next one. `groups` must already be in order.
    pub(super) fn page<'a>(&self, groups: Vec<Listed<'a>>) -> Result<(Vec<Listed<'a>>, Option<String>), ApiError> {
        let first = match &self.token {
            None => 0,
            Some(token) => groups.iter().position(|group| token_of(group) == *token).ok_or_else(|| {
                let reason = format!("invalid group_next_token '{token}'. were rule groups changed?");
                ApiError::invalid_parameter("group_next_token", reason)
            })?,
        };

        let mut chosen = groups.into_iter().skip(first).filter(|group| self.has_group(group));
        let page = chosen.by_ref().take(self.groups_max.unwrap_or(usize::MAX)).collect();
        Ok((page, chosen.next().as_ref().map(token_of)))
    }

    /// Returns what the nodes have to report about these groups of one tenant.
    pub(super) fn selection<'a>(&self, groups: impl Iterator<Item = &'a Listed<'a>>) -> Selection {
        Selection::Part {
            alerts: if self.exclude_alerts { AlertLists::Excluded } else { AlertLists::Included },
            groups: groups.map(|listed| listed.configured.key().to_string()).collect(),
            rule_names: self.names.clone(),
        }
    }

    /// Returns the group with only the chosen rules, or `None` if it has none.
    pub(super) fn with_chosen_rules(&self, mut group: GroupStatus) -> Option<GroupStatus> {
        group.rules.retain(|rule| {
            let kind = if matches!(rule, RuleStatus::Alerting(_)) { Kind::Alerting } else { Kind::Recording };
            self.has_rule(kind, rule.name(), || rule.labels())
        });
        (!group.rules.is_empty()).then_some(group)
    }

    fn has_group(&self, Listed { file, configured, .. }: &Listed<'_>) -> bool {
        let is_chosen = |rule: &Rule| {
            let kind = if matches!(rule, Rule::Alerting(_)) { Kind::Alerting } else { Kind::Recording };
            self.has_rule(kind, rule.name(), || LabelSet::from_pairs(rule.labels()))
        };
        is_requested(&self.groups, &configured.group.name)
            && is_requested(&self.files, file)
            && configured.group.rules.iter().any(is_chosen)
    }

    fn has_rule(&self, kind: Kind, name: &str, labels: impl FnOnce() -> LabelSet) -> bool {
        let has_match = |labels: LabelSet| self.matcher_sets.iter().any(|matchers| all_match(matchers, &labels));
        self.kind.is_none_or(|requested| requested == kind)
            && is_requested(&self.names, name)
            && (self.matcher_sets.is_empty() || has_match(labels()))
    }
}

fn is_requested(requested: &BTreeSet<String>, name: &str) -> bool {
    requested.is_empty() || requested.contains(name)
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

fn token_of(group: &Listed<'_>) -> String {
    let key = format!("{};{}", group.file, group.configured.group.name);
    let digest = ring::digest::digest(&ring::digest::SHA256, key.as_bytes());
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use pharos_rules::check::{UnknownKeys, read_groups};
    use pharos_rules::state::GroupState;
    use serde_json::json;

    use super::*;

    fn groups(tenant: &TenantId) -> Vec<Listed<'_>> {
        let text = "groups:\n- name: a\n  rules:\n  - {record: r, expr: up}\n  - {alert: A, expr: up, labels: {team: x}}\n- name: b\n  rules: [{alert: B, expr: up}]\n- name: c\n  rules: [{record: r, expr: up}]\n";
        let groups = read_groups(text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups;
        let shown = |group| {
            let configured =
                ConfiguredGroup { file: "f.yml".into(), file_key: "f.yml".into(), group, interval_ms: 60_000 };
            Listed { tenant, file: configured.file.clone(), configured: Arc::new(configured) }
        };
        groups.into_iter().map(shown).collect()
    }

    /// Returns the status of the page and the token of the next one, or the error.
    fn page(query: &str) -> Result<(Vec<GroupStatus>, Option<String>), String> {
        let tenant = TenantId::anonymous();
        let choice = Choice::read(&Params::of(query), &ParserOptions::default()).map_err(|error| error.message)?;
        let (chosen, token) = choice.page(groups(&tenant)).map_err(|error| error.message)?;

        let selection = choice.selection(chosen.iter());
        let selected = groups(&tenant).into_iter().map(|it| it.configured).filter(|it| selection.has_group(it));
        let reported = selected.map(|it| GroupStatus::new(&it, &GroupState::new(&it.group), &selection));
        Ok((
            reported.map(|group| choice.with_chosen_rules(group).expect("no group is reported in vain")).collect(),
            token,
        ))
    }

    /// Like [`page`], with only the names of the rules.
    fn list(query: &str) -> Result<(String, Option<String>), String> {
        let (groups, token) = page(query)?;
        let names = |group: &GroupStatus| group.rules.iter().map(RuleStatus::name).collect::<Vec<_>>().join(",");
        Ok((groups.iter().map(names).collect::<Vec<_>>().join(" "), token))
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
        assert_eq!((first.as_str(), token.as_str()), ("r,A B", &*token_of(&groups(&TenantId::anonymous())[2])));
        assert_eq!(token.len(), 64);
        assert_eq!(list(&format!("group_limit=2&group_next_token={token}")).unwrap(), ("r".to_owned(), None));
        assert!(list("group_limit=0").unwrap_err().contains("greater than 0"));
        assert!(list("group_next_token=x").unwrap_err().contains("group_limit needs to be present"));
        assert!(list("group_limit=1&group_next_token=x").unwrap_err().contains("were rule groups changed?"));
    }

    #[test]
    fn alerts_are_left_out_on_demand() {
        let page = |query: &str| json!({"groups": page(query).unwrap().0});
        assert_eq!(page("")["groups"][1]["rules"][0]["alerts"], json!([]));
        assert_eq!(page("exclude_alerts=true")["groups"][1]["rules"][0]["alerts"], json!(null));
        let rule = &page("")["groups"][0]["rules"][0];
        assert_eq!((&rule["type"], &rule["health"]), (&json!("recording"), &json!("unknown")));
        assert_eq!(rule["lastEvaluation"], "0001-01-01T00:00:00Z");
    }
}
