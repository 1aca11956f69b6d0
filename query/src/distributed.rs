//! Queries whose leaves are on several nodes: `datafusion-distributed` behind our own words.
//!
//! - [`placement`](crate::placement): which worker reads which partitions; a query is planned on one snapshot of that.
//! - [`boundary`], [`inline_shared`]: which part of a plan runs there, pure functions of the plan.
//! - [`codec`], [`fragment`]: the part on its way, with all that a worker has to know about the query.
//! - [`trailer`], [`receive`]: what comes back besides rows, remarks, counts and errors, as the trailer of each stream.
//! - [`worker_request`]: what workers are asked besides, by [`data_version`] on behalf of kept answers, and for estimates.
//! - [`channel`], [`worker`]: both ends of the way. A transport is a [`Channels`].
//!
//! Joins, sorts and whatever else needs all rows run where the query was asked. A worker that is lost ends the query with
//! [`crate::QueryError::Worker`]; the engine runs it once more without that worker, before anybody has seen an answer.

pub(crate) mod boundary;
mod channel;
mod codec;
mod data_version;
pub(crate) mod decode;
mod fragment;
mod in_process;
mod inline_shared;
mod receive;
mod remote;
mod trailer;
mod worker;
mod worker_request;

pub use crate::placement::{
    FixedPlacement, NoReplica, Placement, PlacementSnapshot, WorkerId, WorkerIdError, WorkerPartitions,
};
pub(crate) use channel::WithWorkerName;
pub use channel::{Channels, WorkerChannel};
pub(crate) use codec::PlanCodec;
pub use data_version::{DataVersion, WorkerVersion};
pub(crate) use data_version::{TrackedVersion, track_changes_on_workers};
pub use fragment::WorkerContext;
pub use in_process::{InProcess, LocalAndRemote};
pub(crate) use inline_shared::inline_shared;
pub(crate) use receive::ReceiveExec;
pub use remote::{ByteStream, Remote, Transport};
pub use worker::Worker;
pub(crate) use worker_request::estimate_on_worker;

#[cfg(test)]
mod tests;
