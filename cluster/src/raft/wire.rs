//! The wire format of openraft's requests and responses. The layout is in `docs/format/wire.md`.
//!
//! Decoding never panics, whatever the input. It also enforces what openraft assumes: entries are consecutive, and only
//! an elected leader appends. Decoded commands are zero-copy slices of the received bytes.

use bytes::Bytes;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteRequest, VoteResponse};
use pharos_model::NodeId;
use pharos_model::binary::{Malformed, Reader, put_len32, put_u64, require};
use pharos_wal::entry::{self, GroupId};
use pharos_wal::payload;

use super::codec::{AppliedState, from_log_id, option_id, put_option_id, to_log_id};
use super::store::{from_entry, to_entry};
use super::{LogId, TypeConfig, Vote};

type AppendRequest = AppendEntriesRequest<TypeConfig>;

/// Format version of all messages in this module.
const VERSION: u8 = 1;

const SUCCESS: u8 = 0;
const PARTIAL: u8 = 1;
const CONFLICT: u8 = 2;
const HIGHER_VOTE: u8 = 3;

/// A member's response to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendResponse {
    Success,
    /// The member has the entries only up to this one.
    PartialSuccess(Option<LogId>),
    /// The member lacks the entry that precedes the append.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

/// The vote of a replica and the end of its Raft log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaState {
    pub vote: entry::Vote,
    pub last: Option<entry::LogId>,
}

/// The header that precedes a snapshot's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotHeader {
    pub group: GroupId,
    /// The leader's vote.
    pub vote: Vote,
    /// The position and membership of the snapshot.
    pub state: AppliedState,
    pub bytes: u64,
    /// CRC-32 (IEEE) of the snapshot.
    pub crc: u32,
}

pub(super) fn encode_append(group: GroupId, request: AppendRequest) -> Bytes {
    let entries: Vec<_> = request.entries.into_iter().map(to_entry).collect();
    let payload: usize = entries.iter().map(|entry| 4 + payload::entry_len(&entry.payload)).sum();
    let mut out = head(group, 80 + payload);
    put_vote(&mut out, &request.vote);
    put_option_id(&mut out, request.prev_log_id);
    put_option_id(&mut out, request.leader_commit);
    put_len32(&mut out, entries.len());
    for entry in &entries {
        put_len32(&mut out, payload::entry_len(&entry.payload));
        payload::put_entry(&mut out, entry);
    }
    Bytes::from(out)
}

pub(crate) fn decode_append(bytes: &Bytes) -> Result<(GroupId, AppendRequest), Malformed> {
    let mut reader = Reader::new(bytes);
    let group = read_head(&mut reader)?;
    let vote = read_vote(&mut reader)?;
    let prev_log_id = option_id(&mut reader)?;
    let leader_commit = option_id(&mut reader)?;
    let mut next = prev_log_id.map_or(0, |prev| prev.index + 1);
    let entries = reader.list32(30, |reader| {
        let entry = payload::entry(&bytes.slice_ref(reader.prefixed32("entry")?))?;
        require(entry.id.index == next, "index of an entry")?;
        next += 1;
        from_entry(entry).map_err(|_| Malformed("membership"))
    })?;
    reader.end()?;
    let request = AppendRequest { vote, prev_log_id, entries, leader_commit };
    require(vote.committed, "vote").map(|()| (group, request))
}

pub(crate) fn encode_append_response(response: &AppendResponse) -> Bytes {
    let mut out = vec![VERSION];
    match response {
        AppendResponse::Success => out.push(SUCCESS),
        AppendResponse::PartialSuccess(upto) => {
            out.push(PARTIAL);
            put_option_id(&mut out, *upto);
        }
        AppendResponse::Conflict => out.push(CONFLICT),
        AppendResponse::HigherVote(vote) => {
            out.push(HIGHER_VOTE);
            put_vote(&mut out, vote);
        }
    }
    Bytes::from(out)
}

pub(super) fn decode_append_response(bytes: &[u8]) -> Result<AppendResponse, Malformed> {
    let mut reader = Reader::new(bytes);
    version(&mut reader)?;
    let response = match reader.u8("answer")? {
        SUCCESS => AppendResponse::Success,
        PARTIAL => AppendResponse::PartialSuccess(option_id(&mut reader)?),
        CONFLICT => AppendResponse::Conflict,
        HIGHER_VOTE => AppendResponse::HigherVote(read_vote(&mut reader)?),
        _ => return Err(Malformed("answer")),
    };
    reader.end().map(|()| response)
}

pub(super) fn encode_vote(group: GroupId, request: &VoteRequest<TypeConfig>) -> Bytes {
    let mut out = head(group, 48);
    put_vote(&mut out, &request.vote);
    put_option_id(&mut out, request.last_log_id);
    Bytes::from(out)
}

pub(crate) fn decode_vote(bytes: &[u8]) -> Result<(GroupId, VoteRequest<TypeConfig>), Malformed> {
    let mut reader = Reader::new(bytes);
    let group = read_head(&mut reader)?;
    let request = VoteRequest::<TypeConfig>::new(read_vote(&mut reader)?, option_id(&mut reader)?);
    reader.end()?;
    require(!request.vote.committed, "vote").map(|()| (group, request))
}

pub(crate) fn encode_vote_response(response: &VoteResponse<TypeConfig>) -> Bytes {
    let mut out = vec![VERSION];
    put_vote(&mut out, &response.vote);
    out.push(u8::from(response.vote_granted));
    put_option_id(&mut out, response.last_log_id);
    Bytes::from(out)
}

pub(super) fn decode_vote_response(bytes: &[u8]) -> Result<VoteResponse<TypeConfig>, Malformed> {
    let mut reader = Reader::new(bytes);
    version(&mut reader)?;
    let vote = read_vote(&mut reader)?;
    let vote_granted = reader.bool("answer")?;
    let last_log_id: Option<LogId> = option_id(&mut reader)?;
    reader.end().map(|()| VoteResponse { vote, vote_granted, last_log_id })
}

/// Encodes a request for the state of a replica. It is a request for a vote in term 0, in which no election is held, so
/// every release refuses the vote and responds with its own vote and the end of its Raft log.
pub(crate) fn encode_state_request(group: GroupId, node: NodeId) -> Bytes {
    encode_vote(group, &VoteRequest::new(Vote::new(0, node), None))
}

pub(crate) fn is_state_request(request: &VoteRequest<TypeConfig>) -> bool {
    request.vote.leader_id.term == 0
}

pub(crate) fn encode_replica_state(ReplicaState { vote, last }: ReplicaState) -> Bytes {
    let vote = Vote { committed: vote.committed, ..Vote::new(vote.term, vote.node) };
    encode_vote_response(&VoteResponse { vote, vote_granted: false, last_log_id: last.map(from_log_id) })
}

pub(crate) fn decode_replica_state(bytes: &[u8]) -> Result<ReplicaState, Malformed> {
    let VoteResponse { vote, last_log_id, .. } = decode_vote_response(bytes)?;
    let vote = entry::Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed };
    Ok(ReplicaState { vote, last: last_log_id.as_ref().map(to_log_id) })
}

impl SnapshotHeader {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = head(self.group, 128);
        put_vote(&mut out, &self.vote);
        put_u64(&mut out, self.bytes);
        out.extend_from_slice(&self.crc.to_le_bytes());
        self.state.put(&mut out);
        Bytes::from(out)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let group = read_head(&mut reader)?;
        let vote = read_vote(&mut reader)?;
        let bytes = reader.u64("size")?;
        let crc = reader.u32("checksum")?;
        let state = AppliedState::read(&mut reader)?;
        reader.end()?;
        require(vote.committed, "vote").map(|()| Self { group, vote, state, bytes, crc })
    }
}

/// Encodes the response to a snapshot, which is the receiver's vote.
pub(crate) fn encode_snapshot_response(vote: &Vote) -> Bytes {
    let mut out = vec![VERSION];
    put_vote(&mut out, vote);
    Bytes::from(out)
}

pub(super) fn decode_vote_alone(bytes: &[u8]) -> Result<Vote, Malformed> {
    let mut reader = Reader::new(bytes);
    version(&mut reader)?;
    let vote = read_vote(&mut reader)?;
    reader.end().map(|()| vote)
}

fn head(group: GroupId, bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes);
    out.push(VERSION);
    out.extend_from_slice(&group.0.to_le_bytes());
    out
}

fn read_head(reader: &mut Reader<'_>) -> Result<GroupId, Malformed> {
    version(reader)?;
    reader.u32("group").map(GroupId)
}

fn version(reader: &mut Reader<'_>) -> Result<(), Malformed> {
    require(reader.u8("version")? == VERSION, "version")
}

fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    put_u64(out, vote.leader_id.term);
    put_u64(out, vote.leader_id.node_id.0);
    out.push(u8::from(vote.committed));
}

fn read_vote(reader: &mut Reader<'_>) -> Result<Vote, Malformed> {
    let term = reader.u64("term")?;
    let node = NodeId(reader.u64("node")?);
    Ok(if reader.bool("vote")? { Vote::new_committed(term, node) } else { Vote::new(term, node) })
}
