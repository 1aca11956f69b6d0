//! `pharos completion SHELL` and `pharos man DIR`: generate the shell completions and manual pages that packages
//! install. Both come from the same definitions as the parser.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgMatches, Command, value_parser};
use clap_complete::Shell;

pub(crate) fn commands() -> [Command; 2] {
    [
        Command::new("completion")
            .about("Print the completion script for a shell")
            .arg(Arg::new("shell").value_name("SHELL").required(true).value_parser(value_parser!(Shell)))
            .after_help("Example: pharos completion bash > /etc/bash_completion.d/pharos"),
        Command::new("man")
            .about("Write the manual pages of all commands to a directory")
            .arg(Arg::new("dir").value_name("DIR").required(true).value_parser(value_parser!(PathBuf)))
            .after_help("Example: pharos man /usr/local/share/man/man1"),
    ]
}

/// Prints the shell completion script for `program`.
pub(crate) fn complete(matches: &ArgMatches, mut program: Command) -> anyhow::Result<ExitCode> {
    let shell = *matches.get_one::<Shell>("shell").expect("clap requires the shell");
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program, "pharos", &mut script);
    super::print_text(String::from_utf8(script).context("completions are text")?)?;
    Ok(ExitCode::SUCCESS)
}

/// Writes `pharos.1`, `pharos-server.1` and so on.
pub(crate) fn write_man(matches: &ArgMatches, program: Command) -> anyhow::Result<ExitCode> {
    let folder = matches.get_one::<PathBuf>("dir").expect("clap requires the folder");
    let written = std::fs::create_dir_all(folder).and_then(|()| clap_mangen::generate_to(program, folder));
    written.with_context(|| format!("write manual pages to {}", folder.display()))?;
    Ok(ExitCode::SUCCESS)
}
