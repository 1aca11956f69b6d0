//! Generates the manual's flags page from the flag tables. `make reference` writes the page.

#[path = "../../../tests/docs/page.rs"]
mod page;

use super::as_alertmanager::ALERTMANAGER;
use super::table::{Effect, FLAGS, Flag, Kind};

const HEAD: &str = "# Flags

Write a flag as `--name=value` or `--name value`, and a switch as `--name` or `--no-name`. `pharos server --help` prints the same information.

## pharos server
";

fn used(flag: &Flag) -> Option<String> {
    let value = match flag.kind {
        Kind::Text(value) | Kind::Repeated(value) => format!("={value}"),
        Kind::Bool => String::new(),
    };
    let alias = flag.alias.map(|alias| format!(", `--{alias}`")).unwrap_or_default();
    let default = match flag.shown_default() {
        "" => String::new(),
        default => format!("`{default}`"),
    };
    let help = flag.help.replace('|', "\\|");
    (flag.effect == Effect::Used).then(|| format!("| `--{}{value}`{alias} | {default} | {help} |\n", flag.name))
}

fn without_effect(flag: &Flag) -> Option<String> {
    let reason = match flag.effect {
        Effect::Ignored(reason) => reason.to_owned(),
        Effect::OldNameOf(new) => format!("old name of `--{new}`"),
        Effect::Used | Effect::Agent => return None,
    };
    Some(format!("| `--{}` | {reason} |\n", flag.name))
}

fn tables(flags: &[Flag]) -> String {
    let used: String = flags.iter().filter_map(used).collect();
    let others: String = flags.iter().filter_map(without_effect).collect();
    format!(
        "\n| flag | default | |\n|---|---|---|\n{used}\nThese flags are accepted so that existing command lines work. Each logs a warning.\n\n\
         | flag | why it has no effect |\n|---|---|\n{others}"
    )
}

#[test]
fn reference_of_flags_matches_the_tables() {
    let agent: Vec<String> =
        FLAGS.iter().filter(|flag| flag.effect == Effect::Agent).map(|flag| format!("`--{}`", flag.name)).collect();
    let expected = format!(
        "{HEAD}{}\nThere is no agent mode. The server exits with code 3 if it is given any of these flags: {}.\n\n## pharos alertmanager\n{}",
        tables(FLAGS),
        agent.join(", "),
        tables(ALERTMANAGER)
    );
    page::check("flags.md", &expected);
}
