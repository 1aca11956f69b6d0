//! `pharos usage suggest`: writes a `drop.yml` with the largest unused metrics.

mod dashboards;
mod nameless;
mod operands;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use serde_json::{Value, json};

use self::dashboards::Dashboards;
use super::super::client::Client;
use super::super::fields::{items, text};
use super::super::output::Output;

/// Maximum depth of the folders with dashboards. It also ends a cycle of links.
const DEPTH_MAX: usize = 16;

pub(super) fn command() -> Command {
    let dashboards = Arg::new("dashboards").long("dashboards").value_name("PATH").action(ArgAction::Append);
    Command::new("suggest")
        .about("Print a drop.yml with the tenant's current rules and its largest unused metrics")
        .arg(
            dashboards
                .value_parser(value_parser!(PathBuf))
                .help("A file or folder. No metric that it can select is added."),
        )
        .after_help(
            "The output covers one tenant. If drop.yml has rules of others, merge it with them before you push it.",
        )
}

/// `notes` become comments at the top of the document.
pub(super) async fn run(
    client: &Client,
    matches: &ArgMatches,
    report: &Value,
    limit: usize,
    notes: &[String],
) -> anyhow::Result<()> {
    let mut dashboards = String::new();
    for path in matches.get_many::<PathBuf>("dashboards").into_iter().flatten() {
        let before = dashboards.len();
        read_all(path, 0, &mut dashboards).with_context(|| format!("read {}", path.display()))?;
        ensure!(dashboards.len() > before, "{} has no files", path.display());
    }

    let tenant = text(&report["tenant"]);
    let mut dashboards = Dashboards::from_text(&dashboards);
    let mut notes = notes.to_vec();
    if dashboards.may_select_all() {
        notes.push(
            "No metric is added, because a dashboard can select any, as with $metric{...} or {job=\"$job\"}."
                .to_owned(),
        );
    } else {
        for matchers in &dashboards.nameless {
            let names = metrics_of(client, matchers).await.with_context(|| format!("look up {{{matchers}}}"))?;
            dashboards.selected.extend(names);
        }
    }

    let suggested = suggested(report, &dashboards, limit);
    let document = document(report, tenant, &suggested, &notes);
    Ok(Output::of(matches).result(&json!({"metrics": suggested, "document": document}), &document)?)
}

/// Returns the metrics that have a matching series. A lookup that names no metric does not count as use.
async fn metrics_of(client: &Client, matchers: &str) -> anyhow::Result<Vec<String>> {
    let selector = format!("{{{matchers},__name__!=\"\"}}");
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("match[]", &selector).finish();
    let response = client.get(&format!("label/__name__/values?{query}")).await?;
    let is_truncated = items(&response["warnings"]).iter().any(|warning| text(warning).contains("truncated"));
    ensure!(!is_truncated, "a limit has truncated the list of its metrics");
    Ok(items(&response["data"]).iter().map(|name| text(name).to_owned()).collect())
}

/// Appends the text of all files below a path, except for hidden ones.
fn read_all(path: &Path, depth: usize, all: &mut String) -> anyhow::Result<()> {
    if !path.is_dir() {
        all.push_str(&String::from_utf8_lossy(&fs::read(path)?));
        all.push('\n');
        return Ok(());
    }
    ensure!(depth < DEPTH_MAX, "{} is more than {DEPTH_MAX} folders deep", path.display());
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with('.') {
            read_all(&entry.path(), depth + 1, all)?;
        }
    }
    Ok(())
}

fn suggested<'a>(report: &'a Value, dashboards: &Dashboards<'_>, limit: usize) -> Vec<&'a Value> {
    let unused = items(&report["metrics"])
        .iter()
        .filter(|it| it["state"] == "unused" && !dashboards.may_select(text(&it["name"])));
    unused.take(limit).collect()
}

/// The current rules are repeated, because a dropped metric has no series and would otherwise come back with the next
/// suggestion. A JSON string is also one in YAML.
fn document(report: &Value, tenant: &str, suggested: &[&Value], notes: &[String]) -> String {
    let tenant = json!(tenant);
    let mut names: Vec<String> =
        suggested.iter().map(|it| format!("{}  # {} series", it["name"], it["series"])).collect();
    names.extend(items(&report["droppedMetrics"]).iter().map(|name| format!("{name}  # already dropped")));
    let mut rules = Vec::new();
    if !names.is_empty() {
        rules.push(format!("\n  - tenant: {tenant}\n    metrics:\n      - {}", names.join("\n      - ")));
    }
    rules
        .extend(items(&report["droppedSelectors"]).iter().map(|it| format!("\n  - {{tenant: {tenant}, match: {it}}}")));
    let comments: Vec<String> = notes.iter().map(|note| format!("# {}\n", note.replace(['\n', '\r'], " "))).collect();
    format!("{}drop:{}", comments.concat(), if rules.is_empty() { " []".to_owned() } else { rules.concat() })
}

#[cfg(test)]
mod tests {
    use pharos_node::dropping::DropDocument;

    use super::*;

    #[test]
    fn the_document_has_the_current_rules_and_the_unused_metrics_that_no_dashboard_names() {
        let metric = |name: &str, state: &str| json!({"name": name, "series": 1, "state": state});
        let metrics = ["read", "shown", "my.shown", "show", "over_limit"]
            .map(|name| metric(name, if name == "read" { "used" } else { "unused" }));
        let report = json!({"metrics": metrics, "droppedMetrics": ["old"], "droppedSelectors": ["{job=\"a\"}"]});
        let suggested = suggested(
            &report,
            &Dashboards::from_text(r#"{"expr": "rate(shown[$__rate_interval]) + {\"my.shown\"}"}"#),
            1,
        );
        assert_eq!(suggested, [&metric("show", "unused")]);
        let document = document(&report, "a", &suggested, &["two\nlines".to_owned()]);
        let read = DropDocument::read(&document).unwrap();
        assert_eq!(read.0.values().map(|drops| drops.rules().count()).collect::<Vec<_>>(), [3], "{document}");
    }
}
