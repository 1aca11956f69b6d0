//! The `--enable-feature` flag of commands that parse PromQL themselves, as in `promtool`.

use std::io;

use clap::{Arg, ArgAction, ArgMatches};
use pharos_promql::ParserOptions;

use super::print_line;

const FEATURES: [&str; 8] = [
    "promql-experimental-functions",
    "promql-binop-fill-modifiers",
    "promql-delayed-name-removal",
    "promql-native-histograms-as-classic",
    "type-and-unit-labels",
    "auto-recording-metadata",
    // These two are always enabled.
    "promql-duration-expr",
    "promql-extended-range-selectors",
];

pub(crate) fn argument() -> Arg {
    Arg::new("enable-feature")
        .long("enable-feature")
        .value_name("FEATURES")
        .action(ArgAction::Append)
        .value_delimiter(',')
        .help("Comma-separated PromQL features, with the same names as for the server")
}

/// Returns the parser options for the enabled features, and warns about unknown features.
pub(crate) fn parser_options(matches: &ArgMatches) -> io::Result<ParserOptions> {
    for unknown in given(matches).filter(|name| !name.is_empty() && !FEATURES.contains(name)) {
        print_line(format_args!("  WARNING: Unknown feature passed to --enable-feature: {unknown}"))?;
    }
    Ok(pharos_node::parser_options(|feature| has(matches, feature)))
}

pub(crate) fn has(matches: &ArgMatches, feature: &str) -> bool {
    given(matches).any(|name| name == feature)
}

fn given(matches: &ArgMatches) -> impl Iterator<Item = &str> {
    matches.get_many::<String>("enable-feature").into_iter().flatten().map(String::as_str)
}
