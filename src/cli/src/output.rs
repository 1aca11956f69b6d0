//! The flag `-o`. With `-o json`, standard output is one JSON document, and all other text goes to standard error.

use std::fmt::Display;
use std::io;

use clap::{Arg, ArgAction, ArgMatches};
use serde_json::{Value, json};

use super::{eprint_line, print_line};

pub(crate) const OUTPUT: &str = "output";
pub(crate) const JSON: &str = "json";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Table,
    Json,
}

/// Returns `-o`, which also applies to all subcommands.
pub(crate) fn arg() -> Arg {
    let arg = Arg::new(OUTPUT).short('o').long(OUTPUT).value_name("FORMAT").global(true);
    arg.value_parser(["table", JSON]).help("table (default) or json.")
}

/// Returns `--json`, which `pharos store` accepts in place of `-o json`.
pub(crate) fn json_switch() -> Arg {
    Arg::new(JSON).long(JSON).action(ArgAction::SetTrue).help("The same as -o json.")
}

impl Output {
    pub(crate) fn of(matches: &ArgMatches) -> Self {
        let has_switch = matches!(matches.try_get_one::<bool>(JSON), Ok(Some(true)));
        let is_json = has_switch || matches.get_one::<String>(OUTPUT).is_some_and(|format| format == JSON);
        if is_json { Self::Json } else { Self::Table }
    }

    pub(crate) fn is_json(self) -> bool {
        self == Self::Json
    }

    /// Prints the result of a command as JSON or as text.
    pub(crate) fn result(self, data: &Value, text: impl Display) -> io::Result<()> {
        if self.is_json() { print_line(format_args!("{data:#}")) } else { print_line(text) }
    }

    /// Prints the result of a command that changes or awaits something, and has no data to show.
    pub(crate) fn success(self, message: impl Display) -> io::Result<()> {
        self.result(&outcome(true, &message), message)
    }

    /// Prints why such a command has failed. As text, it goes to standard error.
    pub(crate) fn failure(self, message: impl Display) -> io::Result<()> {
        if self.is_json() {
            return self.result(&outcome(false, &message), message);
        }
        eprint_line(message);
        Ok(())
    }

    /// Prints a plan or a line of progress, which precedes the result.
    pub(crate) fn note(self, text: impl Display) -> io::Result<()> {
        if !self.is_json() {
            return print_line(text);
        }
        eprint_line(text);
        Ok(())
    }
}

fn outcome(is_success: bool, message: &impl Display) -> Value {
    json!({"success": is_success, "message": message.to_string().trim()})
}
