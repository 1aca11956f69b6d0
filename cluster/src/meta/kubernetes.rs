//! The records of the Kubernetes objects that configure the cluster. This module does not interpret them.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Maximum size of the keys and records of one change, so that its JSON encoding fits into a Raft entry.
pub const OBJECT_CHANGE_BYTES_MAX: usize = 480 << 10;
/// Maximum size of all keys and records. Their writer keeps to lower limits, because it adds before it removes.
pub const OBJECTS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesObjects {
    pub revision: u64,
    /// Whether a first list of all objects has been written, which may take several changes.
    pub is_complete: bool,
    pub records: BTreeMap<Arc<str>, Arc<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectChange {
    /// The revision that the change is based on. It keeps a former leader from undoing the work of its successor.
    pub expected: u64,
    /// `None` removes a record.
    pub writes: BTreeMap<Arc<str>, Option<Arc<str>>>,
    pub completes: bool,
}

impl KubernetesObjects {
    pub(super) fn is_unused(&self) -> bool {
        self.revision == 0
    }

    pub(super) fn change(&mut self, change: ObjectChange) -> Result<(), String> {
        if change.expected != self.revision {
            return Err(format!("the Kubernetes objects changed meanwhile, they are at revision {}", self.revision));
        }
        let kept = self.records.iter().filter(|(key, _)| !change.writes.contains_key(*key));
        let written = change.writes.iter().filter_map(|(key, record)| Some((key, record.as_ref()?)));
        if kept.chain(written).map(|(key, record)| key.len() + record.len()).sum::<usize>() > OBJECTS_BYTES_MAX {
            return Err(format!("the Kubernetes objects would exceed their limit of {OBJECTS_BYTES_MAX} bytes"));
        }
        for (key, record) in change.writes {
            match record {
                Some(record) => self.records.insert(key, record),
                None => self.records.remove(&key),
            };
        }
        self.revision += 1;
        self.is_complete |= change.completes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::meta::state::State;

    #[test]
    fn the_commands_and_the_checkpoint_of_protocol_8_are_read() {
        let lines: Vec<_> = include_str!("kubernetes/protocol-8.jsonl").lines().collect();
        let mut state = State::default();
        let mut apply = |at: usize| !state.apply_command(serde_json::from_str(lines[at]).unwrap()).is_rejection();
        // The first command comes again, as from a former leader.
        assert_eq!([apply(0), apply(1), apply(0)], [true, true, false]);
        assert_eq!(state, State::from_json(lines[2].as_bytes()).unwrap());
        assert_eq!(state, State::from_json(&state.to_json()).unwrap());
    }
}
