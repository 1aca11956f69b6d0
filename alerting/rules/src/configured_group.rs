//! A rule group combined with the global settings that apply to it.

use std::sync::Arc;

use super::group::Group;
use super::slot::Slots;

/// A rule group that is ready to be evaluated.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredGroup {
    /// The path of the group's file, as shown to users.
    pub file: String,
    /// The name of the file that is the same on every node, although nodes may store the file in different directories.
    pub file_key: String,
    /// The group. Only its own `query_offset` is used, so a global offset must already be filled in.
    pub group: Group,
    pub interval_ms: i64,
}

impl ConfiguredGroup {
    pub fn slots(&self) -> Slots {
        if self.group.is_aligned {
            return Slots::aligned(self.interval_ms);
        }
        Slots::new(&self.file_key, &self.group.name, self.interval_ms)
    }

    /// Returns the group's name in metrics.
    pub fn shown_key(&self) -> String {
        format!("{};{}", self.file, self.group.name)
    }

    /// Returns the group's name in alert batches, which is the same on every node.
    pub fn key(&self) -> Arc<str> {
        format!("{};{}", self.file_key, self.group.name).into()
    }
}
