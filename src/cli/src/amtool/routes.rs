//! `amtool config routes`: prints the routing tree, or the receivers that an alert is routed to.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::{Arg, ArgAction, ArgMatches, Command};
use pharos_alertmanager::config::Config;
use pharos_alertmanager::matcher::{Grammar, display_all, parse_matcher};
use pharos_alertmanager::route::{Node, Tree};
use pharos_model::matcher::{MatchOp, all_match};
use pharos_model::{LabelSet, LabelSetBuilder};

use super::super::{eprint_line, print_line, want_files};
use super::session::{self, Session, wait_for};
use super::tree::Branch;
use super::{config_file, grammar, load};

pub(super) fn command() -> Command {
    Command::new("routes")
        .about("Print the routing tree")
        .arg(config_file())
        .subcommand(Command::new("show").about("Print the routing tree"))
        .subcommand(
            Command::new("test")
                .about("Print the receivers of an alert with these labels")
                .arg(
                    Arg::new("verify.receivers")
                        .long("verify.receivers")
                        .value_name("NAMES")
                        .help("Exit with code 1 unless the receivers equal this comma-separated list"),
                )
                .arg(Arg::new("tree").long("tree").action(ArgAction::SetTrue).help("Also print the matching routes"))
                .arg(Arg::new("labels").value_name("NAME=VALUE").action(ArgAction::Append)),
        )
}

pub(super) fn run(matches: &ArgMatches) -> anyhow::Result<ExitCode> {
    let chosen = matches.subcommand();
    let flags = chosen.map_or(matches, |(_, matches)| matches);
    let grammar = grammar(flags)?;
    let tree = Tree::new(&config(flags, grammar)?.route);
    match chosen {
        Some(("test", matches)) => test(&tree, matches, grammar),
        _ => {
            print_line(format_args!("Routing tree:\n{}", whole(tree.root()).draw()))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Loads the configuration from `--config.file`, or else fetches it from the Alertmanager.
fn config(flags: &ArgMatches, grammar: Grammar) -> anyhow::Result<Config> {
    match (flags.get_one::<PathBuf>("config.file"), session::url(flags)) {
        (Some(file), url) => {
            if url.is_some() {
                eprint_line("Warning: --config.file flag overrides the --alertmanager.url.");
            }
            want_files(std::slice::from_ref(file))?;
            load(file, grammar)
        }
        (None, Some(_)) => {
            let session = Session::new(flags)?;
            let status = wait_for(flags, async {
                session.compare_versions().await;
                Ok(session.api.status().await?)
            })?;
            Ok(Config::parse(&status.config.original, Path::new(""), grammar)?)
        }
        (None, None) => bail!("You have to specify one of --config.file or --alertmanager.url flags."),
    }
}

fn test(tree: &Tree, matches: &ArgMatches, grammar: Grammar) -> anyhow::Result<ExitCode> {
    let alert = labels(matches.get_many::<String>("labels").into_iter().flatten(), grammar)?;
    if matches.get_flag("tree") {
        print_line(format_args!("Matching routes:\n{}\n", taken(tree.root(), &alert).draw()))?;
    }
    let receivers: Vec<&str> = tree.find(&alert).iter().map(|node| &*node.receiver).collect();
    let receivers = receivers.join(",");
    print_line(&receivers)?;
    match matches.get_one::<String>("verify.receivers") {
        Some(expected) if !expected.is_empty() && *expected != receivers => {
            print_line("WARNING: Expected receivers did not match resolved receivers.")?;
            Ok(ExitCode::FAILURE)
        }
        _ => Ok(ExitCode::SUCCESS),
    }
}

fn labels<'a>(pairs: impl Iterator<Item = &'a String>, grammar: Grammar) -> anyhow::Result<LabelSet> {
    let mut labels = LabelSetBuilder::default();
    for pair in pairs {
        let matcher = parse_matcher(pair, grammar).context("Failed to parse labels")?.value;
        if matcher.op != MatchOp::Equal {
            bail!("Labels must be specified as key=value pairs");
        }
        labels.set(&matcher.name, &matcher.value);
    }
    Ok(labels.build())
}

fn whole(node: &Node) -> Branch {
    let continues = if node.continues { "  continue: true" } else { "" };
    let text = format!("{}{continues}  receiver: {}", matchers(node), node.receiver);
    Branch { text, below: node.children.iter().map(whole).collect() }
}

/// Returns the subtree of routes that an alert passes through. Only the routes where it ends up show their receiver.
fn taken(node: &Node, alert: &LabelSet) -> Branch {
    let mut below = Vec::new();
    for child in node.children.iter().filter(|child| all_match(&child.matchers, alert)) {
        below.push(taken(child, alert));
        if !child.continues {
            break;
        }
    }
    let receiver = if below.is_empty() { format!("  receiver: {}", node.receiver) } else { String::new() };
    Branch { text: format!("{}{receiver}", matchers(node)), below }
}

fn matchers(node: &Node) -> String {
    match node.matchers.is_empty() {
        true => "default-route".to_owned(),
        false => format!("{{{}}}", display_all(&node.matchers)),
    }
}
