//! An implementation of `amtool`, the Alertmanager's command line tool, with the same commands, flags, output and exit
//! codes. The binary acts as `amtool` when it is invoked under that name. `pharos alert` and `pharos silence` run the
//! same code.

mod api;
mod arguments;
mod columns;
mod model;
mod session;
mod show;
mod values;

mod alert;
pub(crate) mod check;
mod render;
mod routes;
mod silence;
mod tree;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use pharos_alertmanager::config::Config;
use pharos_alertmanager::matcher::Grammar;
use pharos_fs::{Disk, read_text};
use pharos_model::redact;

use self::session::{Session, wait_for};
use super::client::{URL_DEFAULT, url_from_environment};
use super::{EXIT_USAGE, eprint_line, print_text, report_usage};

/// The amtool commands that `pharos` also offers, under the same names.
pub(crate) const COMMANDS_OF_PHAROS: [fn() -> Command; 2] = [alert::command, silence::command];

/// Settings that depend on the name under which the binary was invoked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    name: &'static str,
    /// Exit code for invalid arguments.
    usage: u8,
    /// Whether the command also follows the conventions of `pharos`: its default URL, its tenants, and the verb `list`.
    is_pharos: bool,
}

pub(crate) const AMTOOL: Caller = Caller { name: "amtool", usage: 1, is_pharos: false };
pub(crate) const PHAROS: Caller = Caller { name: "pharos", usage: EXIT_USAGE, is_pharos: true };

/// Runs the command in `args`. The first argument is the program name.
pub(crate) fn run(args: Vec<OsString>, caller: Caller) -> ExitCode {
    let fail = |error: &anyhow::Error| {
        eprint_line(redact::urls_in(&format!("{}: error: {error:#}", caller.name)));
        ExitCode::FAILURE
    };

    let mut settings = match arguments::settings(&arguments::files()) {
        Ok(settings) => settings,
        Err(error) => return fail(&error),
    };

    let mut command = command().name(caller.name);
    if caller.is_pharos {
        settings.extend(url_from_environment().map(|url| (session::URL.to_owned(), url)));
        settings.entry(session::URL.to_owned()).or_insert_with(|| URL_DEFAULT.to_owned());
        let with_list = |parent: Command| parent.mut_subcommand("query", |query| query.visible_aliases(["list", "ls"]));
        command = command.mut_subcommand("alert", with_list).mut_subcommand("silence", with_list);
    }

    let command = arguments::with_settings(command, &settings);
    let args = arguments::with_default_subcommand(&command, args);
    let matches = match command.try_get_matches_from(args) {
        Ok(matches) => matches,
        Err(error) => return report_usage(&error, caller.name, caller.usage),
    };

    dispatch(&matches, caller).unwrap_or_else(|error| fail(&error))
}

fn dispatch(matches: &ArgMatches, caller: Caller) -> anyhow::Result<ExitCode> {
    let (name, matches) = matches.subcommand().expect("clap requires one of the subcommands");
    match (name, matches.subcommand()) {
        ("check-config", _) => return check::run(matches),
        ("template", _) => return render::run(matches),
        ("config", Some(("routes", matches))) => return routes::run(matches),
        _ => {}
    }

    let mut session = Session::new(matches)?;
    wait_for(matches, async {
        if caller.is_pharos || matches.contains_id("tenant") {
            session.api.follow_tenant().await?;
        }
        session.compare_versions().await;
        match name {
            "alert" => alert::run(&session, matches).await,
            "silence" => silence::run(&session, matches).await,
            "cluster" => {
                print_text(session.show.cluster(&mut session.api.status().await?.cluster))?;
                Ok(ExitCode::SUCCESS)
            }
            _ => {
                print_text(session.show.config(&session.api.status().await?))?;
                Ok(ExitCode::SUCCESS)
            }
        }
    })
}

fn command() -> Command {
    Command::new("amtool")
        .about("View and modify the alerts and silences of an Alertmanager, and check its configuration")
        .version(pharos_node::build_info::long_version())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .args(session::flags())
        .subcommand(alert::command())
        .subcommand(silence::command())
        .subcommand(check::command("check-config"))
        .subcommand(
            Command::new("cluster")
                .about("Show the Alertmanager's cluster")
                .subcommand_required(true)
                .subcommand(Command::new("show").about("Show the cluster status; -o extended also lists the nodes")),
        )
        .subcommand(
            Command::new("config")
                .about("Show the running configuration and how alerts are routed")
                .subcommand_required(true)
                .subcommand(Command::new("show").about("Print the running configuration; -o extended also prints version information"))
                .subcommand(routes::command()),
        )
        .subcommand(render::command())
        .after_help(
            "Flags that are not given are read from $HOME/.config/amtool/config.yml, then /etc/amtool/config.yml, for example:\n  \
             alertmanager.url: http://localhost:9093\n  \
             author: ann\n\n\
             Examples:\n  \
             amtool alert --alertmanager.url=http://localhost:9093\n  \
             amtool silence add -c 'new disks' -d 2h alertname=~'Disk.*' instance=db-1\n  \
             amtool silence expire $(amtool silence query -q instance=db-1)\n  \
             amtool check-config alertmanager.yml\n  \
             amtool template render --template.glob='templates/*.tmpl' --template.text='{{ template \"slack.default.title\" . }}'\n  \
             amtool config routes show --config.file=alertmanager.yml\n  \
             amtool config routes test --config.file=alertmanager.yml --verify.receivers=db service=database",
        )
}

/// Returns the `--enable-feature` flag. Only the features that select the matcher grammar have an effect here.
fn features() -> Arg {
    Arg::new("enable-feature")
        .long("enable-feature")
        .value_name("FEATURES")
        .value_delimiter(',')
        .action(ArgAction::Append)
        .global(true)
        .help("Comma-separated Alertmanager features; utf8-strict-mode and classic-mode change how matchers are parsed")
}

fn grammar(matches: &ArgMatches) -> anyhow::Result<Grammar> {
    let given: Vec<&str> =
        matches.get_many::<String>("enable-feature").into_iter().flatten().map(String::as_str).collect();
    pharos_node::flags::grammar(&given).map_err(anyhow::Error::msg)
}

fn config_file() -> Arg {
    Arg::new("config.file")
        .long("config.file")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .global(true)
        .help("Path of the alertmanager.yml to use")
}

fn load(file: &Path, grammar: Grammar) -> anyhow::Result<Config> {
    let text = read_text(&Disk, file).with_context(|| format!("open {}", file.display()))?;
    Ok(Config::parse(&text, file.parent().unwrap_or(Path::new("")), grammar)?)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_definition_is_consistent() {
        super::command().debug_assert();
    }
}
