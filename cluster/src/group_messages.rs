//! Encodings of the group messages that are not openraft's own: leadership confirmations, read indexes, proposals and
//! election requests. The layout is in `docs/format/wire.md`. Decoding never panics, whatever the input.

mod heartbeat;
mod vote_check;

use std::time::Duration;

use bytes::Bytes;
use pharos_model::NodeId;
use pharos_model::binary::{Malformed, Reader, put_len32, put_prefixed32, put_u64, require};
use pharos_wal::entry::GroupId;

pub(crate) use self::heartbeat::{Heartbeat, decode_heartbeats, encode_heartbeats};
pub(crate) use self::vote_check::{
    VoteCheck, VoteChecked, decode_vote_checks, decode_votes_checked, encode_vote_checks, encode_votes_checked,
};
use crate::generation::Generation;
use crate::proposer::ProposeError;
use crate::read_error::ReadError;

/// Format version of all messages in this module.
const VERSION: u8 = 1;
/// Format version of a proposal for a partition that has been restarted.
const VERSION_WITH_GENERATION: u8 = 2;

/// A leader's request to confirm that it still has the receiver's vote, for many groups at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConfirmLeadership(pub Vec<(GroupId, u64)>);

impl ConfirmLeadership {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        put_len32(&mut out, self.0.len());
        for &(group, term) in &self.0 {
            put_group(&mut out, group);
            put_u64(&mut out, term);
        }
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = check_version(bytes)?;
        let requested = reader.list32(12, |reader| Ok((read_group(reader)?, reader.u64("term")?)))?;
        reader.end().map(|()| Self(requested))
    }
}

pub(crate) fn encode_bools(values: impl ExactSizeIterator<Item = bool>) -> Bytes {
    let mut out = vec![VERSION];
    put_len32(&mut out, values.len());
    out.extend(values.map(u8::from));
    Bytes::from(out)
}

pub(crate) fn decode_bools(bytes: &[u8]) -> Result<Vec<bool>, Malformed> {
    let mut reader = check_version(bytes)?;
    let values = reader.list32(1, |reader| reader.bool("answer"))?;
    reader.end().map(|()| values)
}

pub(crate) fn encode_bool(value: bool) -> Bytes {
    Bytes::copy_from_slice(&[VERSION, u8::from(value)])
}

pub(crate) fn decode_bool(bytes: &[u8]) -> Result<bool, Malformed> {
    let mut reader = check_version(bytes)?;
    let value = reader.bool("answer")?;
    reader.end().map(|()| value)
}

/// A request to a leader for the read indexes of several groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadIndexRequest {
    pub timeout: Duration,
    pub groups: Vec<GroupId>,
}

impl ReadIndexRequest {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        put_duration(&mut out, self.timeout);
        put_len32(&mut out, self.groups.len());
        self.groups.iter().for_each(|&group| put_group(&mut out, group));
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = check_version(bytes)?;
        let timeout = read_duration(&mut reader)?;
        let groups = reader.list32(4, read_group)?;
        reader.end().map(|()| Self { timeout, groups })
    }
}

const INDEX: u8 = 0;
const NOT_LEADER: u8 = 1;
const UNCONFIRMED: u8 = 2;

/// Encodes the results in the order of the groups in the request.
pub(crate) fn encode_read_indexes(points: &[Result<u64, ReadError>]) -> Bytes {
    let mut out = vec![VERSION];
    put_len32(&mut out, points.len());

    for point in points {
        match point {
            Ok(index) => {
                out.push(INDEX);
                put_u64(&mut out, *index);
            }
            Err(ReadError::NotLeader { leader, .. }) => {
                out.push(NOT_LEADER);
                put_node(&mut out, *leader);
            }
            Err(
                error @ (ReadError::LeadershipUnconfirmed { .. }
                | ReadError::NoQuorum(_)
                | ReadError::Stopped { .. }
                | ReadError::NotCaughtUp { .. }),
            ) => {
                out.push(UNCONFIRMED);
                let text = match error {
                    ReadError::LeadershipUnconfirmed { reason, .. } => reason.clone(),
                    other => other.to_string(),
                };
                put_prefixed32(&mut out, text.as_bytes());
            }
        }
    }

    Bytes::from(out)
}

pub(crate) fn decode_read_indexes(bytes: &[u8], groups: &[GroupId]) -> Result<Vec<Result<u64, ReadError>>, Malformed> {
    let mut reader = check_version(bytes)?;
    let mut requested = groups.iter();
    let points = reader.list32(5, |reader| {
        let group = *requested.next().ok_or(Malformed("count"))?;
        Ok(match reader.u8("answer")? {
            INDEX => Ok(reader.u64("index")?),
            NOT_LEADER => Err(ReadError::NotLeader { group, leader: read_node(reader)? }),
            UNCONFIRMED => {
                Err(ReadError::LeadershipUnconfirmed { group, reason: reader.prefixed32_str("reason")?.to_owned() })
            }
            _ => return Err(Malformed("answer")),
        })
    })?;
    reader.end()?;
    require(requested.next().is_none(), "count").map(|()| points)
}

/// A command forwarded to the leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Propose {
    pub group: GroupId,
    pub generation: Generation,
    pub linger: Duration,
    pub timeout: Duration,
    pub command: Bytes,
}

impl Propose {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(15 + self.command.len());
        if self.generation.is_first() {
            out.push(VERSION);
        } else {
            out.push(VERSION_WITH_GENERATION);
            out.extend_from_slice(&self.generation.0.to_le_bytes());
        }
        put_group(&mut out, self.group);
        put_duration(&mut out, self.linger);
        put_duration(&mut out, self.timeout);
        out.extend_from_slice(&self.command);
        Bytes::from(out)
    }

    /// Decodes a proposal. The command is a zero-copy slice of `bytes`.
    pub(crate) fn decode(bytes: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let generation = match reader.u8("version")? {
            VERSION => Generation::FIRST,
            VERSION_WITH_GENERATION => Generation(u16::from_le_bytes(reader.array("generation")?)),
            _ => return Err(Malformed("version")),
        };
        let group = read_group(&mut reader)?;
        let linger = read_duration(&mut reader)?;
        let timeout = read_duration(&mut reader)?;
        Ok(Self { group, generation, linger, timeout, command: bytes.slice_ref(reader.rest()) })
    }
}

/// Encodes several messages as one.
pub(crate) fn encode_list(messages: &[Bytes]) -> Bytes {
    let mut out = Vec::with_capacity(5 + messages.iter().map(|message| 4 + message.len()).sum::<usize>());
    out.push(VERSION);
    put_len32(&mut out, messages.len());
    messages.iter().for_each(|message| put_prefixed32(&mut out, message));
    Bytes::from(out)
}

/// The messages are zero-copy slices of `bytes`.
pub(crate) fn decode_list(bytes: &Bytes) -> Result<Vec<Bytes>, Malformed> {
    let mut reader = check_version(bytes)?;
    let messages = reader.list32(4, |reader| Ok(bytes.slice_ref(reader.prefixed32("message")?)))?;
    reader.end().map(|()| messages)
}

const RESPONSE: u8 = 0;
const OVERLOADED: u8 = 1;
const TOO_LARGE: u8 = 2;
const DISK_FULL: u8 = 3;
const ELSEWHERE: u8 = 4;
const TIMED_OUT: u8 = 5;
const OUTCOME_UNKNOWN: u8 = 6;
const STOPPED: u8 = 7;
const FORWARDING: u8 = 8;

pub(crate) fn encode_proposed(outcome: &Result<Bytes, ProposeError>) -> Bytes {
    let mut out = vec![VERSION];
    match outcome {
        Ok(response) => {
            out.push(RESPONSE);
            out.extend_from_slice(response);
        }
        Err(ProposeError::Overloaded { commands, bytes }) => {
            out.push(OVERLOADED);
            put_u64(&mut out, *commands as u64);
            put_u64(&mut out, *bytes as u64);
        }
        Err(ProposeError::ForwardLimit { max }) => {
            out.push(FORWARDING);
            put_u64(&mut out, *max as u64);
        }
        Err(ProposeError::TooLarge { bytes, max }) => {
            out.push(TOO_LARGE);
            put_u64(&mut out, *bytes as u64);
            put_u64(&mut out, *max as u64);
        }
        Err(ProposeError::DiskFull { reason }) => put_reason(&mut out, DISK_FULL, reason),
        Err(ProposeError::NotLeader { leader }) => {
            out.push(ELSEWHERE);
            put_node(&mut out, *leader);
        }
        Err(ProposeError::TimedOut { waited }) => {
            out.push(TIMED_OUT);
            put_duration(&mut out, *waited);
        }
        Err(ProposeError::OutcomeUnknown { reason }) => put_reason(&mut out, OUTCOME_UNKNOWN, reason),
        Err(ProposeError::Stopped { reason }) => put_reason(&mut out, STOPPED, reason),
        // The caller tries the other replicas, and judges the quorum by its own contacts.
        Err(ProposeError::NoQuorum(lost)) => put_reason(&mut out, STOPPED, &lost.to_string()),
    }
    Bytes::from(out)
}

pub(crate) fn decode_proposed(bytes: &Bytes) -> Result<Result<Bytes, ProposeError>, Malformed> {
    let mut reader = check_version(bytes)?;
    let error = match reader.u8("answer")? {
        RESPONSE => return Ok(Ok(bytes.slice_ref(reader.rest()))),
        OVERLOADED => ProposeError::Overloaded { commands: read_size(&mut reader)?, bytes: read_size(&mut reader)? },
        TOO_LARGE => ProposeError::TooLarge { bytes: read_size(&mut reader)?, max: read_size(&mut reader)? },
        DISK_FULL => ProposeError::DiskFull { reason: reader.prefixed32_str("reason")?.to_owned() },
        ELSEWHERE => ProposeError::NotLeader { leader: read_node(&mut reader)? },
        TIMED_OUT => ProposeError::TimedOut { waited: read_duration(&mut reader)? },
        OUTCOME_UNKNOWN => ProposeError::OutcomeUnknown { reason: reader.prefixed32_str("reason")?.to_owned() },
        STOPPED => ProposeError::Stopped { reason: reader.prefixed32_str("reason")?.to_owned() },
        FORWARDING => ProposeError::ForwardLimit { max: read_size(&mut reader)? },
        _ => return Err(Malformed("answer")),
    };
    reader.end().map(|()| Err(error))
}

/// A request from the leader of `term` that the receiver start an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeoutNow {
    pub group: GroupId,
    pub term: u64,
}

impl TimeoutNow {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = vec![VERSION];
        put_group(&mut out, self.group);
        put_u64(&mut out, self.term);
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = check_version(bytes)?;
        let elect = Self { group: read_group(&mut reader)?, term: reader.u64("term")? };
        reader.end().map(|()| elect)
    }
}

fn check_version(bytes: &[u8]) -> Result<Reader<'_>, Malformed> {
    let mut reader = Reader::new(bytes);
    require(reader.u8("version")? == VERSION, "version").map(|()| reader)
}

fn put_group(out: &mut Vec<u8>, group: GroupId) {
    out.extend_from_slice(&group.0.to_le_bytes());
}

fn read_group(reader: &mut Reader<'_>) -> Result<GroupId, Malformed> {
    reader.u32("group").map(GroupId)
}

fn put_node(out: &mut Vec<u8>, node: Option<NodeId>) {
    out.push(u8::from(node.is_some()));
    if let Some(node) = node {
        put_u64(out, node.0);
    }
}

fn read_node(reader: &mut Reader<'_>) -> Result<Option<NodeId>, Malformed> {
    reader.option("node", |reader| reader.u64("node").map(NodeId))
}

/// Writes a duration in milliseconds, saturating at 49 days.
fn put_duration(out: &mut Vec<u8>, duration: Duration) {
    let ms = u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
    out.extend_from_slice(&ms.to_le_bytes());
}

fn read_duration(reader: &mut Reader<'_>) -> Result<Duration, Malformed> {
    reader.u32("duration").map(|ms| Duration::from_millis(u64::from(ms)))
}

fn read_size(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    usize::try_from(reader.u64("size")?).map_err(|_| Malformed("size"))
}

fn put_reason(out: &mut Vec<u8>, kind: u8, reason: &str) {
    out.push(kind);
    put_prefixed32(out, reason.as_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_bytes() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(any::<u8>(), 0..60).prop_map(Bytes::from)
    }

    fn any_duration() -> impl Strategy<Value = Duration> {
        any::<u32>().prop_map(|ms| Duration::from_millis(u64::from(ms)))
    }

    fn any_outcome() -> impl Strategy<Value = Result<Bytes, ProposeError>> {
        let text = "[a-zé ]{0,20}";
        prop_oneof![
            any_bytes().prop_map(Ok),
            any::<(usize, usize)>().prop_map(|(commands, bytes)| Err(ProposeError::Overloaded { commands, bytes })),
            any::<usize>().prop_map(|max| Err(ProposeError::ForwardLimit { max })),
            any::<(usize, usize)>().prop_map(|(bytes, max)| Err(ProposeError::TooLarge { bytes, max })),
            any::<Option<u64>>().prop_map(|node| Err(ProposeError::NotLeader { leader: node.map(NodeId) })),
            any_duration().prop_map(|waited| Err(ProposeError::TimedOut { waited })),
            text.prop_map(|reason| Err(ProposeError::DiskFull { reason })),
            text.prop_map(|reason| Err(ProposeError::OutcomeUnknown { reason })),
            text.prop_map(|reason| Err(ProposeError::Stopped { reason })),
        ]
    }

    proptest! {
        #[test]
        fn messages_come_back_as_they_were(
            requested in prop::collection::vec((any::<u32>().prop_map(GroupId), any::<u64>()), 0..5),
            values in prop::collection::vec(any::<bool>(), 0..5),
            (timeout, linger) in (any_duration(), any_duration()),
            command in any_bytes(),
            outcome in any_outcome(),
        ) {
            let list = vec![command.clone(); values.len()];
            prop_assert_eq!(decode_list(&encode_list(&list)), Ok(list));
            let groups: Vec<GroupId> = requested.iter().map(|(group, _)| *group).collect();
            let points: Vec<Result<u64, ReadError>> = requested.iter().map(|&(group, term)| match term % 3 {
                0 => Ok(term),
                1 => Err(ReadError::NotLeader { group, leader: (term % 2 == 0).then_some(NodeId(term)) }),
                _ => Err(ReadError::LeadershipUnconfirmed { group, reason: term.to_string() }),
            }).collect();
            prop_assert_eq!(decode_read_indexes(&encode_read_indexes(&points), &groups), Ok(points));
            if let Some(&(group, term)) = requested.first() {
                let generation = Generation((term % 3) as u16);
                let propose = Propose { group, generation, linger, timeout, command };
                prop_assert_eq!(Propose::decode(&propose.encode()), Ok(propose));
                let elect = TimeoutNow { group, term };
                prop_assert_eq!(TimeoutNow::decode(&elect.encode()), Ok(elect));
            }
            let read_indexes = ReadIndexRequest { timeout, groups };
            prop_assert_eq!(ReadIndexRequest::decode(&read_indexes.encode()), Ok(read_indexes));
            let confirm = ConfirmLeadership(requested);
            prop_assert_eq!(ConfirmLeadership::decode(&confirm.encode()), Ok(confirm));
            prop_assert_eq!(decode_bools(&encode_bools(values.iter().copied())), Ok(values));
            prop_assert_eq!(decode_proposed(&encode_proposed(&outcome)), Ok(outcome));
        }

        #[test]
        fn decoders_take_anything(mut bytes in prop::collection::vec(any::<u8>(), 0..100), version in 0..3u8) {
            if let Some(first) = bytes.first_mut() {
                *first = version;
            }
            let bytes = Bytes::from(bytes);
            let _ = (ConfirmLeadership::decode(&bytes), ReadIndexRequest::decode(&bytes), Propose::decode(&bytes), TimeoutNow::decode(&bytes));
            let _ = (decode_bool(&bytes), decode_bools(&bytes), decode_proposed(&bytes), decode_list(&bytes));
            let _ = decode_read_indexes(&bytes, &[GroupId(1), GroupId(2)]);
        }
    }

    #[test]
    fn a_false_count_reserves_no_more_than_there_is() {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&u32::MAX.to_le_bytes());
        assert_eq!((ConfirmLeadership::decode(&bytes).ok(), decode_bools(&bytes).ok()), (None, None));
    }
}
