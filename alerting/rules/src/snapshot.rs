//! The replicated state of all rule groups of one partition. It is updated record by record, and encoded as a whole for
//! checkpoints and Raft snapshots.
//!
//! `docs/format/alert-state.md` describes the layout.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use pharos_model::binary::{Malformed, Reader, put_prefixed, put_signed, put_varint};

use super::record::{Change, Command, GroupKey, Part, Record, RecordId, ReplicatedGroup, apply};

/// A group is removed when another group is evaluated this long after it, which means that it is no longer configured
/// or was not evaluated anywhere. All replicas must apply records identically, so changing this value requires a new
/// protocol version.
const FORGOTTEN_AFTER_MS: i64 = 7 * 24 * 60 * 60 * 1000;

/// The result of applying a record. Its byte value is the response to the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ApplyResult {
    Applied = 0,
    /// The record does not follow the group's newest record.
    Rejected = 1,
    /// The record cannot be decoded.
    Malformed = 255,
}

impl ApplyResult {
    pub fn decode(response: &[u8]) -> Option<Self> {
        [Self::Applied, Self::Rejected, Self::Malformed]
            .into_iter()
            .find(|apply_result| response == [*apply_result as u8])
    }
}

/// The groups of one partition.
#[derive(Debug, Default)]
pub struct ReplicatedGroups(RwLock<BTreeMap<GroupKey, Arc<ReplicatedGroup>>>);

impl ReplicatedGroups {
    /// Applies one committed command.
    pub fn apply(&self, command: &[u8]) -> ApplyResult {
        let Command { group, record } = match Command::decode(command) {
            Ok(command) => command,
            Err(error) => {
                tracing::error!(%error, "a committed record of a rule group cannot be read");
                return ApplyResult::Malformed;
            }
        };
        let mut groups = self.0.write();
        let Ok(next) = apply(groups.get(&group).map(Arc::as_ref), &record) else { return ApplyResult::Rejected };
        match next {
            Some(next) => drop(groups.insert(group, Arc::new(next))),
            None => drop(groups.remove(&group)),
        }
        groups.retain(|_, group| record.slot.saturating_sub(group.record_id.slot) <= FORGOTTEN_AFTER_MS);
        ApplyResult::Applied
    }

    pub fn drop_tenant(&self, tenant: &str) {
        self.0.write().retain(|group, _| group.tenant != tenant);
    }

    pub fn get(&self, group: &GroupKey) -> Option<Arc<ReplicatedGroup>> {
        self.0.read().get(group).cloned()
    }

    /// Encodes all groups. The result is empty if there are none.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, group) in &*self.0.read() {
            key.put(&mut out);
            put_varint(&mut out, group.record_id.number);
            put_signed(&mut out, group.record_id.slot);
            out.push(u8::from(group.slot.is_some()));
            group.slot.iter().for_each(|slot| put_signed(&mut out, *slot));
            put_changes(&mut out, &group.changes());
            put_varint(&mut out, group.unfinished.len() as u64);
            group.unfinished.iter().for_each(|changes| put_changes(&mut out, changes));
        }
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let mut groups = BTreeMap::new();
        while !reader.is_empty() {
            let key = GroupKey::read(&mut reader)?;
            let number = reader.varint("newest record")?;
            let slot = reader.signed("newest slot")?;
            let evaluated = match reader.u8("newest evaluation")? {
                0 => None,
                1 => Some(reader.signed("newest evaluation")?),
                _ => return Err(Malformed("newest evaluation")),
            };

            let changes = read_changes(&mut reader)?;
            let unfinished = reader.size("unfinished evaluation")?;
            let unfinished =
                (0..unfinished).map(|_| read_changes(&mut reader).map(Arc::new)).collect::<Result<_, _>>()?;

            let group = apply(None, &Record { before: None, slot, part: Part::Whole, changes });
            let Ok(Some(group)) = group else { return Err(Malformed("state of a group")) };
            let record_id = RecordId { slot, number };
            groups.insert(key, Arc::new(ReplicatedGroup { record_id, slot: evaluated, unfinished, ..group }));
        }

        Ok(Self(RwLock::new(groups)))
    }

    /// Replaces all groups with those of `other`.
    pub fn replace(&self, other: Self) {
        *self.0.write() = other.0.into_inner();
    }
}

fn put_changes(out: &mut Vec<u8>, changes: &[Change]) {
    let mut bytes = Vec::new();
    changes.iter().for_each(|change| change.put(&mut bytes));
    put_prefixed(out, &bytes);
}

fn read_changes(reader: &mut Reader<'_>) -> Result<Vec<Change>, Malformed> {
    Change::read_all(&mut Reader::new(reader.prefixed("state of a group")?))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use pharos_model::LabelSet;

    use super::super::alert::{Alert, AlertState, RestoredAlert};
    use super::super::record::RuleIdentity;
    use super::*;

    /// Five records of one group and one of another, each prefixed with its length (4 bytes, little-endian).
    const RECORDS: &[u8] = include_bytes!("../testdata/alert-state-records.bin");
    /// The groups after these records, encoded as in a checkpoint.
    const GROUPS: &[u8] = include_bytes!("../testdata/alert-state-groups.bin");

    fn key(name: &str) -> GroupKey {
        GroupKey { tenant: "anonymous".to_owned(), file: "my.rules".to_owned(), name: name.to_owned() }
    }

    const RESTORED: RestoredAlert = RestoredAlert { active_at: 1_790_000_000_000, until: 1_790_000_240_000 };

    fn labels(name: &str) -> LabelSet {
        LabelSet::from_pairs([("alertname", name), ("job", "x")])
    }

    fn alert(state: AlertState) -> Option<Arc<Alert>> {
        let fired_at = (state != AlertState::Pending).then_some(1_790_000_060_000);
        let resolved_at = (state == AlertState::Inactive).then_some(1_790_000_120_000);
        Some(Arc::new(Alert {
            state,
            annotations: [("summary", "x is down")].into(),
            value: 0.25,
            active_at: 1_790_000_000_000,
            fired_at,
            keep_firing_since: None,
            resolved_at,
        }))
    }

    fn rule(name: &str, is_alerting: bool) -> Change {
        let name = name.to_owned();
        let labels = BTreeMap::from([("team".to_owned(), "a".to_owned())]);
        let identity = RuleIdentity { is_alerting, name, expression: "up == 0".to_owned(), labels };
        Change::Rule { identity, from: None }
    }

    fn commands() -> Vec<Command> {
        let series = |name| LabelSet::from_pairs([("__name__", name), ("job", "x")]);
        let mut before = None;
        let mut next = |slot, part, changes| {
            let record = Record { before, slot, part, changes };
            before = Some(record.record_id());
            Command { group: key("one"), record }
        };
        let begun = vec![
            Change::Rules,
            rule("Down", true),
            rule("job:up", false),
            rule("many", false),
            Change::Alert { rule: 0, labels: labels("Down"), alert: alert(AlertState::Pending) },
            Change::Written { rule: 1, series: series("job:up") },
            Change::Unlisted { rule: 2, is_unlisted: true },
        ];
        let fires = vec![
            Change::Alert { rule: 0, labels: labels("Down"), alert: alert(AlertState::Firing) },
            Change::RestoredAlert { rule: 0, labels: labels("Old"), alert: Some(RESTORED) },
            Change::Orphan { expression: "up".to_owned(), labels: labels("Gone"), alert: alert(AlertState::Inactive) },
            Change::StaleSeries { series: series("gone"), is_stale_series: true },
        ];
        let ended = vec![Change::Ended { rule: 1, series: series("job:up") }];
        let cut_off = vec![Change::Rules, rule("Down", true)];
        let records = [
            next(1_790_000_000_000, Part::First, begun),
            next(1_790_000_000_000, Part::Last, Vec::new()),
            next(1_790_000_060_000, Part::Whole, fires),
            next(1_790_000_120_000, Part::Whole, ended),
            next(1_790_000_180_000, Part::First, cut_off.clone()),
        ];
        let other = Record { before: None, slot: 1_790_000_090_000, part: Part::First, changes: cut_off };
        records.into_iter().chain([Command { group: key("two"), record: other }]).collect()
    }

    #[test]
    fn stored_records_and_groups_are_read() {
        let groups = ReplicatedGroups::default();
        let mut rest = RECORDS;
        let mut stored = Vec::new();
        while let Some((length, after)) = rest.split_first_chunk() {
            let (command, after) = after.split_at(u32::from_le_bytes(*length) as usize);
            assert_eq!(groups.apply(command), ApplyResult::Applied);
            stored.push(Command::decode(command).unwrap());
            rest = after;
        }
        assert_eq!(stored, commands());
        assert_eq!(groups.encode(), GROUPS);
        let read = ReplicatedGroups::decode(GROUPS).unwrap();
        assert_eq!(*read.0.read(), *groups.0.read());
        let one = read.get(&key("one")).unwrap();
        assert_eq!(
            (one.record_id, one.rules.len()),
            (RecordId { slot: 1_790_000_180_000, number: 1_790_000_000_004 }, 3)
        );
        assert_eq!((one.slot, one.unfinished.len()), (Some(1_790_000_120_000), 1));
        assert_eq!(one.rules[0].restored_alerts[&labels("Old")], RESTORED);
        assert_eq!(Some(&one.rules[0].alerts[&labels("Down")]), alert(AlertState::Firing).as_ref());
        assert_eq!(one.rules[1].ended.len(), 1);
        assert_eq!((one.stale_series.len(), one.orphans.len(), one.rules[2].is_unlisted), (1, 1, true));
        assert_eq!(read.get(&key("two")).unwrap().slot, None);
        assert!(ReplicatedGroups::decode(&GROUPS[..GROUPS.len() - 1]).is_err());
    }

    #[test]
    fn a_group_that_nobody_evaluates_any_more_is_forgotten() {
        let groups = ReplicatedGroups::default();
        let day = 24 * 60 * 60 * 1000;
        let write = |name: &str, slot| {
            let before = groups.get(&key(name)).map(|group| group.record_id);
            let record = Record { before, slot, part: Part::Whole, changes: Vec::new() };
            groups.apply(&Command { group: key(name), record }.encode())
        };
        let known = || groups.0.read().keys().map(|key| key.name.clone()).collect::<BTreeSet<_>>();
        for (name, slot) in [("old", 0), ("new", 7 * day)] {
            assert_eq!(write(name, slot), ApplyResult::Applied);
        }
        assert_eq!(known(), ["new", "old"].map(str::to_owned).into());
        write("new", 7 * day + 1);
        assert_eq!(known(), ["new".to_owned()].into());
        assert_eq!(groups.apply(b"\x80"), ApplyResult::Malformed);
    }

    #[test]
    fn apply_results_are_decoded() {
        for apply_result in [ApplyResult::Applied, ApplyResult::Rejected, ApplyResult::Malformed] {
            assert_eq!(ApplyResult::decode(&[apply_result as u8]), Some(apply_result));
        }
        assert_eq!(ApplyResult::decode(b""), None);
    }
}
