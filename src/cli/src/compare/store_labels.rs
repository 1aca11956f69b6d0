//! Thanos Query adds the external labels of a server to its rules, but not to their alerts. In Pharos these labels come
//! from the series, so the alerts have them and the rules do not. Neither is a difference.

use std::collections::BTreeSet;

use serde_json::Value;

use super::side::Side;
use crate::fields::{items, text};
use crate::inventory::{self, labels};

/// The names and values of the external labels of Thanos' stores.
#[derive(Debug)]
pub(super) struct StoreLabels(BTreeSet<(String, String)>);

impl StoreLabels {
    /// Other systems lack the route. All labels are then compared, so a failure cannot hide a difference.
    pub(super) async fn read(old: &Side) -> Self {
        let by_kind = old.get("stores").await.unwrap_or_default();
        let stores = by_kind.as_object().into_iter().flatten().flat_map(|(_, stores)| items(stores));
        let pairs = stores.flat_map(|store| items(&store["labelSets"])).filter_map(Value::as_object).flatten();
        Self(pairs.map(|(name, value)| (name.clone(), text(value).to_owned())).collect())
    }

    /// Removes the labels from each of the old rules that Pharos has only without them.
    pub(super) fn align_rules(&self, old: &mut Value, new: &Value) {
        let known = inventory::rules(new);
        for group in items_mut(old, "groups") {
            let name = text(&group["name"]).to_owned();
            for rule in items_mut(group, "rules") {
                self.align(rule, |rule| known.contains_key(&inventory::describe_rule(&name, rule)));
            }
        }
    }

    /// Removes the labels from each of the new alerts that Thanos has only without them.
    pub(super) fn align_alerts(&self, old: &Value, new: &mut Value) {
        let known: BTreeSet<String> = items(&old["alerts"]).iter().map(|alert| labels(&alert["labels"])).collect();
        for alert in items_mut(new, "alerts") {
            self.align(alert, |alert| known.contains(&labels(&alert["labels"])));
        }
    }

    fn align(&self, object: &mut Value, is_known: impl Fn(&Value) -> bool) {
        if is_known(object) {
            return;
        }
        let mut without = object.clone();
        if let Some(pairs) = without.get_mut("labels").and_then(Value::as_object_mut) {
            pairs.retain(|name, value| !self.0.contains(&(name.clone(), text(value).to_owned())));
        }
        if is_known(&without) {
            *object = without;
        }
    }
}

fn items_mut<'a>(object: &'a mut Value, key: &str) -> &'a mut [Value] {
    object.get_mut(key).and_then(Value::as_array_mut).map(Vec::as_mut_slice).unwrap_or_default()
}
