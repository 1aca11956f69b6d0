//! `pharos source`: lists the sources of a tenant, and forgets one that was retired.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};
use pharos_model::duration::format_ms;
use serde_json::Value;

use super::client::{Client, connection_args};
use super::output::{self, Output};
use super::{eprint_line, table};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn command() -> Command {
    let list =
        Command::new("list").about("Show how far each source has sent").after_help("Example: pharos source list");
    let forget = Command::new("forget")
        .about("Stop expecting samples from a source, until it sends again")
        .arg(Arg::new("source").value_name("SOURCE").required(true).help("The value of source_label."))
        .after_help("Its samples are kept, and its alerts are resolved.\n\nExample: pharos source forget us-east");
    Command::new("source")
        .about("List the senders that source_label names, and forget retired ones")
        .subcommand_required(true)
        .args(connection_args())
        .arg(Arg::new("tenant").long("tenant").value_name("ID").global(true).help("The tenant of the sources."))
        .arg(output::arg())
        .subcommands([list, forget])
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (command, matches) = matches.subcommand().expect("clap requires the subcommand");
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let tenant = matches.get_one::<String>("tenant").cloned();
        let client = Client::new(matches)?.with_tenant(tenant)?.with_timeout(REQUEST_TIMEOUT);
        if command == "list" { list(client, Output::of(matches)).await } else { forget(client, matches).await }
    })?;
    Ok(ExitCode::SUCCESS)
}

async fn list(client: Client, output: Output) -> anyhow::Result<()> {
    let response = client.get("sources").await?;
    let data = &response["data"];
    for warning in response["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        eprint_line(format_args!("warning: {warning}"));
    }
    if data["label"] == "" {
        return Ok(output.result(data, "The tenant has no source_label in limits.yml.")?);
    }

    let mut rows = table::plain(&["SOURCE", "STATE", "BEHIND", "NEWEST SAMPLE"]);
    for source in data["sources"].as_array().context("the response has no list of sources")? {
        let text = |field: &str| source[field].as_str().unwrap_or_default().to_owned();
        let lag_ms = source["lagSeconds"].as_f64().unwrap_or_default() as i64 * 1000;
        rows.add_row([text("name"), text("state").replace('_', " "), format_ms(lag_ms), text("newestSample")]);
    }
    table::right(&mut rows, &[2]);
    output.result(data, table::shown(&rows))?;

    if let Some(from) = data["unrepairedFrom"].as_str() {
        output.note(format_args!("Recorded series from {from} on have yet to be repaired."))?;
    }
    Ok(())
}

async fn forget(client: Client, matches: &ArgMatches) -> anyhow::Result<()> {
    let name = matches.get_one::<String>("source").expect("clap requires the source");
    client.post("sources/forget", &[("name", name.clone())]).await?;
    Ok(Output::of(matches).success(format_args!("Source {name} is forgotten until it sends again."))?)
}
