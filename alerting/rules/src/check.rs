//! Validation of rule files, with Prometheus's error messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use pharos_model::labels::{METRIC_NAME, TYPE_LABEL, UNIT_LABEL, quote};
use pharos_model::{Metadata, MetricType};
use pharos_promql::{ParserOptions, parse_expr};
use pharos_yaml::Position;

use super::deduction::Deduction;
use super::file::{self, File};
use super::group::{AlertingRule, Group, RecordingRule, Rule};
use pharos_template::Template;
pub use pharos_yaml::decode::UnknownKeys;
use pharos_yaml::decode::{Dialect, Located, decode};

/// A valid rule file.
#[derive(Clone, Debug, Default)]
pub struct Checked {
    pub groups: Vec<Group>,
    /// Whether the file has further YAML documents, which are ignored.
    pub has_more_documents: bool,
}

/// Parses and validates a rule file. On failure it returns all errors, which do not include the file name.
pub fn read_groups(text: &str, unknown: UnknownKeys, parser: &ParserOptions) -> Result<Checked, Vec<String>> {
    let (File { groups }, has_more_documents) = decode(text, Dialect::V3, unknown).map_err(|error| vec![error])?;
    Ok(Checked { groups: check_groups(groups, parser)?, has_more_documents })
}

pub(crate) fn check_groups(
    groups: Vec<Located<file::Group>>,
    parser: &ParserOptions,
) -> Result<Vec<Group>, Vec<String>> {
    let mut checker = Checker { parser, errors: Vec::new() };
    let groups = checker.groups(groups);
    if checker.errors.is_empty() { Ok(groups) } else { Err(checker.errors) }
}

/// Returns the names and labels that several rules share. Such rules overwrite each other's series.
pub fn duplicates(groups: &[Group]) -> BTreeSet<(&str, BTreeMap<&str, &str>)> {
    let mut seen = BTreeSet::new();
    let rules = groups.iter().flat_map(|group| &group.rules).map(|rule| (rule.name(), rule.labels()));
    rules.filter(|rule| !seen.insert(rule.clone())).collect()
}

fn is_label_name(name: &str) -> bool {
    !name.is_empty() && name != METRIC_NAME
}

struct Checker<'a> {
    parser: &'a ParserOptions,
    errors: Vec<String>,
}

impl Checker<'_> {
    fn groups(&mut self, groups: Vec<Located<file::Group>>) -> Vec<Group> {
        let mut names = BTreeSet::new();
        let mut checked = Vec::with_capacity(groups.len());
        for Located { value: group, position: (line, column) } in groups {
            if group.name.is_empty() {
                self.errors.push(format!("{line}:{column}: Groupname must not be empty"));
            }
            if !names.insert(group.name.clone()) {
                let name = &group.name;
                self.errors.push(format!("{line}:{column}: groupname: \"{name}\" is repeated in the same file"));
            }
            for name in group.labels.keys().filter(|name| !is_label_name(name)) {
                self.errors.push(format!("invalid label name: {name}"));
            }

            let rules =
                group.rules.iter().enumerate().filter_map(|(at, rule)| self.rule(&group, at + 1, rule)).collect();
            checked.push(Group {
                interval_ms: Some(group.interval.0).filter(|interval| *interval > 0),
                query_offset_ms: group.query_offset.map(|offset| offset.0),
                limit: usize::try_from(group.limit).unwrap_or(0),
                rules,
                source_tenants: Vec::new(),
                is_aligned: false,
                name: group.name,
            });
        }

        checked
    }

    /// Validates a rule. Returns `None` and records the errors if it is invalid.
    fn rule(&mut self, group: &file::Group, number: usize, rule: &file::Rule) -> Option<Rule> {
        let name = if rule.alert.value.is_empty() { &rule.record.value } else { &rule.alert.value };
        let prefix = format!("group {}, rule {number}, {}", quote(&group.name), quote(name));
        let mut rule_errors = RuleErrors { prefix, errors: Vec::new() };

        rule_errors.check_kind(rule);
        let query = rule_errors.query(&rule.expr, self.parser);
        if !rule.record.value.is_empty() {
            rule_errors.check_recording(rule);
        }
        let metadata = rule_errors.metadata(rule);
        for name in rule.labels.keys().filter(|name| !is_label_name(name)) {
            rule_errors.report(format_args!("invalid label name: {name}"));
        }
        for name in rule.annotations.keys().filter(|name| name.is_empty()) {
            rule_errors.report(format_args!("invalid annotation name: {name}"));
        }

        let rule = match rule.alert.value.is_empty() {
            true => query.map(|query| Rule::Recording(recording(group, rule, query, metadata, self.parser))),
            false => {
                let labels = rule_errors.labels(group, rule);
                let annotations = rule_errors.templates("annotation", rule, &rule.annotations);
                query.map(|query| Rule::Alerting(alerting(rule, query, labels, annotations)))
            }
        };

        let holds = rule_errors.errors.is_empty();
        self.errors.append(&mut rule_errors.errors);
        rule.filter(|_| holds)
    }
}

fn recording(
    group: &file::Group,
    rule: &file::Rule,
    query: String,
    metadata: Option<Metadata>,
    parser: &ParserOptions,
) -> RecordingRule {
    let mut labels = group.labels.clone();
    labels.extend(rule.labels.clone());
    let deduces = parser.type_and_unit_labels && parser.auto_recording_metadata;
    let deduction = deduces.then(|| parse_expr(&query, parser).ok()).flatten().map(|it| Deduction::for_expression(&it));
    if deduction.is_some() {
        labels.retain(|name, _| name != TYPE_LABEL && name != UNIT_LABEL);
    } else if parser.type_and_unit_labels {
        labels.extend(metadata.iter().flat_map(metadata_labels));
    }
    RecordingRule {
        name: rule.record.value.clone(),
        query,
        source: rule.expr.value.clone(),
        labels,
        metadata,
        deduction,
    }
}

/// Returns the labels for a type and a unit. If either is given, both replace those of the expression's result.
fn metadata_labels(metadata: &Metadata) -> Vec<(String, String)> {
    let metric_type = match metadata.metric_type {
        MetricType::Unknown if metadata.unit.is_empty() => return Vec::new(),
        MetricType::Unknown => "",
        known => known.as_str(),
    };
    vec![(TYPE_LABEL.to_owned(), metric_type.to_owned()), (UNIT_LABEL.to_owned(), metadata.unit.clone())]
}

type Templates = BTreeMap<String, Template>;

fn alerting(rule: &file::Rule, query: String, labels: Templates, annotations: Templates) -> AlertingRule {
    AlertingRule {
        name: rule.alert.value.clone(),
        query,
        source: rule.expr.value.clone(),
        hold_ms: rule.hold.0,
        keep_firing_ms: rule.keep_firing_for.0,
        labels,
        annotations,
    }
}

/// Collects the errors of one rule.
struct RuleErrors {
    /// The prefix that identifies the rule in each error.
    prefix: String,
    errors: Vec<String>,
}

impl RuleErrors {
    fn report(&mut self, error: impl Display) {
        self.errors.push(format!("{}: {error}", self.prefix));
    }

    fn report_at(&mut self, (line, column): Position, error: impl Display) {
        self.errors.push(format!("{line}:{column}: {}: {error}", self.prefix));
    }

    fn check_kind(&mut self, rule: &file::Rule) {
        let error = match (rule.record.value.is_empty(), rule.alert.value.is_empty()) {
            (false, false) => "only one of 'record' and 'alert' must be set",
            (true, true) => "one of 'record' or 'alert' must be set",
            _ => return,
        };
        let (line, column) = rule.record.position;
        let (other_line, other_column) = rule.alert.position;
        self.errors.push(format!("{line}:{column}: {other_line}:{other_column}: {}: {error}", self.prefix));
    }

    /// Parses the expression and returns it in the parser's canonical form, which is used wherever it is displayed.
    fn query(&mut self, expr: &Located<String>, parser: &ParserOptions) -> Option<String> {
        if expr.value.is_empty() {
            self.report_at(expr.position, "field 'expr' must be set in rule");
            return None;
        }
        let parsed = parse_expr(&expr.value, parser);
        parsed
            .map(|parsed| parsed.to_string())
            .map_err(|error| self.report_at(expr.position, format_args!("could not parse expression: {error}")))
            .ok()
    }

    fn check_recording(&mut self, rule: &file::Rule) {
        let position = rule.record.position;
        let name = &rule.record.value;
        for (field, is_given) in [
            ("annotations", !rule.annotations.is_empty()),
            ("for", rule.hold.0 != 0),
            ("keep_firing_for", rule.keep_firing_for.0 != 0),
        ] {
            if is_given {
                self.report_at(position, format_args!("invalid field '{field}' in recording rule"));
            }
        }
        if name.contains(['{', '}']) {
            let why = "braces present in the recording rule name; should it be in expr?";
            self.report_at(position, format_args!("{why}: {name}"));
        }
    }

    fn metadata(&mut self, rule: &file::Rule) -> Option<Metadata> {
        let Located { value: given, position } = rule.metadata.as_ref()?;
        if !rule.alert.value.is_empty() {
            self.report_at(*position, "invalid field 'metadata' in alerting rule");
            return None;
        }

        let name = &given.metric_type.value;
        // Only expositions may use the other name `untyped`.
        let metric_type = MetricType::parse(name).filter(|parsed| parsed.as_str() == name.as_str());
        if metric_type.is_none() && !name.is_empty() {
            self.report_at(
                given.metric_type.position,
                format_args!("invalid metric type {} in recording rule", quote(name)),
            );
        }
        Some(Metadata {
            metric_type: metric_type.unwrap_or_default(),
            help: given.help.clone(),
            unit: given.unit.clone(),
        })
    }

    /// Returns the group's labels, overridden by the rule's own. As in Prometheus, errors in the group's label
    /// templates surface only when the rule is evaluated.
    fn labels(&mut self, group: &file::Group, rule: &file::Rule) -> Templates {
        let of_group = group.labels.iter().map(|(name, text)| (name.clone(), Template::new(&rule.alert.value, text)));
        let mut labels: Templates = of_group.collect();
        labels.extend(self.templates("label", rule, &rule.labels));
        labels
    }

    fn templates(&mut self, what: &str, rule: &file::Rule, texts: &BTreeMap<String, String>) -> Templates {
        let mut templates = Templates::new();
        for (name, text) in texts {
            let template = Template::new(&rule.alert.value, text);
            if let Some(syntax_error) = template.syntax_error() {
                self.report(format_args!("{what} {}: {syntax_error}", quote(name)));
            }
            templates.insert(name.clone(), template);
        }
        templates
    }
}
