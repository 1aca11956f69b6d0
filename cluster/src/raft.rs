//! The integration with openraft 0.9: implementations of all the traits that it requires, on top of this crate's types.
//!
//! Only this module and [`crate::group`] use openraft directly. Upgrading to its next major version, which merges
//! appends and transfers leadership by itself, therefore replaces only this module.

#![expect(clippy::result_large_err, reason = "the library's storage errors are what its traits return")]

mod adapter;
mod append;
mod arrival;
mod awaited;
mod codec;
mod commit_notice;
mod config;
mod network;
mod runtime;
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
use pharos_model::NodeId;

use snapshot::SnapshotData;

pub(crate) use adapter::{RaftStateMachineAdapter, received_snapshot};
pub(crate) use append::{LeaderSwitches, send_notice};
pub(crate) use arrival::IncomingSnapshot;
pub(crate) use awaited::{AwaitedNodes, VOTE_TIMEOUT};
pub(crate) use codec::{AppliedState, from_log_id, to_log_id};
pub(crate) use commit_notice::CommitNotices;
pub use config::RaftTimes;
pub(crate) use config::{Commands, Responses, library_config};
pub(crate) use network::GroupNetworkFactory;
pub(crate) use runtime::{Runtime, TickGrid};
pub(crate) use send_window::SendWindows;
pub(crate) use snapshot_retention::SnapshotReceivers;
pub(crate) use state_machine::{Checkpoints, StateMachineDriver};
pub(crate) use store::{LogStore, from_entry, reset_vote, resign};
pub(crate) use wire::{
    ReplicaState, SnapshotHeader, decode_append, decode_replica_state, decode_vote, encode_append_response,
    encode_replica_state, encode_snapshot_response, encode_state_request, encode_vote_response, is_state_request,
};

openraft::declare_raft_types!(
    /// The openraft types of a group. Peers are addressed by [`BasicNode`].
    pub(crate) TypeConfig:
        D = Commands,
        R = Responses,
        NodeId = NodeId,
        Node = BasicNode,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotData,
        Responder = openraft::impls::OneshotResponder<TypeConfig>,
        AsyncRuntime = Runtime,
);
