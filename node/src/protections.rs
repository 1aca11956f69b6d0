//! Remembers the flags that have kept strangers out, so that a start without one of them does not open the node.
//!
//! The file has the name of one flag on each line. A flag that is given, whatever its value, is a decision and replaces it.

use std::net::SocketAddr;

use pharos_fs::{Disk, read_text, replace};
use tracing::warn;

use crate::flags::ServerFlags;

const FILE: &str = "protections";

/// A flag whose default leaves a node more open.
struct Protection {
    flag: &'static str,
    /// The argument that gives it up.
    opposite: &'static str,
    is_in_effect: fn(&ServerFlags) -> bool,
}

const PROTECTIONS: [Protection; 4] = [
    Protection {
        flag: "web.config.file",
        opposite: "--web.config.file=",
        is_in_effect: |flags| flags.web_config_file.is_some(),
    },
    Protection {
        flag: "auth.operator-token-file",
        opposite: "--auth.operator-token-file=",
        is_in_effect: |flags| flags.auth_operator_token_file.is_some(),
    },
    Protection { flag: "auth.required", opposite: "--no-auth.required", is_in_effect: |flags| flags.auth_required },
    Protection {
        flag: "web.listen-address",
        opposite: "--web.listen-address=:9090",
        is_in_effect: |flags| !flags.listen_addresses.iter().any(|address| is_wildcard(address)),
    },
];

/// A start lacks a flag that has protected the node.
#[derive(Debug, thiserror::Error)]
#[error(
    "--{flag} is missing, but has protected this node until now: add it again, or start once with {opposite} to give that protection up"
)]
pub struct MissingProtection {
    flag: &'static str,
    opposite: &'static str,
}

pub(crate) fn check(flags: &ServerFlags) -> Result<(), MissingProtection> {
    let recorded = recorded(flags);
    let was_had = |protection: &&Protection| recorded.lines().any(|line| line == protection.flag);
    let is_lost =
        |protection: &&Protection| !(protection.is_in_effect)(flags) && !flags.given.contains(protection.flag);
    match PROTECTIONS.iter().filter(was_had).find(is_lost) {
        Some(&Protection { flag, opposite, .. }) => Err(MissingProtection { flag, opposite }),
        None => Ok(()),
    }
}

/// Records the protections of this start. A node with a full disk must start too, so a failure is only logged.
pub(crate) fn record(flags: &ServerFlags) {
    let before = recorded(flags);
    let was_chosen = |flag: &str| flags.given.contains(flag) || before.lines().any(|line| line == flag);
    let kept = PROTECTIONS.iter().filter(|protection| (protection.is_in_effect)(flags) && was_chosen(protection.flag));
    let text: String = kept.flat_map(|protection| [protection.flag, "\n"]).collect();

    if text != before
        && let Err(error) = replace(&Disk, &flags.node.storage_path.join(FILE), text.as_bytes())
    {
        warn!(%error, "cannot record which flags protect this node, so a later start would not miss them");
    }
}

fn recorded(flags: &ServerFlags) -> String {
    read_text(&Disk, &flags.node.storage_path.join(FILE)).unwrap_or_default()
}

fn is_wildcard(address: &str) -> bool {
    address.starts_with(':') || address.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
}
