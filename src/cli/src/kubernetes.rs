//! `pharos kubernetes`: shows what became of the Prometheus Operator's objects, and compares the result with a Prometheus.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::{Arg, ArgMatches, Command};
use serde_json::{Value, json};

use super::client::{Client, Transport, connection_args};
use super::fields::{items, text};
use super::output::{self, Output};
use super::{eprint_line, inventory, table};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The steps at which a job can lose targets.
const STEPS: [&str; 4] = ["namespace", "labels", "port", "relabeling"];

pub(crate) fn command() -> Command {
    let status = Command::new("status")
        .about("Show whether each object is accepted, rejected or not selected, and where its targets are lost")
        .arg(Arg::new("namespace").long("namespace").value_name("NAME").help("Show only this namespace."))
        .after_help("Example: pharos kubernetes status --namespace=shop");
    let compare = Command::new("compare")
        .about("List the targets and rules in which the cluster and a Prometheus differ")
        .arg(Arg::new("prometheus").value_name("PROMETHEUS").required(true).help("Its URL. It is sent no credentials."))
        .after_help(
            "The command fails if the cluster lacks any.\n\nExample: pharos kubernetes compare http://localhost:9091",
        );
    Command::new("kubernetes")
        .about("Inspect the objects of the Prometheus Operator that a cluster reads")
        .subcommand_required(true)
        .args(connection_args())
        .arg(Arg::new("tenant").long("tenant").value_name("ID").global(true).help("The tenant to act as."))
        .arg(output::arg())
        .subcommands([status, compare])
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let client =
            Client::new(matches)?.with_tenant(matches.get_one("tenant").cloned())?.with_timeout(REQUEST_TIMEOUT);
        if command == "status" { status(&client, matches).await } else { compare(&client, matches).await }
    })
}

async fn status(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let namespace = matches.get_one::<String>("namespace").map_or("", String::as_str);
    let namespace: String = form_urlencoded::byte_serialize(namespace.as_bytes()).collect();
    let data = fetch(client, &format!("status/kubernetes?namespace={namespace}")).await?;
    ensure!(data["enabled"] == true, "the node reads no Kubernetes objects: start it with --kubernetes.read-objects");
    if data["listed"] != true {
        eprint_line("warning: not all objects have been listed yet");
    }
    let mut rows = table::plain(&["KIND", "NAMESPACE", "NAME", "STATE", "TARGETS", "DETAILS"]);
    for object in items(&data["objects"]) {
        let texts = ["kind", "namespace", "name", "state"].map(|field| text(&object[field]).to_owned());
        let targets: Vec<String> = items(&object["jobs"]).iter().map(|job| targets(&job["targets"])).collect();
        rows.add_row([&texts[..], &[targets.join("\n"), details(object).join("\n")]].concat());
    }
    let legend = format!("TARGETS counts those that are left after each step: {}.", STEPS.join(" > "));
    Output::of(matches).result(&data, format_args!("{}\n\n{legend}", table::shown(&rows)))?;
    Ok(ExitCode::SUCCESS)
}

fn targets(counts: &Value) -> String {
    if counts.is_null() { "unknown".to_owned() } else { STEPS.map(|step| counts[step].to_string()).join(" > ") }
}

fn details(object: &Value) -> Vec<String> {
    let explanations = items(&object["jobs"]).iter().map(|job| &job["explanation"]);
    let all = [&object["reason"]].into_iter().chain(items(&object["problems"])).chain(explanations);
    let mut lines: Vec<String> = all.map(text).filter(|line| !line.is_empty()).map(str::to_owned).collect();
    let kept = object["appliedGeneration"].as_u64().filter(|_| object["state"] == "rejected");
    lines.extend(kept.map(|generation| format!("generation {generation} stays in effect")));
    lines.extend(items(&object["ignoredFields"]).iter().map(|field| format!("{} is ignored", text(field))));
    lines
}

async fn compare(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let url = matches.get_one::<String>("prometheus").expect("clap requires it");
    let prometheus = Client::over(url, Transport::from_files(None, None)?).with_timeout(REQUEST_TIMEOUT);
    let (ours, our_targets) = describe(client).await?;
    let (theirs, their_targets) = describe(&prometheus).await.context("Prometheus")?;
    for repeated in inventory::repeated_scrapes(&our_targets, &their_targets) {
        eprint_line(format_args!("warning: {repeated}"));
    }
    let missing = &theirs - &ours;
    let extra = &ours - &theirs;
    let mut lines: Vec<String> = missing.iter().map(|line| format!("only in Prometheus: {line}")).collect();
    lines.extend(extra.iter().map(|line| format!("only in Pharos: {line}")));
    let equal = theirs.len() - missing.len();
    lines.push(format!("Pharos has {equal} of the {} targets and rules of Prometheus.", theirs.len()));
    Output::of(matches).result(&json!({"equal": equal, "missing": missing, "extra": extra}), lines.join("\n"))?;
    Ok(if missing.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Describes each active target and each rule of a server. Also returns the targets themselves.
async fn describe(client: &Client) -> anyhow::Result<(BTreeSet<String>, Value)> {
    let targets = fetch(client, "targets?state=active").await?;
    let rules = fetch(client, "rules").await?;
    let lines = inventory::targets(&targets).into_keys().chain(inventory::rules(&rules).into_keys()).collect();
    Ok((lines, targets))
}

/// Returns the data of a response, and prints its warnings.
async fn fetch(client: &Client, path: &str) -> anyhow::Result<Value> {
    let response = client.get(path).await?;
    items(&response["warnings"]).iter().for_each(|warning| eprint_line(format_args!("warning: {}", text(warning))));
    Ok(response["data"].clone())
}
