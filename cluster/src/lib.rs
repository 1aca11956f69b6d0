//! Raft groups and the log they share.
//!
//! A node is a set of groups: the metadata group and one group for each partition. A group replicates *commands*, opaque
//! bytes that a [`StateMachine`] applies in one order. All groups of a node write to one [`pharos_wal::Log`], which is the
//! write-ahead log: an answer to [`proposer::Proposer::propose`] means that the command is on disk, on a majority of the group's
//! voters. Other nodes are reached through the port [`Peers`](pharos_rpc::peers::Peers).
//!
//! What commands mean is left to the state machines: partitions bring theirs through [`node::RaftNode::open`], the metadata
//! group's is [`meta`]. The Raft library is named in [`raft`] and [`group`] only.

pub mod state_machine;

pub mod group;
pub mod leader_router;
pub mod meta;
pub mod node;
pub mod proposer;

mod election_gate;
mod group_monitor;
mod groups;
pub mod read_error;
mod read_index;

pub mod agreed_clock;
pub mod bootstrap;
pub mod controller;
pub mod liveness;
pub mod member;
pub mod placement;
pub mod status;

pub mod service;

mod blocking;
mod call_batcher;
mod group_messages;
mod method;

pub mod raft;

pub mod checkpoint;
pub mod metrics;

#[cfg(test)]
mod memory_network;
#[cfg(test)]
mod simulation;

pub use state_machine::{CheckpointError, Export, FinishCheckpoint, Import, StateMachine};
