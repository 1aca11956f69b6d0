//! The preview and the confirmation of every command that cannot be undone.
//!
//! Such a command has [`args`], prints what it would affect, and then calls [`proceed`]. A server uses
//! [`has_terminal`] and [`ask_within`] instead, because it must not wait for ever.

use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::{Arg, ArgAction, ArgMatches};

use super::output::Output;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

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
        prompt()?;
        ensure!(reads_yes()?, "not confirmed, so nothing was changed. In a script, pass --yes");
    }
    Ok(true)
}

/// Returns whether a question would be seen, and its reply could be read. A background job that reads from its terminal
/// is stopped.
pub(crate) fn has_terminal() -> bool {
    io::stdin().is_terminal()
        && io::stderr().is_terminal()
        && !std::fs::read_to_string("/proc/self/stat").is_ok_and(|stat| is_background_job(&stat))
}

/// Returns `true` if the user confirms the plan that was just printed, and `false` if there is no reply in time. Fails
/// on any other reply.
pub(crate) fn ask_within(wait: Duration) -> anyhow::Result<bool> {
    prompt()?;
    if !has_input_within(&io::stdin(), wait)? {
        writeln!(io::stderr())?;
        return Ok(false);
    }
    ensure!(reads_yes()?, "not confirmed, so nothing was changed");
    Ok(true)
}

fn prompt() -> io::Result<()> {
    write!(io::stderr(), "\nThis cannot be undone. Type \"yes\" to continue: ")
}

fn reads_yes() -> io::Result<bool> {
    let mut reply = String::new();
    io::stdin().read_line(&mut reply)?;
    Ok(["y", "yes"].contains(&reply.trim().to_lowercase().as_str()))
}

/// Polls, because a read that was left pending would stop the process if that became a background job later.
fn has_input_within(input: &impl AsFd, wait: Duration) -> io::Result<bool> {
    let deadline = Instant::now() + wait;
    while rustix::io::ioctl_fionread(input)? == 0 {
        if Instant::now() >= deadline {
            return Ok(false);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(true)
}

/// Takes the content of `/proc/PID/stat`, whose foreground group is -1 if there is no controlling terminal.
fn is_background_job(stat: &str) -> bool {
    let fields: Vec<&str> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let [_state, _parent, group, _session, _terminal, foreground, ..] = fields[..] else { return false };
    foreground != "-1" && foreground != group
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_a_reply_ends_without_one() {
        let (input, mut keyboard) = io::pipe().unwrap();
        assert!(!has_input_within(&input, Duration::ZERO).unwrap());
        keyboard.write_all(b"yes\n").unwrap();
        assert!(has_input_within(&input, Duration::ZERO).unwrap());
    }

    #[test]
    fn a_job_is_in_the_background_if_another_group_has_its_terminal() {
        let with_foreground = |group: &str| is_background_job(&format!("71 (a) b) S 60 70 60 34816 {group} 4194304"));
        assert_eq!(["70", "60", "-1"].map(with_foreground), [false, true, false]);
    }
}
