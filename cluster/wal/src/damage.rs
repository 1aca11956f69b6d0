//! Tracks the groups that have lost records to corruption, until they are rebuilt or it is known that no other node
//! relies on the lost records.
//!
//! The set is stored in a file next to the segments. It is written before a damaged WAL is repaired, because a repaired
//! WAL no longer shows the damage.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use pharos_fs::{FileSystem, read_what_is_left, replace};
use serde::{Deserialize, Serialize};

use super::entry::GroupId;

pub(super) const NAME: &str = "damaged.json";

/// The groups that may have forgotten their vote or entries that they acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// Whether every group may be affected, because the owners of the lost records are unknown. This includes groups of
    /// which nothing is left in the WAL.
    pub any: bool,
    groups: BTreeSet<u32>,
}

impl Damage {
    pub(super) fn of(groups: impl IntoIterator<Item = GroupId>, any: bool) -> Self {
        Self { any, groups: groups.into_iter().map(|group| group.0).collect() }
    }

    pub fn is_none(&self) -> bool {
        !self.any && self.groups.is_empty()
    }

    pub fn has(&self, group: GroupId) -> bool {
        self.any || self.groups.contains(&group.0)
    }

    /// Returns the groups that are individually known to be damaged.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.groups.iter().map(|group| GroupId(*group))
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.any |= other.any;
        self.groups.extend(&other.groups);
    }

    /// Clears the mark of a group that is being rebuilt. This has no effect on `any`.
    pub(super) fn remove(&mut self, group: GroupId) {
        self.groups.remove(&group.0);
    }
}

fn path(dir: &Path) -> PathBuf {
    dir.join(NAME)
}

/// Reads the damage that earlier runs recorded. An unparsable file means that any group may be damaged.
pub(super) fn read(fs: &dyn FileSystem, dir: &Path) -> io::Result<Damage> {
    let file = match fs.open(&path(dir)) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Damage::default()),
        Err(error) => return Err(error),
    };
    Ok(serde_json::from_slice(&read_what_is_left(&*file)?.bytes).unwrap_or(Damage::of([], true)))
}

/// Writes the damage file durably, or removes it if there is no damage.
pub(super) fn write(fs: &dyn FileSystem, dir: &Path, damage: &Damage) -> io::Result<()> {
    if damage.is_none() {
        return match fs.remove_file(&path(dir)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => fs.sync_dir(dir),
        };
    }
    replace(fs, &path(dir), &serde_json::to_vec(damage).map_err(io::Error::other)?)
}
