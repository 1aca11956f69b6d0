//! Reader for an Alertmanager's `nflog` file, which records the last notification to each receiver. The file identifies
//! alerts only by hashes of their labels.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::{LabelSet, TimestampMs};
use twox_hash::XxHash64;

use super::{Imported, Timestamp, rows};

/// The last notification of an integration about a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NflogEntry {
    /// The group key that receivers are sent.
    pub group_key: String,
    pub receiver: String,
    pub kind: String,
    /// The index among the receiver's integrations of this kind.
    pub index: usize,
    pub at: TimestampMs,
    pub expires_at: TimestampMs,
    /// The [`alert_hash`] of each alert that the receiver believes to be firing.
    pub firing: BTreeSet<u64>,
    pub receiver_data: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct MeshEntry {
    #[prost(message, optional, tag = "1")]
    entry: Option<Entry>,
    #[prost(message, optional, tag = "2")]
    expires_at: Option<Timestamp>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Entry {
    #[prost(bytes = "vec", tag = "1")]
    group_key: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    receiver: Option<Receiver>,
    #[prost(message, optional, tag = "5")]
    timestamp: Option<Timestamp>,
    #[prost(uint64, repeated, tag = "6")]
    firing_alerts: Vec<u64>,
    #[prost(btree_map = "string, message", tag = "8")]
    receiver_data: BTreeMap<String, Value>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Receiver {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    kind: String,
    #[prost(uint32, tag = "3")]
    index: u32,
}

/// A value of the receiver data. Only strings are decoded, because numeric values are not used.
#[derive(Clone, PartialEq, prost::Message)]
struct Value {
    #[prost(string, tag = "1")]
    text: String,
}

/// Decodes the file and returns the entries that have firing alerts.
pub fn read(bytes: &[u8]) -> Imported<NflogEntry> {
    let Imported { items, mut left_out } = rows::read::<MeshEntry>(bytes);
    let mut notified = Vec::with_capacity(items.len());
    for MeshEntry { entry, expires_at } in items {
        let Entry { group_key, receiver, timestamp, firing_alerts, receiver_data } = entry.unwrap_or_default();
        let group_key = String::from_utf8_lossy(&group_key).into_owned();
        if firing_alerts.is_empty() {
            continue;
        }

        let (Some(Receiver { name, kind, index }), Some(at), Some(expires_at)) = (receiver, timestamp, expires_at)
        else {
            left_out.push(format!("the entry of group {group_key:?} lacks receiver or time"));
            continue;
        };

        notified.push(NflogEntry {
            group_key,
            receiver: name,
            kind,
            index: index as usize,
            at: at.ms(),
            expires_at: expires_at.ms(),
            firing: firing_alerts.into_iter().collect(),
            receiver_data: receiver_data.into_iter().map(|(name, value)| (name, value.text)).collect(),
        });
    }

    Imported { items: notified, left_out }
}

/// Returns the hash by which an Alertmanager's log identifies an alert.
pub fn alert_hash(labels: &LabelSet) -> u64 {
    let mut bytes = Vec::new();
    for label in labels.iter() {
        for text in [label.name, label.value] {
            bytes.extend(text.as_bytes());
            bytes.push(0xff);
        }
    }
    XxHash64::oneshot(0, &bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Debian's build of Alertmanager 0.25.
    const FIXTURE: &[u8] = include_bytes!("../../testdata/alertmanager-0.25/nflog");

    #[test]
    fn notified_alerts_are_known_by_the_hash_of_their_labels() {
        let Imported { items, left_out } = read(FIXTURE);
        assert_eq!((items.len(), left_out.len()), (5, 0));
        let slow = LabelSet::from_pairs([("alertname", "Slow"), ("severity", "warn"), ("team", "b")]);
        let of_slow = items.iter().find(|it| it.group_key.contains("Slow")).unwrap();
        assert_eq!(of_slow.firing, BTreeSet::from([alert_hash(&slow)]));
        assert_eq!((of_slow.at, of_slow.expires_at - of_slow.at), (1_798_083_306_571, 8 * 3_600_000));
        let positions: Vec<_> = items.iter().map(|it| format!("{}/{}[{}]", it.receiver, it.kind, it.index)).collect();
        assert_eq!(
            positions,
            ["chat/webhook[0]", "page/webhook[0]", "all/webhook[0]", "chat/webhook[0]", "page/webhook[1]"]
        );
    }

    #[test]
    fn a_file_that_is_cut_or_damaged_never_ends_the_program() {
        for at in 0..FIXTURE.len() {
            assert!(read(&FIXTURE[..at]).left_out.len() <= 1);
            let mut bytes = FIXTURE.to_vec();
            bytes[at] ^= 0xff;
            let _ = read(&bytes);
        }
    }
}
