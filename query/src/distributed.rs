//! Distributed execution of queries whose leaves run on several nodes, as a wrapper around `datafusion-distributed`.
//!
//! - [`placement`](crate::placement) decides which worker reads which partitions. A query is planned against one
//!   placement snapshot.
//! - `boundary`, `inline_shared` and `broadcast` decide which part of a plan runs on the workers. They are pure
//!   functions of the plan.
//! - `codec` and `fragment` serialize that part, together with everything that a worker needs to know about the query.
//! - `trailer` and `receive` return annotations, statistics and errors in a trailer at the end of each stream.
//! - `prefetch` sends all fragments for a worker in one `bundle`. Only those that are not small get their own requests.
//! - `worker_request` defines the other requests to workers: estimates, the probes of `prepare`, and the change
//!   tracking that `data_version` does for the results cache.
//! - `channel` and `worker` are the two ends of the connection. `resolver` connects the library to the first, and
//!   `recent_reads` lets the requests of a query share their read indexes at the second.
//!
//! Sorts and other operators that need all rows run on the coordinator, the node that received the query. So do joins,
//! unless they are too large for it. If a worker is lost, the query fails with [`crate::QueryError::Worker`]. Its
//! [`crate::read_plan`] then retries it without that worker, before any result has been returned.

pub(crate) mod boundary;
mod broadcast;
mod bundle;
mod channel;
mod codec;
mod data_version;
#[cfg(feature = "testing")]
pub(crate) mod decode;
mod fragment;
mod in_process;
mod inline_shared;
mod prefetch;
mod prepare;
mod receive;
mod recent_reads;
mod remote;
mod resolver;
mod scope;
mod tracking;
mod trailer;
mod transport;
mod worker;
mod worker_request;
mod worker_throttle;

pub use crate::placement::{
    FixedPlacement, Placement, PlacementSnapshot, WorkerId, WorkerIdError, WorkerPartitions, WorkerUnits,
};
pub(crate) use broadcast::{broadcast_joins, can_broadcast};
pub use bundle::{Bundle, BundleResponse};
pub use channel::{Channels, FragmentBatches, PlannedFragment};
pub(crate) use codec::PlanCodec;
pub(crate) use data_version::{ChangeCheck, TrackedVersion, track_changes_on_workers};
pub use data_version::{DataVersion, WorkerVersion};
pub use fragment::WorkerContext;
pub use in_process::{InProcess, LocalAndRemote};
pub(crate) use inline_shared::inline_shared;
pub(crate) use prefetch::Prefetch;
pub(crate) use prepare::{find_empty_reads, probes_of};
pub(crate) use receive::ReceiveExec;
pub use remote::Remote;
pub(crate) use remote::scan_on_worker;
pub(crate) use resolver::{HeldPlans, Resolver};
pub use transport::{ByteStream, Transport};
pub use worker::Worker;
pub(crate) use worker_request::estimate_on_worker;

#[cfg(test)]
mod tests;
