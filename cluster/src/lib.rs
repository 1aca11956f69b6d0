//! Raft groups and their shared write-ahead log (WAL).
//!
//! A node runs a set of groups: the metadata group and one group per partition. A group replicates *commands*, which
//! are opaque bytes that a [`StateMachine`] applies in a single order. All groups of a node write to one
//! [`pharos_wal::Log`]. A successful [`proposer::Proposer::propose`] means that the command is on disk on a quorum of
//! the group's voters. Other nodes are reached through the [`Peers`](pharos_rpc::peers::Peers) trait.
//!
//! The state machines define what commands mean. Partitions supply theirs through [`node::RaftNode::open`], and the
//! metadata group's is in [`meta`]. Apart from tests, only [`raft`], [`group`] and [`proposer`] use openraft directly.

pub mod state_machine;

pub mod generation;
pub mod group;
pub mod leader_router;
pub mod meta;
pub mod node;
pub mod proposer;

pub mod cpu_delay;
mod disk_speed;
mod election_gate;
mod group_monitor;
mod groups;
mod heartbeats;
mod links;
mod log_hash;
pub mod majority;
pub mod quorum;
pub mod read_error;
mod read_index;
mod rollback_guard;

pub mod agreed_clock;
pub mod bootstrap;
pub mod controller;
pub mod health;
pub mod lineage;
pub mod liveness;
pub mod member;
pub mod placement;
pub mod status;
pub mod tenant_ids;

pub mod service;

mod call_batcher;
mod group_messages;
mod method;

pub mod raft;

pub mod checkpoint;
pub mod metrics;

#[cfg(any(test, feature = "simulation"))]
pub mod determinism;
#[cfg(test)]
mod memory_network;
#[cfg(test)]
mod simulation;

pub use state_machine::{CheckpointError, Export, FinishCheckpoint, Import, StateMachine};
#[cfg(test)]
mod test_clock;
