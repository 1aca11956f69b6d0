//! `pharos test promql FILE…`: runs PromQL test scripts. `pharos test rules` is in [`rules`].

mod dump;
mod junit;
mod rules;
mod store;

use std::io;
use std::process::ExitCode;

use anyhow::Context;
use clap::{ArgMatches, Command};
use pharos_promql::Script;
use pharos_query::script;
use tokio::runtime::{Builder, Runtime};

use super::{files, files_arg, print_line};

pub(crate) fn command() -> Command {
    let promql = Command::new("promql")
        .about("Run PromQL test scripts. Prints `FILE passed/total` for each file, followed by the evals that failed")
        .arg(files_arg())
        .after_help("Example: pharos test promql my.test");
    Command::new("test").about("Run tests").subcommand_required(true).subcommand(rules::command()).subcommand(promql)
}

pub(crate) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    match matches.subcommand() {
        Some(("promql", matches)) => run_scripts(matches),
        Some(("rules", matches)) => rules::run(matches),
        other => unreachable!("clap requires one of the subcommands, got {other:?}"),
    }
}

/// Builds a runtime whose threads have the stack size that queries need.
fn runtime() -> io::Result<Runtime> {
    Builder::new_multi_thread().enable_all().thread_stack_size(pharos_query::THREAD_STACK_BYTES).build()
}

fn run_scripts(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let runtime = runtime()?;
    let mut failed = false;
    for file in files(matches) {
        let text = std::fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
        // A script that cannot be loaded fails all of its evaluations, and counts as one if it has none.
        let evals = Script::count_evals(&text).max(1);
        // Run on a runtime thread, because the stack size of the main thread cannot be set.
        let run = runtime.spawn(async move { script::run(&text, script::engine_options()).await });
        match runtime.block_on(run)? {
            Ok(report) => {
                print_line(format_args!("{} {}/{}", file.display(), report.passed, report.total))?;
                for failure in &report.failures {
                    print_line(format_args!("  line {}: {}", failure.line, failure.eval))?;
                    print_line(format_args!("    expected: {}", failure.expected))?;
                    print_line(format_args!("    got:      {}", failure.got))?;
                }
                failed |= report.passed < report.total;
            }
            Err(error) => {
                print_line(format_args!("{} 0/{evals}", file.display()))?;
                print_line(format_args!("  {error}"))?;
                failed = true;
            }
        }
    }
    Ok(if failed { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}
