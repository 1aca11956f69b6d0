//! The logic that decides which notifications an alert group causes, when they are sent, and which node sends them.
//!
//! For each alert group and each integration of its receiver, a log entry records what was sent ([`notification_log`]).
//! At each flush of the group ([`schedule`]), every node checks whether a notification is due ([`decide`]). If so, the
//! nodes agree on a lease ([`lease`]). One node claims the lease ([`claim`]), repeats the decision, sends the
//! notification, and informs the others.
//!
//! These modules do no I/O. They take events and return commands, and the time and random numbers are passed in.

pub mod decide;
pub mod last_attempt;
pub mod notification_log;

pub mod backoff;
pub mod schedule;

pub mod claim;
pub mod lease;

/// The id of a cluster member, as assigned by the `cluster` crate.
pub type NodeId = u64;

/// The number of a flush of an alert group. Numbers start at 1 and continue even after the group has been empty.
pub type FlushNumber = u64;
