//! Checks that `metrics.md` lists every metric of a node. Some metrics appear only after a certain event, so their rows
//! are retained as long as their strings occur in the code.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use super::{page, sources};
use crate::harness::{NO_SCRAPES, Node};

const PAGE: &str = "metrics.md";
const HEAD: &str = "# Metrics

Every node exposes its metrics at `/metrics`. [Monitor Pharos](monitoring.md) describes the alerts and dashboards.

| Metric | Type | Labels | Description |
|---|---|---|---|
";

/// A crate that has its own log level, a feature of Mimir's API, and keys of `limits.yml`.
const NOT_METRICS: [&str; 9] = [
    "pharos_http_client",
    "alertmanager_config_api",
    "alertmanager_max_alerts_count",
    "alertmanager_max_alerts_size_bytes",
    "alertmanager_max_config_size_bytes",
    "alertmanager_max_silence_size_bytes",
    "alertmanager_max_silences_count",
    "alertmanager_max_template_size_bytes",
    "alertmanager_max_templates_count",
];

/// The documentation of one metric.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Row {
    kind: String,
    labels: BTreeSet<String>,
    help: String,
}

fn of_page(page: &str) -> BTreeMap<String, Row> {
    let row = Regex::new(r"(?m)^\| `(\w+)` \| (\w+) \| (.*?) \| (.*) \|$").unwrap();
    row.captures_iter(page)
        .map(|row| {
            let labels = row[3].split(", ").map(|label| label.trim_matches('`').to_owned());
            let labels = labels.filter(|label| !label.is_empty()).collect();
            (row[1].to_owned(), Row { kind: row[2].to_owned(), labels, help: row[4].to_owned() })
        })
        .collect()
}

fn of_node(exposition: &str) -> BTreeMap<String, Row> {
    let label = Regex::new(r#"(\w+)="(?:[^"\\]|\\.)*""#).unwrap();
    let mut families: BTreeMap<String, Row> = BTreeMap::new();
    let mut name = String::new();
    let mut row = Row::default();
    for line in exposition.lines().chain(["# HELP end "]) {
        if let Some((next, help)) = line.strip_prefix("# HELP ").and_then(|line| line.split_once(' ')) {
            families.insert(std::mem::replace(&mut name, next.to_owned()), std::mem::take(&mut row));
            row.help = help.replace('|', "\\|");
        } else if let Some((_, kind)) = line.strip_prefix("# TYPE ").and_then(|line| line.split_once(' ')) {
            row.kind = kind.to_owned();
        } else {
            let names = label.captures_iter(line).map(|label| label[1].to_owned());
            row.labels.extend(names.filter(|name| name != "le" && name != "quantile"));
        }
    }
    families.remove("");
    families
}

fn text(rows: &BTreeMap<String, Row>) -> String {
    let rows = rows.iter().map(|(name, row)| {
        let labels: Vec<String> = row.labels.iter().map(|label| format!("`{label}`")).collect();
        format!("| `{name}` | {} | {} | {} |\n", row.kind, labels.join(", "), row.help)
    });
    format!("{HEAD}{}", rows.collect::<String>())
}

/// Returns the metric names that occur in the code.
fn named(code: &[String]) -> BTreeSet<String> {
    let name = Regex::new(r#""((?:pharos|prometheus|alertmanager)_[a-z0-9]+_[a-z0-9_]+)""#).unwrap();
    let names = code.iter().flat_map(|file| name.captures_iter(file).map(|name| name[1].to_owned()));
    names.filter(|name| !NOT_METRICS.contains(&name.as_str())).collect()
}

#[test]
fn reference_of_metrics_matches_a_running_node() {
    let node = Node::start(NO_SCRAPES, &[]);
    let (status, exposition) = node.get("/metrics");
    assert_eq!(status, 200);
    let seen = of_node(&exposition);
    let code = sources::code();
    let mut rows = of_page(&page::read(PAGE));
    rows.retain(|name, row| seen.contains_key(name) || code.iter().any(|file| file.contains(&row.help)));
    for (name, mut row) in seen {
        row.labels.extend(rows.remove(&name).unwrap_or_default().labels);
        rows.insert(name, row);
    }
    page::check(PAGE, &text(&rows));
    let missing: Vec<String> = named(&code).into_iter().filter(|name| !rows.contains_key(name)).collect();
    assert!(missing.is_empty(), "docs/manual/{PAGE}: add rows by hand, a fresh node does not show these: {missing:?}");
}
