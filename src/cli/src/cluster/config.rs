//! `pharos cluster config …`: manages the versioned configuration that all nodes share.

use std::io::Read as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_fs::{Disk, read_text};
use pharos_maintenance::retention_rules::RETENTION_DOCUMENT;
use pharos_model::text::decode;
use pharos_node::config::CONFIG_DOCUMENT;
use pharos_node::dropping::DROP_DOCUMENT;
use serde_json::Value;

use super::super::client::{Client, ClientError};
use super::super::output::Output;
use super::super::store::retention::report_deletions;
use super::super::table::{self, plain, shown};
use super::super::usage::preview::report_saving;
use super::super::{duration, print_line, print_verbatim};
use super::progress::Wait;
use super::uptake::{ExpectedConfig, uptake};

pub(super) fn command() -> Command {
    let name = || Arg::new("name").value_name("NAME").required(true).help("The document, such as prometheus.yml.");
    let number = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name("N").value_parser(value_parser!(u64)).help(help)
    };
    let timeout = || {
        let help = "Maximum time to wait; the nodes apply the change even after the timeout.";
        Arg::new("timeout").long("timeout").value_name("DURATION").value_parser(duration).default_value("1m").help(help)
    };
    let expected = || {
        let help = "Write only if the document is at this version; 0 means that it must not exist. Default: its version when the command starts.";
        number("expected", help)
    };

    Command::new("config")
        .about("Show, write and roll back configuration that all nodes share")
        .subcommand_required(true)
        .subcommand(Command::new("list").about("Show all documents"))
        .subcommand(
            Command::new("get")
                .about("Print a document")
                .arg(name())
                .arg(number("version", "Version number. Default: the newest.")),
        )
        .subcommand(Command::new("history").about("Show the retained versions of a document").arg(name()))
        .subcommand(
            Command::new("push")
                .about("Check a file and make it the newest version of a document; for prometheus.yml, wait until all nodes use it")
                .arg(name())
                .arg(Arg::new("file").value_name("FILE").required(true).help("The file to push, or - for standard input."))
                .arg(
                    Arg::new("force")
                        .long("force")
                        .action(ArgAction::SetTrue)
                        .help("Push auth.yml, limits.yml, retention.yml or views.yml even if it looks empty or truncated, and drop.yml even if it drops what a rule reads or remote_write forwards."),
                )
                .arg(expected())
                .arg(timeout())
                .after_help(
                    "The document prometheus.yml replaces the --config.file of every node. The node that receives the request validates it first. Relative paths in it are resolved against the directory of each node's --config.file. Pushing an empty file removes the document, and each node uses its own file again.",
                ),
        )
        .subcommand(
            Command::new("diff")
                .about("Show what changed between two versions")
                .arg(name())
                .arg(number("from", "Old version; 0 is the empty document. Default: the version before --to."))
                .arg(number("to", "Version number. Default: the newest.")),
        )
        .subcommand(
            Command::new("rollback")
                .about("Make an old version the newest again; for prometheus.yml, wait until all nodes use it")
                .arg(name())
                .arg(number("to", "Version to roll back to. Version 0 of drop.yml drops nothing.").required(true))
                .arg(expected())
                .arg(timeout()),
        )
        .after_help(
            "Reading and writing the content of documents requires a node with --web.enable-admin-api.\n\n\
             Examples:\n  \
             pharos cluster config push prometheus.yml ./prometheus.yml\n  \
             pharos cluster config diff prometheus.yml\n  \
             pharos cluster config rollback prometheus.yml --to 3",
        )
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    match command {
        "list" => list(client, matches).await,
        "get" => get(client, matches).await,
        "history" => history(client, matches).await,
        "push" => push(client, matches).await,
        "diff" => diff(client, matches).await,
        _ => roll_back(client, matches).await,
    }
}

async fn list(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let data = documents(client).await?;
    let mut table = plain(&["document", "version", "bytes", "written"]);
    for document in data.iter() {
        let newest = document["versions"].as_array().and_then(|versions| versions.last()).cloned().unwrap_or_default();
        table.add_row([
            text(&document["name"]),
            text(&document["version"]),
            text(&newest["bytes"]),
            time(&newest["at_ms"]),
        ]);
    }
    Output::of(matches).result(&Value::Array(data), shown(&table))?;
    Ok(ExitCode::SUCCESS)
}

async fn get(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let response = client.get(&path(matches, "", &["version"])).await?;
    if Output::of(matches).is_json() {
        print_line(format_args!("{:#}", response["data"]))?;
    } else {
        // Print the content verbatim, without an extra newline.
        print_verbatim(response["data"]["content"].as_str().context("the response does not contain the document")?)?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn history(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let name = name(matches);
    let documents = documents(client).await?;
    let Some(document) = documents.iter().find(|document| document["name"] == name) else {
        bail!("there is no document {name}");
    };
    let mut table = plain(&["version", "bytes", "written", "author", ""]);
    for version in document["versions"].as_array().into_iter().flatten().rev() {
        let back = version["rolled_back_to"].as_u64().map(|to| format!("back to {to}")).unwrap_or_default();
        let author = version["author"].as_str().unwrap_or("-").to_owned();
        table.add_row([text(&version["version"]), text(&version["bytes"]), time(&version["at_ms"]), author, back]);
    }
    Output::of(matches).result(document, shown(&table))?;
    Ok(ExitCode::SUCCESS)
}

async fn push(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let content = content(matches)?;
    let expected = match matches.get_one::<u64>("expected") {
        Some(expected) => *expected,
        None => {
            let current = current(client, matches).await?;
            if current.as_ref().is_some_and(|(_, current)| *current == content) {
                Output::of(matches).success(format_args!("document {} says that already", name(matches)))?;
                return Ok(ExitCode::SUCCESS);
            }
            current.map_or(0, |(version, _)| version)
        }
    };
    report_effect(client, name(matches), &content).await;
    let force = if matches.get_flag("force") { "&force=true" } else { "" };
    let response = client.put(&format!("{}?expected={expected}{force}", path(matches, "", &[])), content).await?;
    written(client, &response, matches).await
}

async fn roll_back(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let expected = match matches.get_one::<u64>("expected") {
        Some(expected) => *expected,
        None => current(client, matches).await?.map_or(0, |(version, _)| version),
    };
    let to = matches.get_one::<u64>("to").copied().unwrap_or_default();

    // The first push must be reversible too, although no version precedes it.
    if name(matches) == DROP_DOCUMENT && to == 0 {
        let response =
            client.put(&format!("{}?expected={expected}", path(matches, "", &[])), "drop: []\n".to_owned()).await?;
        return written(client, &response, matches).await;
    }

    if [RETENTION_DOCUMENT, DROP_DOCUMENT].contains(&name(matches))
        && let Ok(old) = client.get(&format!("{}?version={to}", path(matches, "", &[]))).await
    {
        report_effect(client, name(matches), old["data"]["content"].as_str().unwrap_or_default()).await;
    }

    let form = [("to", to.to_string()), ("expected", expected.to_string())];
    let response = client.post(&path(matches, "/rollback", &[]), &form).await?;
    written(client, &response, matches).await
}

/// Prints what a document would delete or drop.
async fn report_effect(client: &Client, name: &str, content: &str) {
    match name {
        RETENTION_DOCUMENT => report_deletions(client, content).await,
        DROP_DOCUMENT => report_saving(client, content).await,
        _ => {}
    }
}

/// Prints the version that was written and waits until the nodes apply it.
async fn written(client: &Client, response: &Value, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    for warning in response["warnings"].as_array().into_iter().flatten() {
        eprintln!("warning: {}", warning.as_str().unwrap_or_default());
    }

    let output = Output::of(matches);
    let message = format!("document {} is at version {} now", name(matches), text(&response["data"]["version"]));
    // Nodes do not report whether they have applied other documents.
    if name(matches) != CONFIG_DOCUMENT {
        output.success(message)?;
        return Ok(ExitCode::SUCCESS);
    }

    output.note(message)?;
    let wanted = match current(client, matches).await?.filter(|(_, content)| !content.trim().is_empty()) {
        Some((version, _)) => ExpectedConfig::Document(version),
        None => ExpectedConfig::Files,
    };

    let after =
        "the nodes still apply the change: pharos cluster status shows which nodes use a different configuration"
            .to_owned();
    let timeout = matches.get_one::<Duration>("timeout").copied();
    Wait { client, output, timeout, revision: 0, after }
        .until_done(|status, status_json| uptake(status, status_json, wanted))
        .await
}

async fn diff(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let response = client.get(&path(matches, "/diff", &["from", "to"])).await?;
    let data = &response["data"];
    let header = format!("--- {} version {}\n+++ {0} version {}", name(matches), data["from"], data["to"]);
    let lines = data["lines"].as_array().into_iter().flatten().map(|line| line.as_str().unwrap_or_default());
    let lines: Vec<&str> = [header.as_str()].into_iter().chain(lines).collect();
    Output::of(matches).result(data, lines.join("\n"))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the newest version of the document and its content, or `None` if the document does not exist.
async fn current(client: &Client, matches: &ArgMatches) -> anyhow::Result<Option<(u64, String)>> {
    match client.get(&path(matches, "", &[])).await {
        Ok(response) => {
            let version = response["data"]["version"].as_u64();
            let content = response["data"]["content"].as_str();
            let (version, content) =
                version.zip(content).context("the response lacks the version or content of the document")?;
            Ok(Some((version, content.to_owned())))
        }
        Err(ClientError::Refused { status, .. }) if status == http::StatusCode::NOT_FOUND => Ok(None),
        Err(error) => Err(error.into()),
    }
}

async fn documents(client: &Client) -> anyhow::Result<Vec<Value>> {
    let response = client.get("config/documents").await?;
    Ok(response["data"]["documents"].as_array().cloned().unwrap_or_default())
}

fn content(matches: &ArgMatches) -> anyhow::Result<String> {
    let file = matches.get_one::<String>("file").cloned().unwrap_or_default();
    if file != "-" {
        return read_text(&Disk, Path::new(&file)).with_context(|| format!("read {file}"));
    }
    let mut bytes = Vec::new();
    std::io::stdin().read_to_end(&mut bytes).context("read standard input")?;
    decode(bytes).context("read standard input")
}

fn name(matches: &ArgMatches) -> &str {
    matches.get_one::<String>("name").map_or("", String::as_str)
}

/// Returns the API path of a document. Those of the `numbers` flags that were given become query parameters.
fn path(matches: &ArgMatches, below: &str, numbers: &[&str]) -> String {
    let name: String = form_urlencoded::byte_serialize(name(matches).as_bytes()).collect();
    let given: Vec<String> =
        numbers.iter().filter_map(|number| Some(format!("{number}={}", matches.get_one::<u64>(number)?))).collect();
    let query = if given.is_empty() { String::new() } else { format!("?{}", given.join("&")) };
    format!("config/documents/{name}{below}{query}")
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn time(ms: &Value) -> String {
    ms.as_i64().map_or_else(|| "-".to_owned(), table::time)
}
