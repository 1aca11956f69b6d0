//! The integration with openraft: implementations of all the traits that it requires, on top of this crate's types.
//!
//! `docs/adr/0078-timers-of-raft.md` says which of its mechanisms are turned off, and why.

mod adapter;
mod append;
mod arrival;
mod awaited;
mod codec;
mod commit_notice;
mod config;
mod elections;
mod handle;
mod network;
mod send_window;
mod snapshot;
mod snapshot_retention;
mod snapshot_send;
mod state_machine;
mod store;
mod wire;

#[cfg(test)]
mod tests;

use openraft::BasicNode;
use openraft::type_config::alias;
use pharos_model::NodeId;

pub(crate) use adapter::{RaftStateMachineAdapter, received_snapshot};
pub(crate) use append::{LeaderSwitches, send_notice};
pub(crate) use arrival::IncomingSnapshot;
pub(crate) use awaited::{AwaitedNodes, VOTE_TIMEOUT};
pub(crate) use codec::{AppliedState, from_log_id, to_log_id};
pub(crate) use commit_notice::CommitNotices;
pub use config::RaftTimes;
pub(crate) use config::{Commands, Responses, library_config};
pub(crate) use elections::{ElectionTimer, LongestLog, handle_vote};
pub(crate) use handle::{Peek, send_or_drop};
pub(crate) use network::GroupNetworkFactory;
pub(crate) use send_window::SendWindows;
pub(crate) use snapshot_retention::SnapshotReceivers;
pub(crate) use state_machine::{Checkpoints, StateMachineDriver};
pub(crate) use store::{LogStore, durable, from_entry};
pub(crate) use wire::{
    AppendResponse, ReplicaState, SnapshotHeader, decode_append, decode_replica_state, decode_vote,
    encode_append_response, encode_replica_state, encode_snapshot_response, encode_state_request, encode_vote_response,
    is_state_request,
};

openraft::declare_raft_types!(
    /// The openraft types of a group. Peers are addressed by [`BasicNode`].
    pub(crate) TypeConfig:
        D = Commands,
        R = Responses,
        NodeId = NodeId,
        Node = BasicNode,
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub(crate) type Raft = openraft::Raft<TypeConfig, RaftStateMachineAdapter>;
pub(crate) type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
type RaftEntry = alias::EntryOf<TypeConfig>;
type Membership = alias::MembershipOf<TypeConfig>;
type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
