//! Which notifications a group's alerts cause, when, and which node sends them.
//!
//! For each integration of a receiver and each group there is a log entry of what was sent ([`notification_log`]). When a flush of the group is due
//! ([`schedule`]) and something is owed ([`decide`]), the nodes agree on leases ([`lease`]): one claims it ([`claim`]), decides anew, sends, and
//! tells the others. All of it takes events and answers with commands; clock and dice are arguments.

pub mod decide;
pub mod notification_log;

pub mod backoff;
pub mod schedule;

pub mod claim;
pub mod lease;

/// A member of the cluster, as `cluster` numbers them.
pub type NodeId = u64;

/// Flushes of a group are counted from 1, on for ever, also when it was empty in between.
pub type FlushNumber = u64;
