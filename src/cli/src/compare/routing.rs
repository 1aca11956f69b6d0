//! Compares the routes, inhibition rules and time intervals of two Alertmanagers, whether or not an alert uses them.
//!
//! Each release prints its configuration differently, so both texts pass through the parser of Pharos.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use pharos_alertmanager::config::{Config, GroupBy, InhibitRule, Route};
use pharos_alertmanager::matcher::{Grammar, display_all};
use pharos_alertmanager::route::{Node, Tree};
use pharos_config::load::parse;
use pharos_model::duration::format_ms;
use pharos_model::matcher::{MatchOp, Matcher};
use serde_json::{Value, json};

use super::receivers;
use super::refusal::Unanswered;
use super::report::Findings;
use super::side::Side;
use crate::fields::{items, text};

const REMEDY: &str = "Give Pharos the same alertmanager.yml, and reload it.";

pub(super) async fn compare(old: &Side, new: &Side, found: &mut Findings) -> Result<(), Unanswered> {
    let old = configuration(old).await?;
    let new = configuration(new).await?;
    receivers::compare(&old, &new, REMEDY, found);

    let has_templates = |config: &Value| !items(&config["templates"]).is_empty();
    if has_templates(&old) && has_templates(&new) {
        found.not_checked.push("the files of the templates: no API shows them".to_owned());
    } else if has_templates(&old) {
        found.differ("only the old Alertmanager has templates".to_owned(), REMEDY);
    }

    let old = without_integrations(&old)?;
    let new = without_integrations(&new)?;
    compare_routes(Tree::new(&old.route).root(), Tree::new(&new.route).root(), "the root route", &[], found);
    compare_inhibitions(&old.inhibit_rules, &new.inhibit_rules, found);
    for (name, interval) in &old.time_intervals {
        let differs = new.time_intervals.get(name) != Some(interval);
        found.count(differs.then(|| format!("the time interval {name} is missing or different in Pharos")), REMEDY);
    }
    if old.global.resolve_timeout != new.global.resolve_timeout {
        found.differ("resolve_timeout is different in Pharos".to_owned(), REMEDY);
    }

    found.coverage.push(format!(
        "the routes, {} inhibition rules, {} time intervals and {} receivers",
        old.inhibit_rules.len(),
        old.time_intervals.len(),
        old.receivers.len()
    ));
    Ok(())
}

async fn configuration(side: &Side) -> Result<Value, Unanswered> {
    let status = side.alertmanager("status").await?;
    match parse::<Value>(text(&status["config"]["original"])) {
        Ok(Some(config)) if config["route"].is_object() => Ok(config),
        // Mimir hides it.
        Ok(_) => Err(Unanswered::Unsupported("an Alertmanager does not show its configuration".to_owned())),
        Err(_) => Err(Unanswered::Failed("the configuration of an Alertmanager is not YAML".to_owned())),
    }
}

/// Parses all but the integrations, which may be invalid once their secrets are masked.
fn without_integrations(config: &Value) -> Result<Config, Unanswered> {
    let names = Vec::from_iter(items(&config["receivers"]).iter().map(|receiver| json!({"name": receiver["name"]})));
    let mut reduced = json!({"receivers": names});
    for key in ["route", "inhibit_rules", "time_intervals", "mute_time_intervals"] {
        reduced[key] = config[key].clone();
    }
    if let Some(timeout) = config.pointer("/global/resolve_timeout") {
        reduced["global"] = json!({"resolve_timeout": timeout});
    }

    let mut parsed = Config::parse(&reduced.to_string(), Path::new(""), Grammar::default())
        .map_err(|error| Unanswered::Failed(format!("the routes of an Alertmanager cannot be parsed: {error}")))?;
    forget_empty_grouping(&mut parsed.route);
    Ok(parsed)
}

/// The Alertmanager does not print `group_by: []`.
fn forget_empty_grouping(route: &mut Route) {
    route.group_by.take_if(|group_by| *group_by == GroupBy::Labels(BTreeSet::new()));
    route.routes.iter_mut().for_each(forget_empty_grouping);
}

/// `inherited` has the differences of the parents, which are not repeated.
fn compare_routes(old: &Node, new: &Node, name: &str, inherited: &[String], found: &mut Findings) {
    let mut contrasts = Vec::new();
    for ((setting, old), (_, new)) in settings(old).into_iter().zip(settings(new)) {
        contrasts.extend((old != new).then(|| format!("{setting} is {new} in Pharos, but {old} in the old system")));
    }
    for contrast in contrasts.iter().filter(|contrast| !inherited.contains(contrast)) {
        found.differ(format!("{name}: {contrast}"), REMEDY);
    }
    found.equal += usize::from(contrasts.is_empty());

    let prefix = if old.position == 0 { "the route " } else { name };
    let name_of = |child: &Node| format!("{prefix}{}", describe(&child.matchers));
    let mut unpaired = Vec::from_iter(&new.children);
    let mut positions = Vec::new();
    for child in &old.children {
        let name = name_of(child);
        let Some(at) = unpaired.iter().position(|ours| name_of(ours) == name) else {
            found.differ(format!("only the old Alertmanager has {name} to {}", child.receiver), REMEDY);
            continue;
        };
        let ours = unpaired.remove(at);
        positions.push(ours.position);
        compare_routes(child, ours, &name, &contrasts, found);
    }
    for ours in unpaired {
        found.differ(format!("only Pharos has {} to {}", name_of(ours), ours.receiver), REMEDY);
    }
    if !positions.is_sorted() {
        found.differ(format!("the routes below {name} have another order in Pharos"), REMEDY);
    }
}

fn settings(route: &Node) -> [(&'static str, String); 9] {
    let duration = |duration: Duration| format_ms(duration.as_millis() as i64);
    let set = |names: &[String]| format!("{:?}", BTreeSet::from_iter(names));
    let group_by = match &route.group_by {
        GroupBy::Labels(names) => format!("{names:?}"),
        GroupBy::All => "...".to_owned(),
    };
    [
        ("receiver", route.receiver.to_string()),
        ("group_by", group_by),
        ("group_wait", duration(route.group_wait)),
        ("group_interval", duration(route.group_interval)),
        ("repeat_interval", duration(route.repeat_interval)),
        ("continue", route.continues.to_string()),
        ("mute_time_intervals", set(&route.mute_time_intervals)),
        ("active_time_intervals", set(&route.active_time_intervals)),
        ("labels", format!("{:?}", route.labels)),
    ]
}

fn compare_inhibitions(old: &[InhibitRule], new: &[InhibitRule], found: &mut Findings) {
    let describe_rule = |rule: &InhibitRule| {
        let source = describe(&rule.source_matchers);
        let target = describe(&rule.target_matchers);
        format!("the inhibition of {target} by {source} with equal {:?}", BTreeSet::from_iter(&rule.equal))
    };
    let [old, new] = [old, new].map(|rules| BTreeSet::from_iter(rules.iter().map(describe_rule)));
    for rule in &old {
        found.count((!new.contains(rule)).then(|| format!("only the old Alertmanager has {rule}")), REMEDY);
    }
    for rule in new.difference(&old) {
        found.differ(format!("only Pharos has {rule}"), REMEDY);
    }
}

/// Some releases print the patterns of `match_re` with their anchors, and others without them.
fn describe(matchers: &[Matcher]) -> String {
    let mut matchers = matchers.to_vec();
    for matcher in matchers.iter_mut().filter(|matcher| matcher.op == MatchOp::Regex) {
        while let Some(inner) = matcher.value.strip_prefix("^(?:").and_then(|rest| rest.strip_suffix(")$")) {
            matcher.value = inner.to_owned();
        }
    }
    format!("{{{}}}", display_all(&matchers))
}
