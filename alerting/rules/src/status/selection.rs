//! The part of the status of rules that a request needs. The nodes that evaluate the groups build and send only that.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::configured_group::ConfiguredGroup;

/// Whether the status of rules lists their alerts. In a storm, the lists may not fit into the memory of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AlertLists {
    Included,
    Excluded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Selection {
    All(AlertLists),
    Part {
        alerts: AlertLists,
        /// The groups, by [`ConfiguredGroup::key`].
        groups: BTreeSet<String>,
        /// If this is empty, all rules of the groups are selected.
        rule_names: BTreeSet<String>,
    },
}

impl Selection {
    pub const EVERYTHING: Self = Self::All(AlertLists::Included);

    pub fn alerts(&self) -> AlertLists {
        let (Self::All(alerts) | Self::Part { alerts, .. }) = self;
        *alerts
    }

    pub fn has_group(&self, group: &ConfiguredGroup) -> bool {
        match self {
            Self::All(_) => true,
            Self::Part { groups, .. } => groups.contains(&*group.key()),
        }
    }

    pub fn has_rule(&self, name: &str) -> bool {
        match self {
            Self::All(_) => true,
            Self::Part { rule_names, .. } => rule_names.is_empty() || rule_names.contains(name),
        }
    }
}
