//! Parsing of the `route` section, the tree that assigns alerts to receivers. [`crate::route`] resolves and evaluates
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pharos_model::labels::quote;
use pharos_model::matcher::Matcher;
use pharos_yaml::Position;
use pharos_yaml::decode::{Located, section};

use super::item::Item;
use super::matchers::{MatcherFields, MatcherParser, is_label_name};
use super::print::{ToYamlValue, YamlValue};
use super::scalar::check_template;

/// A node of the routing tree as configured. Settings that it omits are inherited from its parent.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Route {
    pub receiver: Option<String>,
    pub group_by: Option<GroupBy>,
    /// The matchers, which must all match. They are sorted, and include those from `match` and `match_re`.
    pub matchers: Vec<Matcher>,
    /// Neither this nor `active_time_intervals` is inherited.
    pub mute_time_intervals: Vec<String>,
    pub active_time_intervals: Vec<String>,
    /// Whether a matching alert is also tested against the following sibling routes.
    pub continues: bool,
    pub routes: Vec<Route>,
    pub group_wait: Option<Duration>,
    pub group_interval: Option<Duration>,
    pub repeat_interval: Option<Duration>,
    /// Route labels, whose values are templates.
    pub labels: BTreeMap<String, String>,
    /// Whether the route was added from elsewhere, with receivers of its own. Its presence then changes the identity of
    /// no other route.
    pub is_separate: bool,
}

/// How alerts are grouped into notifications.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupBy {
    /// Alerts with equal values for these labels form a group.
    Labels(BTreeSet<String>),
    /// Each alert forms its own group (`...`).
    All,
}

section! {
    /// A route as decoded from the file, before validation.
    struct RawRoute as "config.plain" {
        "receiver" receiver: Located<String>,
        "group_by" group_by: Option<Vec<String>>,
        "match" equal: BTreeMap<String, String>,
        "match_re" regex: BTreeMap<String, Option<String>>,
        "matchers" matchers: Vec<Located<String>>,
        "mute_time_intervals" mute_time_intervals: Vec<Located<String>>,
        "active_time_intervals" active_time_intervals: Vec<Located<String>>,
        "continue" continues: bool,
        "routes" routes: Vec<Item<RawRoute>>,
        "group_wait" group_wait: Option<Duration>,
        "group_interval" group_interval: Option<Duration>,
        "repeat_interval" repeat_interval: Option<Duration>,
        "labels" labels: BTreeMap<String, String>,
    }
}

/// The names of the receivers and time intervals that a route may refer to.
#[derive(Debug)]
pub(super) struct Names {
    pub(super) receivers: BTreeSet<String>,
    pub(super) intervals: BTreeSet<String>,
}

type RouteError = (Position, String);

impl RawRoute {
    /// Validates this node as the root route and compiles the whole tree.
    pub(super) fn root(
        self,
        position: Position,
        matcher_parser: &mut MatcherParser,
        names: &Names,
    ) -> Result<Route, RouteError> {
        let reject = |message: &str| Err((position, message.to_owned()));
        if self.receiver.value.is_empty() {
            return reject("root route must specify a default receiver");
        }
        if !(self.equal.is_empty() && self.regex.is_empty() && self.matchers.is_empty()) {
            return reject("root route must not have any matchers");
        }
        if !self.mute_time_intervals.is_empty() {
            return reject("root route must not have any mute time intervals");
        }
        if !self.active_time_intervals.is_empty() {
            return reject("root route must not have any active time intervals");
        }
        if self.continues {
            return reject("cannot have continue in root route");
        }

        self.node(position, matcher_parser, names)
    }

    fn node(self, position: Position, matcher_parser: &mut MatcherParser, names: &Names) -> Result<Route, RouteError> {
        let here = |message: String| (position, message);
        if self.group_interval.is_some_and(|interval| interval.is_zero()) {
            return Err(here("group_interval cannot be zero".to_owned()));
        }
        if self.repeat_interval.is_some_and(|interval| interval.is_zero()) {
            return Err(here("repeat_interval cannot be zero".to_owned()));
        }

        for (name, text) in &self.labels {
            if !is_label_name(name, matcher_parser.grammar) {
                return Err(here(format!("invalid label name {} in route labels", quote(name))));
            }
            // This is only a warning, because the Alertmanager notices the error only when it renders the label, and
            // then omits the label.
            let warning =
                check_template(text).err().map(|error| format!("line {}: route label {name}: {error}", position.0));
            matcher_parser.warnings.extend(warning);
        }

        let group_by = self.group_by.map(|names| group_by(names, matcher_parser)).transpose().map_err(here)?;
        let mut routes = Vec::with_capacity(self.routes.len());
        for Item { value, position } in self.routes {
            let route = value.ok_or_else(|| (position, "missing route".to_owned()))?;
            routes.push(route.node(position, matcher_parser, names)?);
        }

        let Located { value: receiver, position: named } = self.receiver;
        if !receiver.is_empty() && !names.receivers.contains(&receiver) {
            return Err((named, format!("undefined receiver {} used in route", quote(&receiver))));
        }
        let intervals = |list: Vec<Located<String>>| {
            let known = |Located { value, position }: Located<String>| match names.intervals.contains(&value) {
                true => Ok(value),
                false => Err((position, format!("undefined time interval {} used in route", quote(&value)))),
            };
            list.into_iter().map(known).collect::<Result<Vec<_>, _>>()
        };

        let matching = MatcherFields { equal: self.equal, regex: self.regex, matchers: self.matchers };
        Ok(Route {
            receiver: Some(receiver).filter(|receiver| !receiver.is_empty()),
            group_by,
            matchers: matching.compile(position, matcher_parser)?,
            active_time_intervals: intervals(self.active_time_intervals)?,
            mute_time_intervals: intervals(self.mute_time_intervals)?,
            continues: self.continues,
            routes,
            group_wait: self.group_wait,
            group_interval: self.group_interval,
            repeat_interval: self.repeat_interval,
            labels: self.labels,
            is_separate: false,
        })
    }
}

fn group_by(names: Vec<String>, matcher_parser: &MatcherParser) -> Result<GroupBy, String> {
    let mut labels = BTreeSet::new();
    let mut is_all = false;
    for name in names {
        if name == "..." {
            is_all = true;
        } else if !is_label_name(&name, matcher_parser.grammar) {
            return Err(format!("invalid label name {} in group_by list", quote(&name)));
        } else if let Some(again) = labels.replace(name) {
            return Err(format!("duplicated label {} in group_by", quote(&again)));
        }
    }
    match (is_all, labels.is_empty()) {
        (true, true) => Ok(GroupBy::All),
        (true, false) => Err("cannot have wildcard group_by (`...`) and other labels at the same time".to_owned()),
        (false, _) => Ok(GroupBy::Labels(labels)),
    }
}

impl ToYamlValue for Route {
    fn to_yaml_value(&self) -> YamlValue {
        let mut keys: Vec<(String, YamlValue)> = Vec::new();
        let mut put = |key: &str, value: &dyn ToYamlValue| {
            if !value.is_zero() {
                keys.push((key.to_owned(), value.to_yaml_value()));
            }
        };

        put("receiver", &self.receiver);
        put("group_by", &self.group_by);
        put("matchers", &self.matchers);
        put("mute_time_intervals", &self.mute_time_intervals);
        put("active_time_intervals", &self.active_time_intervals);
        put("routes", &self.routes);
        put("group_wait", &self.group_wait);
        put("group_interval", &self.group_interval);
        put("repeat_interval", &self.repeat_interval);
        put("labels", &self.labels);
        keys.push(("continue".to_owned(), self.continues.to_yaml_value()));

        YamlValue::Map(keys)
    }

    fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

impl ToYamlValue for GroupBy {
    fn to_yaml_value(&self) -> YamlValue {
        match self {
            Self::All => vec!["...".to_owned()].to_yaml_value(),
            Self::Labels(labels) => labels.iter().cloned().collect::<Vec<_>>().to_yaml_value(),
        }
    }

    fn is_zero(&self) -> bool {
        false
    }
}
