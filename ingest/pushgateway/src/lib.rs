//! Metrics that batch jobs push, as Prometheus' Pushgateway keeps them: by group, until somebody deletes them.
//!
//! A request is read by [`group_labels`] and [`parse_text`] or [`parse_protobuf`], and becomes a [`Command`]. All commands go through one log, and
//! [`Groups::apply`] decides on each replica what they do, whether a push fits to what is there included. So what was pushed is equal
//! everywhere, and what was answered is durable.
//!
//! Invariant: all groups together are one valid exposition. A push that would break that leaves only the time at which it failed.

mod request;
pub use request::{RequestError, group_labels};

mod text;
pub use text::parse as parse_text;

mod family;
pub use family::{MetricFamily, parse_protobuf};

mod command;
pub use command::{Answer, Change, Command, Labels, RECORD_KIND};

mod groups;
pub use groups::{GROUP_BYTES_MAX, GROUPS_BYTES_MAX, Groups, Malformed};

mod readable;
pub use readable::check_readable;

mod check;
mod stored_family;

mod exposition;
pub use exposition::{as_json, as_protobuf, as_text};
