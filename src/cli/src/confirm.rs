//! The preview and the confirmation of every command that cannot be undone.
//!
//! Such a command has [`args`], prints what it would affect, and then calls [`proceed`].

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::bail;
use clap::{Arg, ArgAction, ArgMatches};

use super::output::Output;

pub(crate) fn args() -> [Arg; 2] {
    let flag = |name: &'static str, help: &'static str| Arg::new(name).long(name).action(ArgAction::SetTrue).help(help);
    [
        flag("yes", "Do not ask for confirmation."),
        flag("dry-run", "Only show what would be done.").conflicts_with("yes"),
    ]
}

/// Returns whether a person will read the plan before the command acts. A command that scripts have always run without
/// `--yes` skips the plan and [`proceed`] otherwise, so that they see no change.
pub(crate) fn is_attended(matches: &ArgMatches) -> bool {
    matches.get_flag("dry-run") || !matches.get_flag("yes") && io::stdin().is_terminal()
}

/// Returns whether to carry out the plan that was just printed. Fails if the user does not confirm it.
pub(crate) fn proceed(matches: &ArgMatches) -> anyhow::Result<bool> {
    if matches.get_flag("dry-run") {
        Output::of(matches).success("\nThis was a dry run: nothing was changed.")?;
        return Ok(false);
    }
    if !matches.get_flag("yes") {
        write!(io::stderr(), "\nThis cannot be undone. Type \"yes\" to continue: ")?;
        let mut reply = String::new();
        io::stdin().read_line(&mut reply)?;
        if !["y", "yes"].contains(&reply.trim().to_lowercase().as_str()) {
            bail!("not confirmed, so nothing was changed. In a script, pass --yes");
        }
    }
    Ok(true)
}
