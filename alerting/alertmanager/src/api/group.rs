//! The list of alert groups. A group holds the alerts that are sent in one notification.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_model::LabelSet;
use serde::Serialize;

use super::alert::{GettableAlert, ReceiverName};
use super::filter::AlertFilter;
use super::snapshot::{Firing, Snapshot};
use crate::message::Reason;
use crate::mute::interval;
use crate::route::{Node, group_key, group_labels};
use crate::send::Message;
use crate::template::{before, in_order};

/// An alert group as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GettableGroup {
    pub alerts: Vec<GettableAlert>,
    pub labels: BTreeMap<String, String>,
    pub receiver: ReceiverName,
    pub route_labels: BTreeMap<String, String>,
}

/// A group with those of its alerts that match the filter.
struct Group<'a> {
    route: &'a Node,
    labels: LabelSet,
    alerts: Vec<&'a Firing>,
}

impl Snapshot {
    /// Returns the groups that match `filter`, sorted by labels and then by receiver. The alerts of a group are sorted
    /// by job, instance and then all labels.
    pub fn groups(&self, filter: &AlertFilter) -> Vec<GettableGroup> {
        let mut groups = self.matching_groups(filter);
        let receivers = receivers(&groups);
        groups.retain(|group| filter.muted || self.muted_by(group.route).is_empty());
        groups.sort_by(|one, other| {
            let by_receiver = || one.route.receiver.cmp(&other.route.receiver);
            before(&one.labels, &other.labels)
                .then_with(by_receiver)
                .then_with(|| one.route.position.cmp(&other.route.position))
        });
        groups.into_iter().map(|group| self.gettable_group(group, &receivers)).collect()
    }

    fn matching_groups<'a>(&'a self, filter: &AlertFilter) -> Vec<Group<'a>> {
        let config = &self.active_config.config;
        let mut groups: Vec<Group<'a>> = Vec::new();
        // Routes are identified by address, because two routes may have the same key and settings.
        let mut positions: HashMap<(*const Node, LabelSet), usize> = HashMap::new();

        for firing in &self.firing {
            if !filter.has_status(&self.status(firing, &[])) {
                continue;
            }

            for route in self.active_config.routes.find(&firing.alert.labels) {
                if !filter.has_receiver(&route.receiver) || !filter.has_labels(config, &route.receiver) {
                    continue;
                }

                let labels = group_labels(&route.group_by, &firing.alert.labels);
                let position = *positions.entry((std::ptr::from_ref(route), labels.clone())).or_insert_with(|| {
                    groups.push(Group { route, labels, alerts: Vec::new() });
                    groups.len() - 1
                });
                groups[position].alerts.push(firing);
            }
        }

        groups
    }

    fn gettable_group(&self, mut group: Group<'_>, receivers: &HashMap<&LabelSet, Vec<ReceiverName>>) -> GettableGroup {
        let muted_by = self.muted_by(group.route);
        in_order(&mut group.alerts, |firing| &firing.alert.labels);
        let gettable = |firing: &&Firing| {
            let receivers = receivers.get(&firing.alert.labels).cloned().unwrap_or_default();
            self.gettable(&firing.alert, self.status(firing, &muted_by), receivers)
        };
        GettableGroup {
            alerts: group.alerts.iter().map(gettable).collect(),
            labels: group.labels.iter().map(|label| (label.name.to_owned(), label.value.to_owned())).collect(),
            receiver: ReceiverName { name: group.route.receiver.to_string() },
            route_labels: self.route_labels(&group),
        }
    }

    /// Renders the route's label templates for a group. A label whose template fails is omitted.
    fn route_labels(&self, group: &Group<'_>) -> BTreeMap<String, String> {
        if group.route.labels.is_empty() {
            return BTreeMap::new();
        }

        let message = Message {
            receiver: group.route.receiver.clone(),
            reason: Reason::First,
            firing: group.alerts.iter().map(|firing| firing.alert.clone()).collect(),
            resolved: Vec::new(),
            group_key: group_key(group.route, &group.labels).into(),
            group_labels: group.labels.clone(),
            route_labels: Arc::new(group.route.labels.clone()),
            external_url: self.external_url.clone(),
            now: self.as_of.now,
            idempotency_key: String::new(),
            receiver_data: BTreeMap::new(),
        };

        let printed = self.templates.route_labels(&message).into_iter();
        printed.filter_map(|(label, printed)| Some((label, printed.ok()?))).collect()
    }

    fn muted_by<'a>(&self, route: &'a Node) -> Vec<&'a str> {
        let intervals = &self.active_config.config.time_intervals;
        interval::muted_by(intervals, &route.mute_time_intervals, &route.active_time_intervals, self.as_of.now)
    }
}

/// Maps each alert to the sorted receivers of those of `groups` that contain it.
fn receivers<'a>(groups: &[Group<'a>]) -> HashMap<&'a LabelSet, Vec<ReceiverName>> {
    let mut receivers: HashMap<&LabelSet, Vec<ReceiverName>> = HashMap::new();
    for group in groups {
        for firing in &group.alerts {
            let name = ReceiverName { name: group.route.receiver.to_string() };
            receivers.entry(&firing.alert.labels).or_default().push(name);
        }
    }
    receivers.values_mut().for_each(|names| names.sort_unstable());
    receivers
}
