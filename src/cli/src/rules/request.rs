//! The arguments and request parameters that backtests and backfills share.

use std::path::Path;

use anyhow::Context as _;
use clap::{Arg, ArgMatches};
use pharos_fs::{Disk, read_text};
use serde_json::Value;

use crate::{eprint_line, time_flag};

pub(super) fn args() -> [Arg; 5] {
    let option = |name: &'static str, value: &'static str| Arg::new(name).long(name).value_name(value);
    [
        option("tenant", "ID").help("Tenant whose samples the rules read."),
        option("since", "DURATION").help("Length of the range, such as 30d."),
        time_flag::arg("start", "Start of the range.").conflicts_with("since"),
        time_flag::arg("end", "End of the range. Default: now."),
        option("name", "NAME").help(
            "The file's path relative to the server's configuration file, or its namespace. Default: the file's name.",
        ),
    ]
}

/// Returns the parameters `rules` and `file`. The name defaults to that of `named_after`.
pub(super) fn file_form(
    matches: &ArgMatches,
    path: &Path,
    named_after: &Path,
) -> anyhow::Result<Vec<(&'static str, String)>> {
    let rules = read_text(&Disk, path).with_context(|| format!("cannot read {}", path.display()))?;
    let own_name = || named_after.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(vec![("rules", rules), ("file", matches.get_one::<String>("name").cloned().unwrap_or_else(own_name))])
}

/// Returns those of the options `names` that were given, as parameters of the same names.
pub(super) fn options(matches: &ArgMatches, names: &[&'static str]) -> Vec<(&'static str, String)> {
    names.iter().filter_map(|name| Some((*name, matches.get_one::<String>(name)?.clone()))).collect()
}

pub(super) fn print_warnings(object: &Value) {
    for warning in object["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        eprint_line(format_args!("warning: {warning}"));
    }
}
