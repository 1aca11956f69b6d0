//! `pharos cluster join-token`.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command};

use super::super::client::Client;
use super::super::eprint_line;
use super::super::output::Output;

pub(super) fn command() -> Command {
    let ttl = Arg::new("ttl").long("ttl").value_name("DURATION");
    Command::new("join-token")
        .about("Print a token for `pharos server --join`")
        .arg(ttl.help("How long the token is valid, from 1s to 7d. Default: 1h."))
        .after_help(
            "Any number of nodes can join with the token, through the node at --url. It cannot be revoked, and whoever \
             has it and can read the object store gains full access to the cluster.",
        )
}

pub(super) async fn run(client: &Client, matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let form = Vec::from_iter(matches.get_one::<String>("ttl").map(|ttl| ("ttl", ttl.clone())));
    let response = client.post("admin/cluster/join_token", &form).await?;
    let data = &response["data"];

    Output::of(matches).result(data, data["token"].as_str().context("the response has no token")?)?;
    eprint_line(format_args!("The token expires at {}.", data["expires"].as_str().unwrap_or_default()));
    Ok(ExitCode::SUCCESS)
}
