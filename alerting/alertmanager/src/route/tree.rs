//! The tree of routes, each node with all that it has from those above it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::LabelSet;
use pharos_model::matcher::{Matcher, all_match};

use crate::config::{GroupBy, Route};
use crate::matcher::display_all;

const GROUP_WAIT: Duration = Duration::from_secs(30);
const GROUP_INTERVAL: Duration = Duration::from_secs(5 * 60);
const REPEAT_INTERVAL: Duration = Duration::from_secs(4 * 60 * 60);

/// A node and those below it.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub receiver: Arc<str>,
    pub group_by: GroupBy,
    pub group_wait: Duration,
    pub group_interval: Duration,
    pub repeat_interval: Duration,
    pub mute_time_intervals: Vec<String>,
    pub active_time_intervals: Vec<String>,
    /// Those of the nodes above are among them. Texts are templates.
    pub labels: BTreeMap<String, String>,
    pub matchers: Vec<Matcher>,
    /// Whether the nodes behind it see its alerts, too.
    pub continues: bool,
    /// Its part of the keys of its groups. Others may have the same.
    pub key: Arc<str>,
    /// How many nodes before it in the file have the same key and group by the same labels. Receivers see no difference between their
    /// groups, but notifications of one say nothing of the other.
    pub duplicates_before: usize,
    /// How many nodes are before it in the file at all.
    pub position: usize,
    pub children: Vec<Node>,
}

/// The root.
#[derive(Clone, Debug, PartialEq)]
pub struct Tree(Node);

impl Tree {
    pub fn new(route: &Route) -> Self {
        let root = Node {
            receiver: Arc::default(),
            group_by: GroupBy::Labels(Default::default()),
            group_wait: GROUP_WAIT,
            group_interval: GROUP_INTERVAL,
            repeat_interval: REPEAT_INTERVAL,
            mute_time_intervals: Vec::new(),
            active_time_intervals: Vec::new(),
            labels: BTreeMap::new(),
            matchers: Vec::new(),
            continues: false,
            key: Arc::default(),
            duplicates_before: 0,
            position: 0,
            children: Vec::new(),
        };
        Self(root.below(route, None, &mut Vec::new()))
    }

    pub fn root(&self) -> &Node {
        &self.0
    }

    /// Where an alert goes, in the order of the file; at least one node, since the root takes what no other does.
    pub fn find(&self, alert: &LabelSet) -> Vec<&Node> {
        let mut found = Vec::new();
        self.0.find(alert, &mut found);
        found
    }
}

impl Node {
    /// The node of a route that stands below this one, or in its place.
    fn below(&self, route: &Route, above: Option<&str>, known: &mut Vec<(Arc<str>, GroupBy)>) -> Self {
        let mut labels = self.labels.clone();
        labels.extend(route.labels.clone());
        let mut node = Self {
            receiver: route.receiver.as_deref().map_or_else(|| self.receiver.clone(), Arc::from),
            group_by: route.group_by.clone().unwrap_or_else(|| self.group_by.clone()),
            group_wait: route.group_wait.unwrap_or(self.group_wait),
            group_interval: route.group_interval.unwrap_or(self.group_interval),
            repeat_interval: route.repeat_interval.unwrap_or(self.repeat_interval),
            mute_time_intervals: route.mute_time_intervals.clone(),
            active_time_intervals: route.active_time_intervals.clone(),
            labels,
            matchers: route.matchers.clone(),
            continues: route.continues,
            key: route_key(above, &route.matchers).into(),
            duplicates_before: 0,
            position: known.len(),
            children: Vec::new(),
        };
        let own = (node.key.clone(), node.group_by.clone());
        node.duplicates_before = known.iter().filter(|other| **other == own).count();
        known.push(own);
        node.children = route.routes.iter().map(|route| node.below(route, Some(&*node.key), known)).collect();
        node
    }

    /// Whether the node or one below it takes the alert.
    fn find<'a>(&'a self, alert: &LabelSet, found: &mut Vec<&'a Self>) -> bool {
        if !all_match(&self.matchers, alert) {
            return false;
        }
        let before = found.len();
        for child in &self.children {
            if child.find(alert, found) && !child.continues {
                break;
            }
        }
        if found.len() == before {
            found.push(self);
        }
        true
    }
}

/// The part of a group's key that a route has from its matchers and those above it.
fn route_key(above: Option<&str>, matchers: &[Matcher]) -> String {
    let own = display_all(matchers);
    above.map_or_else(|| format!("{{{own}}}"), |above| format!("{above}/{{{own}}}"))
}
