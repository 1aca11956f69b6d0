//! `pharos series delete`: deletes samples through the admin API, after showing which series have them.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_model::LabelSet;
use serde_json::{Map, Value};

use super::client::{Client, connection_args};
use super::output::{self, Output};
use super::{confirm, time_flag};

/// Maximum number of series that the preview counts, and that it lists.
const COUNTED_MAX: usize = 10_000;
const LISTED_MAX: usize = 10;

pub(crate) fn command() -> Command {
    let selectors = Arg::new("selector").value_name("SELECTOR").required(true).action(ArgAction::Append);
    let delete = Command::new("delete")
        .about("Delete the samples of the series that match any of the selectors")
        .arg(selectors.help("A series selector, such as 'up{job=\"old\"}'."))
        .arg(time_flag::arg("start", "Start of the range. Default: the oldest sample."))
        .arg(time_flag::arg("end", "End of the range. Default: the newest sample."))
        .arg(Arg::new("tenant").long("tenant").value_name("ID").help("The tenant of the series."))
        .args(confirm::args())
        .after_help("The node must run with --web.enable-admin-api.");
    Command::new("series")
        .about("Delete series")
        .subcommand_required(true)
        .args(connection_args())
        .arg(output::arg())
        .subcommand(delete)
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let (_, matches) = matches.subcommand().expect("clap requires the subcommand");
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(delete(matches))?;
    Ok(ExitCode::SUCCESS)
}

async fn delete(matches: &ArgMatches) -> anyhow::Result<()> {
    let text = |name| matches.get_one::<String>(name).cloned();
    let output = Output::of(matches);
    let client = Client::new(matches)?.with_tenant(text("tenant"))?;
    let selectors = matches.get_many::<String>("selector").into_iter().flatten();
    let mut form: Vec<_> = selectors.map(|selector| ("match[]", selector.clone())).collect();
    form.extend(["start", "end"].into_iter().filter_map(|name| Some((name, text(name)?))));

    if !matches.get_flag("yes") {
        let mut response = client.post("series", &[&form[..], &[("limit", COUNTED_MAX.to_string())]].concat()).await?;
        let series: Vec<Map<String, Value>> =
            serde_json::from_value(response["data"].take()).context("cannot parse the response")?;

        let [start, end] =
            [("start", "the oldest"), ("end", "the newest")].map(|(name, or)| text(name).unwrap_or(or.into()));
        let bound = if series.len() < COUNTED_MAX { "" } else { "at least " };
        output
            .note(format_args!("This deletes the samples from {start} to {end} of {bound}{} series.", series.len()))?;
        for labels in series.iter().take(LISTED_MAX) {
            let pairs = labels.iter().map(|(name, value)| (name.as_str(), value.as_str().unwrap_or_default()));
            output.note(format_args!("  {}", LabelSet::from_pairs(pairs)))?;
        }
        if series.len() > LISTED_MAX {
            output.note("  …")?;
        }
    }

    if confirm::proceed(matches)? {
        client.post_for_no_content("admin/tsdb/delete_series", &form).await?;
        output.success("The samples are deleted.")?;
    }
    Ok(())
}
