//! Completes an amtool command line with default subcommands and with flag values from amtool's configuration files.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Arg, ArgAction, Command};
use pharos_config::load::parse;
use pharos_fs::{Disk, read_text};

/// The default subcommand of each command. For example, `amtool alert foo` means `amtool alert query foo`.
const DEFAULTS: [(&str, &str); 4] = [("alert", "query"), ("silence", "query"), ("cluster", "show"), ("config", "show")];
/// A legacy key of the configuration file, and the flag that it sets.
const OLD_KEY: (&str, &str) = ("comment_required", "require-comment");

/// Inserts the default subcommand if the arguments name no subcommand.
pub(super) fn with_default_subcommand(root: &Command, mut args: Vec<OsString>) -> Vec<OsString> {
    let mut commands = vec![root];
    let mut begin = 1;
    loop {
        let current = commands[commands.len() - 1];
        let default = DEFAULTS.iter().find(|(name, _)| *name == current.get_name()).map(|(_, default)| *default);
        let known = commands.iter().copied().chain(default.and_then(|name| current.find_subcommand(name)));
        let known: Vec<&Arg> = known.flat_map(Command::get_arguments).collect();

        let word = first_word(&known, &args, begin);
        let named = word.and_then(|at| Some((at, current.find_subcommand(args[at].to_str()?)?)));
        match (named, default) {
            (Some((at, subcommand)), _) => {
                commands.push(subcommand);
                begin = at + 1;
            }
            (None, Some(default)) if !requests_help(&args[begin..]) => {
                args.insert(begin, default.into());
                return args;
            }
            (None, _) => return args,
        }
    }
}

/// Returns the index of the first argument from `begin` on that is neither a flag nor a flag's value.
fn first_word(known: &[&Arg], args: &[OsString], begin: usize) -> Option<usize> {
    let mut at = begin;
    while let Some(text) = args.get(at) {
        let text = text.to_string_lossy();
        let has_value_behind = match text.strip_prefix("--") {
            Some("") => return None,
            Some(long) => known.iter().any(|arg| is_named(arg, long) && has_value_behind_it(arg)),
            None => match text.strip_prefix('-') {
                Some("") | None => return Some(at),
                // In `-sr team` the value of `r` is the next argument. In `-rteam` it is part of this one.
                Some(shorts) => {
                    let valued = |c| known.iter().any(|arg| arg.get_short() == Some(c) && takes_value(arg));
                    shorts.find(valued).is_some_and(|i| shorts[i..].chars().count() == 1)
                }
            },
        };
        at += if has_value_behind { 2 } else { 1 };
    }

    None
}

fn is_named(arg: &Arg, long: &str) -> bool {
    arg.get_long_and_visible_aliases().is_some_and(|names| names.contains(&long))
}

/// Returns whether the flag accepts `--flag VALUE` in addition to `--flag=VALUE`.
fn has_value_behind_it(arg: &Arg) -> bool {
    takes_value(arg) && !arg.is_require_equals_set()
}

fn takes_value(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Set | ArgAction::Append)
}

fn requests_help(args: &[OsString]) -> bool {
    args.iter().any(|arg| arg == "--help" || arg == "-h")
}

/// Sets the defaults of flags to the values from the user's and the system's configuration files.
pub(super) fn with_settings(command: Command, settings: &BTreeMap<String, String>) -> Command {
    let command = command.mut_args(|arg| match arg.get_long().and_then(|name| settings.get(name)) {
        // Switches take no default: they are off unless they are on the command line.
        Some(value) if takes_value(&arg) => arg.default_value(value.clone()).required(false),
        _ => arg,
    });
    command.mut_subcommands(|subcommand| with_settings(subcommand, settings))
}

/// Returns the paths of the configuration files, highest precedence first.
pub(super) fn files() -> Vec<PathBuf> {
    let home = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".config/amtool/config.yml"));
    home.into_iter().chain([PathBuf::from("/etc/amtool/config.yml")]).collect()
}

/// Reads flag values, keyed by flag name, from those files that exist.
pub(super) fn settings(files: &[PathBuf]) -> anyhow::Result<BTreeMap<String, String>> {
    let mut settings = BTreeMap::new();
    for file in files.iter().filter(|file| file.exists()) {
        let context = || format!("could not load config file {}", file.display());
        let text = read_text(&Disk, file).with_context(context)?;
        let mut given: BTreeMap<String, String> =
            parse(&text).map_err(anyhow::Error::msg).with_context(context)?.unwrap_or_default();
        if let Some(value) = given.remove(OLD_KEY.0) {
            given.entry(OLD_KEY.1.to_owned()).or_insert(value);
        }
        for (name, value) in given {
            settings.entry(name).or_insert(value);
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::*;

    fn completed(line: &str) -> String {
        let args = line.split(' ').map(OsString::from).collect();
        let args = with_default_subcommand(&command(), args);
        args.iter().map(|arg| arg.to_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn default_subcommands_may_be_left_out() {
        for (line, expected) in [
            ("amtool alert", "amtool alert query"),
            ("amtool alert foo add", "amtool alert query foo add"),
            ("amtool -o json alert -s", "amtool -o json alert query -s"),
            ("amtool silence --within 2h x", "amtool silence query --within 2h x"),
            ("amtool cluster", "amtool cluster show"),
            ("amtool config -ojson", "amtool config show -ojson"),
            // A flag's value is not a subcommand, but a subcommand is still recognized after flags.
            ("amtool alert -r add", "amtool alert query -r add"),
            ("amtool alert -sr add", "amtool alert query -sr add"),
            ("amtool alert --alertmanager.url x add y", "amtool alert --alertmanager.url x add y"),
            ("amtool alert --url x add y", "amtool alert --url x add y"),
            ("amtool config routes", "amtool config routes"),
            ("amtool --version-check alert", "amtool --version-check alert query"),
            ("amtool alert --help", "amtool alert --help"),
            ("amtool check-config x", "amtool check-config x"),
        ] {
            assert_eq!(completed(line), expected);
        }
    }

    #[test]
    fn configuration_files_supply_missing_flags() {
        let folder = tempfile::tempdir().unwrap();
        let [user, system, missing] = ["user.yml", "system.yml", "missing.yml"].map(|name| folder.path().join(name));
        std::fs::write(&user, "alertmanager.url: http://user\ncomment_required: false\n").unwrap();
        std::fs::write(&system, "alertmanager.url: http://system\noutput: json\nauthor: ann\n").unwrap();
        let settings = settings(&[missing, user, system.clone()]).unwrap();
        let parse = |args: &[&str]| with_settings(command(), &settings).try_get_matches_from(args).unwrap();
        let matches = parse(&["amtool", "silence", "add", "-o", "extended"]);
        let (_, matches) = matches.subcommand().unwrap();
        let (_, matches) = matches.subcommand().unwrap();
        let text = |name: &str| matches.get_one::<String>(name).unwrap().as_str();
        assert_eq!((text("alertmanager.url"), text("output")), ("http://user", "extended"));
        assert_eq!((text("author"), text("require-comment")), ("ann", "false"));
        std::fs::write(&system, "- a list").unwrap();
        assert!(super::settings(&[system]).is_err());
    }
}
