//! A group of a rule file, with what the configuration says for all groups.

use std::sync::Arc;

use super::group::Group;
use super::slot::Slots;

/// A group as it is evaluated.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredGroup {
    /// The group's file as users see it.
    pub file: String,
    /// What every node calls the file: they may have it in different folders.
    pub file_key: String,
    /// Its own `query_offset` counts, and must be there where all groups have one.
    pub group: Group,
    pub interval_ms: i64,
}

impl ConfiguredGroup {
    pub fn slots(&self) -> Slots {
        Slots::new(&self.file_key, &self.group.name, self.interval_ms)
    }

    /// What metrics call it.
    pub fn shown_key(&self) -> String {
        format!("{};{}", self.file, self.group.name)
    }

    /// What notifications call it, the same on every node.
    pub fn key(&self) -> Arc<str> {
        format!("{};{}", self.file_key, self.group.name).into()
    }
}
