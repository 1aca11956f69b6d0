//! The stores behind Thanos Query: whether they work, and what becomes of their external labels.
//!
//! A store adds its external labels to the series that its rules record and to the alerts that it sends. Its API shows
//! them on the rules, but not on their alerts. In Pharos they have to come from the rule, or from the series it reads.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::matcher::Matcher;
use pharos_promql::{ParserOptions, parse_expr};
use serde_json::Value;

use super::refusal::{Unanswered, optional};
use super::report::{Findings, some_of};
use super::side::Side;
use super::{settings, shape};
use crate::fields::{items, text};
use crate::inventory::{self, labels};

/// The number of external labels of one rule or alert whose combinations are tried.
const LABELS_MAX: usize = 8;

/// The name and the value of a label.
type Pair = (String, String);

#[derive(Debug)]
pub(super) struct Stores {
    labels: BTreeSet<Pair>,
    has_receivers: bool,
}

/// An old rule that Pharos has only without an external label.
#[derive(Debug)]
pub(super) struct Unlabelled {
    label: Pair,
    rule: Value,
}

impl Stores {
    /// Fails while a store is down, because Thanos then leaves it out of all responses without a warning.
    pub(super) async fn read(old: &Side) -> Result<Self, Unanswered> {
        // Other systems lack the route.
        let by_kind = optional(old.get("stores").await)?.unwrap_or_default();
        let stores = Vec::from_iter(by_kind.as_object().into_iter().flatten().flat_map(|(_, stores)| items(stores)));
        if let Some(store) = stores.iter().find(|store| !text(&store["lastError"]).is_empty()) {
            let error = text(&store["lastError"]);
            return Err(Unanswered::Failed(format!("Thanos cannot reach its store {}: {error}", store["name"])));
        }

        let sets = stores.iter().flat_map(|store| items(&store["labelSets"]));
        Ok(Self { labels: sets.flat_map(pairs).collect(), has_receivers: !items(&by_kind["receive"]).is_empty() })
    }

    /// Records that Thanos does not know the targets or the rules of the servers that write to it.
    pub(super) fn note_senders(&self, subject: &str, found: &mut Findings) {
        if self.has_receivers {
            found
                .not_checked
                .push(format!("the {subject} of the servers that write to Receive: Thanos does not show them"));
        }
    }

    /// Removes the labels from each of the old rules that Pharos has only without them, and returns them.
    pub(super) fn align_rules(&self, old: &mut Value, new: &Value) -> Vec<Unlabelled> {
        let known = inventory::rules(new);
        let mut unlabelled = Vec::new();
        for group in items_mut(old, "groups") {
            let name = text(&group["name"]).to_owned();
            for rule in items_mut(group, "rules") {
                self.adopt_expression(rule, &name, new);
                let removed = self.align(rule, |rule| known.contains_key(&inventory::describe_rule(&name, rule)));
                unlabelled.extend(removed.into_iter().map(|label| Unlabelled { label, rule: rule.clone() }));
            }
        }
        unlabelled
    }

    /// Gives an old rule the expression of Pharos, if that only adds the store's labels to groupings and selectors.
    fn adopt_expression(&self, rule: &mut Value, group: &str, new: &Value) {
        let external = Vec::from_iter(pairs(&rule["labels"]).filter(|pair| self.labels.contains(pair)));
        if external.is_empty() {
            return;
        }
        let groups = items(&new["groups"]).iter().filter(|ours| ours["name"] == group);
        let namesakes = groups.flat_map(|ours| items(&ours["rules"])).filter(|ours| ours["name"] == rule["name"]);
        let queries = Vec::from_iter(namesakes.map(|ours| text(&ours["query"])));

        // An unchanged expression is the better match.
        let adopted = [&external[..0], &external[..]].into_iter().find_map(|labels| {
            let theirs = shape::without_labels(text(&rule["query"]), labels)?;
            queries.iter().copied().find(|ours| shape::without_labels(ours, labels).as_ref() == Some(&theirs))
        });
        if let Some(query) = adopted {
            rule["query"] = query.into();
        }
    }

    /// Removes the labels from each of the new alerts that Thanos has only without them.
    pub(super) fn align_alerts(&self, old: &Value, new: &mut Value) {
        let known: BTreeSet<String> = items(&old["alerts"]).iter().map(|alert| labels(&alert["labels"])).collect();
        for alert in items_mut(new, "alerts") {
            self.align(alert, |alert| known.contains(&labels(&alert["labels"])));
        }
    }

    /// Removes and returns the fewest external labels without which the other side knows the object, if there are any.
    fn align(&self, object: &mut Value, is_known: impl Fn(&Value) -> bool) -> Vec<Pair> {
        let external =
            Vec::from_iter(pairs(&object["labels"]).filter(|pair| self.labels.contains(pair)).take(LABELS_MAX));
        let mut choices = Vec::from_iter(0..1_u32 << external.len());
        choices.sort_by_key(|choice| choice.count_ones());

        for choice in choices {
            let chosen = external.iter().enumerate().filter(|(at, _)| (choice >> at) & 1 == 1);
            let removed = Vec::from_iter(chosen.map(|(_, pair)| pair.clone()));
            let mut without = object.clone();
            if let Some(labels) = without.get_mut("labels").and_then(Value::as_object_mut) {
                labels.retain(|name, _| removed.iter().all(|(removed, _)| removed != name));
            }
            if is_known(&without) {
                *object = without;
                return removed;
            }
        }
        Vec::new()
    }
}

/// Names the external labels that the alerts and the recorded series of these rules get from nowhere in Pharos.
pub(super) async fn name_lost_labels(new: &Side, rules: &[Unlabelled], found: &mut Findings) -> Result<(), Unanswered> {
    if rules.is_empty() {
        return Ok(());
    }
    let config = settings::configuration(new).await?;
    let added_to_alerts = BTreeSet::from_iter(pairs(&config["global"]["external_labels"]));
    let now_ms = chrono::Utc::now().timestamp_millis();

    for label @ (name, value) in BTreeSet::from_iter(rules.iter().map(|rule| &rule.label)) {
        let matcher = Matcher::equal(name, value);
        let is_on_series = !new.instant(&format!("count(up{{{matcher}}})"), now_ms).await?.is_empty();

        let mut losers = BTreeMap::<_, BTreeSet<_>>::new();
        for Unlabelled { rule, .. } in rules.iter().filter(|rule| rule.label == *label) {
            let is_alert = rule["type"] == "alerting";
            let expr = parse_expr(text(&rule["query"]), &ParserOptions::ALL);
            let is_inherited = is_on_series && expr.is_ok_and(|expr| shape::keeps_label(&expr, name));
            let is_added = is_alert && added_to_alerts.contains(label);
            if !is_inherited && !is_added {
                let kind = if is_alert { "alerts" } else { "recorded series" };
                losers.entry(kind).or_default().insert(text(&rule["name"]));
            }
        }
        for (kind, names) in losers {
            found.differ(
                format!("these {kind} would lose the external label {matcher} of their Thanos store: {}", some_of(names)),
                "Add the label to the `labels` of a Ruler's groups. For the rules of a Prometheus, add it to the jobs, and to each `by` and `on`.",
            );
        }
    }
    Ok(())
}

fn pairs(labels: &Value) -> impl Iterator<Item = Pair> {
    labels.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), text(value).to_owned()))
}

fn items_mut<'a>(object: &'a mut Value, key: &str) -> &'a mut [Value] {
    object.get_mut(key).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
