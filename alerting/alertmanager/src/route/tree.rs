//! The routing tree, with inherited settings resolved in each node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_model::LabelSet;
use pharos_model::matcher::{Matcher, all_match};

use crate::config::{GroupBy, Route};
use crate::matcher::{Index, display_all};

const GROUP_WAIT: Duration = Duration::from_secs(30);
const GROUP_INTERVAL: Duration = Duration::from_secs(5 * 60);
const REPEAT_INTERVAL: Duration = Duration::from_secs(4 * 60 * 60);

/// A route and its children.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub receiver: Arc<str>,
    pub group_by: GroupBy,
    pub group_wait: Duration,
    pub group_interval: Duration,
    pub repeat_interval: Duration,
    pub mute_time_intervals: Vec<String>,
    pub active_time_intervals: Vec<String>,
    /// The route labels, including inherited ones. The values are templates.
    pub labels: BTreeMap<String, String>,
    pub matchers: Vec<Matcher>,
    /// Whether a matching alert is also tested against the following sibling routes.
    pub continues: bool,
    /// The route's part of its group keys. It need not be unique.
    pub key: Arc<str>,
    /// The number of earlier routes in the file that have the same key and group by the same labels. Their groups look
    /// identical to receivers, but their notifications are tracked separately.
    pub duplicates_before: usize,
    /// The index of this route among all routes, in file order.
    pub position: usize,
    pub children: Vec<Node>,
    /// The matchers of the children, by position.
    index: Index,
}

/// The routing tree, represented by its root.
#[derive(Clone, Debug, PartialEq)]
pub struct Tree(Node);

/// How the routes so far group their alerts, by route key.
type Known = BTreeMap<Arc<str>, Vec<GroupBy>>;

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
            index: Index::default(),
        };
        Self(root.below(route, None, &mut Known::new(), &mut 0))
    }

    pub fn root(&self) -> &Node {
        &self.0
    }

    /// Returns the routes that an alert goes to, in file order. There is at least one, because the root matches every
    /// alert.
    pub fn find(&self, alert: &LabelSet) -> Vec<&Node> {
        let mut found = Vec::new();
        self.0.find(alert, &mut found);
        found
    }
}

impl Node {
    /// Builds the node for `route`, which inherits its missing settings from `self`. For the root, `self` holds the
    /// defaults.
    fn below(&self, route: &Route, above: Option<&str>, known: &mut Known, count: &mut usize) -> Self {
        let mut separate = Known::new();
        let known = if route.is_separate { &mut separate } else { known };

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
            position: *count,
            children: Vec::new(),
            index: Index::from_lists(route.routes.iter().map(|child| &child.matchers)),
        };

        let same_key = known.entry(node.key.clone()).or_default();
        node.duplicates_before = same_key.iter().filter(|other| **other == node.group_by).count();
        same_key.push(node.group_by.clone());

        *count += 1;
        node.children = route.routes.iter().map(|route| node.below(route, Some(&*node.key), known, count)).collect();
        node
    }

    /// Adds the matching routes of this subtree to `found`, and returns whether this node matches.
    fn find<'a>(&'a self, alert: &LabelSet, found: &mut Vec<&'a Self>) -> bool {
        if !all_match(&self.matchers, alert) {
            return false;
        }
        let before = found.len();
        for child in self.index.candidates(alert, 0).into_iter().map(|at| &self.children[at]) {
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

/// Builds a route's key from its parent's key and its own matchers.
fn route_key(above: Option<&str>, matchers: &[Matcher]) -> String {
    let own = display_all(matchers);
    above.map_or_else(|| format!("{{{own}}}"), |above| format!("{above}/{{{own}}}"))
}
