//! The lists in one replica of a partition, and the records that change them.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_append::SeriesHandle;
use pharos_model::{RecordKind, TenantId, TimestampMs};
use prost::{Message, Oneof};
use tracing::warn;

use super::super::target::Target;
use super::handles;

/// The budget for all lists of a partition, and the charge for a list besides its encoding. Replicas must agree on both.
const LISTS_BYTES_MAX: usize = 32 << 20;
const LIST_OVERHEAD_BYTES: usize = 128;

/// Identifies a target on all nodes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Message)]
pub(crate) struct ListKey {
    #[prost(fixed64, tag = "1")]
    pub identity: u64,
    #[prost(string, tag = "2")]
    pub tenant: String,
    #[prost(string, tag = "3")]
    pub job: String,
}

/// The series of a target that need a staleness marker when they end.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct SeriesList {
    #[prost(bytes = "bytes", tag = "1")]
    pub handles: Bytes,
    #[prost(int64, tag = "2")]
    pub interval_ms: i64,
    /// The timestamp of the markers, once the target has left discovery.
    #[prost(int64, optional, tag = "3")]
    pub ends_at: Option<TimestampMs>,
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Change {
    #[prost(message, tag = "2")]
    Replace(SeriesList),
    /// Sets the end of a list that has none.
    #[prost(int64, tag = "3")]
    End(TimestampMs),
    #[prost(message, tag = "4")]
    Remove(()),
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(message, required, tag = "1")]
    key: ListKey,
    #[prost(oneof = "Change", tags = "2, 3, 4")]
    change: Option<Change>,
}

#[derive(Clone, PartialEq, Message)]
struct Checkpoint {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

/// The lists of the targets of one partition.
#[derive(Debug, Default)]
pub struct SeriesLists(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    lists: BTreeMap<ListKey, SeriesList>,
    bytes: usize,
}

impl ListKey {
    pub(crate) fn new(job: &str, target: &Target) -> Self {
        Self { identity: target.identity(), tenant: target.tenant.to_string(), job: job.to_owned() }
    }
}

impl SeriesList {
    pub(crate) fn series(&self) -> Vec<SeriesHandle> {
        let decoded = handles::decode(&self.handles);
        decoded.inspect_err(|error| warn!(%error, "ignoring a malformed list of a target's series")).unwrap_or_default()
    }
}

impl Change {
    pub(super) fn into_command(self, key: ListKey) -> Bytes {
        let record = Record { key, change: Some(self) };
        [vec![RecordKind::SeriesList as u8], record.encode_to_vec()].concat().into()
    }
}

impl SeriesLists {
    /// Applies a record. The response is empty, or says why the record was refused.
    pub fn apply(&self, command: &[u8]) -> Bytes {
        let record = Record::decode(command.get(1..).unwrap_or_default()).map_err(|_| "the record is malformed");
        let applied = record.and_then(|record| self.0.lock().apply(record));
        Bytes::from(applied.err().unwrap_or_default())
    }

    pub(crate) fn get(&self, key: &ListKey) -> Option<SeriesList> {
        self.0.lock().lists.get(key).cloned()
    }

    pub(crate) fn all(&self) -> Vec<(ListKey, SeriesList)> {
        self.0.lock().lists.iter().map(|(key, list)| (key.clone(), list.clone())).collect()
    }

    /// Removes the lists of a deleted tenant. All replicas must call it at the same position of the log.
    pub fn drop_tenant(&self, tenant: &TenantId) {
        let mut state = self.0.lock();
        state.lists.retain(|key, _| key.tenant != tenant.as_str());
        state.bytes = state.lists.iter().map(|(key, list)| charge(key, list)).sum();
    }

    /// Encodes the state. The result is empty if there are no lists.
    pub fn encode(&self) -> Vec<u8> {
        let record = |(key, list)| Record { key, change: Some(Change::Replace(list)) };
        Checkpoint { records: self.all().into_iter().map(record).collect() }.encode_to_vec()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut state = State::default();
        for record in Checkpoint::decode(bytes).map_err(|error| error.to_string())?.records {
            state.apply(record)?;
        }
        Ok(Self(Mutex::new(state)))
    }

    pub fn replace(&self, other: Self) {
        *self.0.lock() = other.0.into_inner();
    }
}

impl State {
    fn apply(&mut self, Record { key, change }: Record) -> Result<(), &'static str> {
        let others_bytes = self.bytes - self.lists.get(&key).map_or(0, |list| charge(&key, list));
        match change.ok_or("the record has no change")? {
            Change::Replace(list) => {
                let bytes = others_bytes + charge(&key, &list);
                if bytes > LISTS_BYTES_MAX {
                    return Err("the series lists of the partition have reached their size limit");
                }
                self.bytes = bytes;
                self.lists.insert(key, list);
            }
            Change::End(at) => {
                self.lists.entry(key).and_modify(|list| list.ends_at = list.ends_at.or(Some(at)));
            }
            Change::Remove(()) => {
                self.bytes = others_bytes;
                self.lists.remove(&key);
            }
        }

        Ok(())
    }
}

fn charge(key: &ListKey, list: &SeriesList) -> usize {
    LIST_OVERHEAD_BYTES + key.tenant.len() + key.job.len() + list.handles.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(identity: u64) -> ListKey {
        ListKey { identity, tenant: "a".to_owned(), job: "j".to_owned() }
    }

    fn replace(handles: Vec<u8>) -> Change {
        Change::Replace(SeriesList { handles: handles.into(), interval_ms: 100, ends_at: None })
    }

    #[test]
    fn the_first_end_counts_and_the_state_is_that_of_format_1() {
        let kept = include_bytes!("state-1.bin");
        let lists = SeriesLists::default();
        for change in [Change::End(1), replace(vec![5, 2]), Change::End(9), Change::End(10)] {
            assert!(lists.apply(&change.into_command(key(1))).is_empty());
        }
        assert_eq!(lists.encode(), kept);
        let list = SeriesLists::decode(kept).unwrap().get(&key(1)).unwrap();
        assert_eq!(list.series(), [5, 6, 7].map(SeriesHandle));
        assert_eq!(list.ends_at, Some(9));
    }

    #[test]
    fn a_full_partition_refuses_lists_until_others_are_removed() {
        let lists = SeriesLists::default();
        let fits =
            |identity| lists.apply(&replace(vec![0; LISTS_BYTES_MAX / 2]).into_command(key(identity))).is_empty();
        assert_eq!([fits(1), fits(1), fits(2)], [true, true, false]);
        lists.apply(&Change::Remove(()).into_command(key(1)));
        assert!(fits(2));
        lists.drop_tenant(&TenantId::new("a").unwrap());
        assert!(lists.encode().is_empty() && fits(3));
    }
}
