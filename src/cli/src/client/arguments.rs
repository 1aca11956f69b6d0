//! The arguments with which every command names its server and its credentials.

use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, value_parser};

use crate::client_file;

pub(crate) const CONFIG_FILE: &str = "http.config.file";
pub(crate) const TOKEN_FILE: &str = "token-file";
pub(crate) const URL: &str = "url";
pub(crate) const URL_DEFAULT: &str = "http://localhost:9090";
const URL_VARIABLE: &str = "PHAROS_URL";
/// The two positional arguments of [`operand_args`]. If only one is given, it is the operand.
const FIRST: &str = "first";
const SECOND: &str = "second";

/// Returns `--url` and the flags for credentials. They also apply to all subcommands.
pub(crate) fn connection_args() -> [Arg; 3] {
    let default = url_from_environment().unwrap_or_else(|| URL_DEFAULT.to_owned());
    // The help does not show the variable's value, which may contain a password.
    let url = Arg::new(URL).long(URL).value_name("URL").global(true).default_value(default).hide_default_value(true);
    let help =
        format!("URL of any node of the cluster. Default: ${URL_VARIABLE}, that of the client file, or {URL_DEFAULT}.");
    let [token_file, config_file] = credential_args();
    [url.help(help), token_file, config_file]
}

/// Returns the URL of the variable or of the client file. An unreadable file is reported when the client is created.
pub(crate) fn url_from_environment() -> Option<String> {
    std::env::var(URL_VARIABLE).ok().filter(|url| !url.is_empty()).or_else(|| client_file::read().ok()??.url)
}

/// Returns the flags that give commands the credentials and TLS settings for a protected server.
pub(crate) fn credential_args() -> [Arg; 2] {
    let file = |name| Arg::new(name).long(name).value_name("FILE").global(true).value_parser(value_parser!(PathBuf));
    [
        file(TOKEN_FILE).help("File with a bearer token, such as the output of `pharos auth token`."),
        file(CONFIG_FILE).help(
            "HTTP client configuration file with basic_auth, authorization, tls_config and more, as in a scrape job of prometheus.yml.",
        ),
    ]
}

/// Returns the value of `--url`.
pub(crate) fn url(matches: &ArgMatches) -> &str {
    matches.get_one::<String>(URL).expect("it has a default")
}

/// Returns the positional arguments `[URL] OPERAND`, whose order is that of promtool.
///
/// clap's `allow_missing_positional` cannot be used, because it takes a URL that a flag follows for the operand.
pub(crate) fn operand_args(name: &'static str, help: &'static str) -> [Arg; 2] {
    [
        Arg::new(FIRST).value_name("URL").help("Optional URL of the server, in place of --url."),
        Arg::new(SECOND).value_name(name).help(help),
    ]
}

/// Returns the URL of the server and the operand of a command with [`operand_args`].
pub(crate) fn url_and_operand(matches: &ArgMatches) -> Result<(&str, &str), clap::Error> {
    let [first, second] = [FIRST, SECOND].map(|name| matches.get_one::<String>(name).map(String::as_str));
    let is_url = |text: &str| text.starts_with("http://") || text.starts_with("https://");
    match (first, second) {
        (Some(_), Some(_)) if matches.value_source(URL) == Some(ValueSource::CommandLine) => {
            Err(clap::Error::raw(ErrorKind::ArgumentConflict, "with --url, the query must be the only argument\n"))
        }
        (Some(url), Some(operand)) => Ok((url, operand)),
        (Some(operand), None) if !is_url(operand) => Ok((url(matches), operand)),
        _ => Err(clap::Error::raw(ErrorKind::MissingRequiredArgument, "the query is missing: see --help\n")),
    }
}

#[cfg(test)]
mod tests {
    use clap::Command;

    use super::*;

    #[test]
    fn the_server_is_positional_or_a_flag_or_the_default() {
        let command = Command::new("sql").args(connection_args()).args(operand_args("QUERY", ""));
        let default = url_from_environment().unwrap_or_else(|| URL_DEFAULT.to_owned());
        for (line, expected) in [
            ("sql a:1 up", Ok(("a:1", "up"))),
            ("sql a:1 --token-file t up", Ok(("a:1", "up"))),
            ("sql up --url a:1", Ok(("a:1", "up"))),
            ("sql up", Ok((default.as_str(), "up"))),
            ("sql a:1 up --url b:1", Err(ErrorKind::ArgumentConflict)),
            ("sql http://a:1", Err(ErrorKind::MissingRequiredArgument)),
            ("sql", Err(ErrorKind::MissingRequiredArgument)),
        ] {
            let matches = command.clone().try_get_matches_from(line.split(' ')).unwrap();
            assert_eq!(url_and_operand(&matches).map_err(|error| error.kind()), expected, "{line}");
        }
    }
}
