//! Stores the metrics that batch jobs push, like the Prometheus Pushgateway: by group, until they are deleted.
//!
//! A request is parsed by [`group_labels`] and by [`parse_text`] or [`parse_protobuf`], and becomes a [`Command`]. All
//! commands go through one Raft log. [`Groups::apply`] decides their effect on each replica, including whether a push
//! is consistent with the stored metrics. All replicas therefore hold the same metrics, and an acknowledged push is
//! durable.
//!
//! Invariant: all groups together form one valid exposition. A push that would violate this only records its failure
//! time.

mod request;
pub use request::{RequestError, group_labels};

mod text;
pub use text::parse as parse_text;

pub mod family;
pub use family::{MetricFamily, parse_protobuf};

mod command;
pub use command::{Change, Command, Labels, PushResult};

mod groups;
pub use groups::{GROUPS_BYTES_MAX, Groups, Malformed};

mod readable;
pub use readable::check_readable;

mod limits;
pub use limits::{GROUP_BYTES_MAX, InvalidPush};

mod size_check;
pub use size_check::check_size;

mod check;
mod stored_family;

mod exposition;
pub use exposition::{as_json, as_protobuf, as_text};
