//! `pharos auth token` creates an access token. It needs no cluster.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Command;
use pharos_auth::{TokenHash, new_token};
use pharos_maintenance::open_error::random_bytes;

use super::{eprint_line, print_line};

pub(crate) fn command() -> Command {
    let token = Command::new("token")
        .about("Print a new token to standard output, and its line for auth.yml to standard error")
        .after_help("Example: pharos auth token > team-a.token");
    Command::new("auth").about("Create credentials for auth.yml").subcommand_required(true).subcommand(token)
}

pub(crate) fn run() -> anyhow::Result<ExitCode> {
    let token = new_token(random_bytes()?);
    let hash = TokenHash::of(token.as_bytes()).context("the new token is malformed")?;
    print_line(format_args!("{token}"))?;
    eprint_line(format_args!("token_sha256: {}", hash.as_str()));
    Ok(ExitCode::SUCCESS)
}
