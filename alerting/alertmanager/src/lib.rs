//! The built-in Alertmanager: it groups, mutes and deduplicates alerts, and notifies receivers.
//!
//! An alert passes through these modules in order:
//!
//! 1. [`alerts`] stores the alerts that rules produce or clients post.
//! 2. [`route`] and [`dispatch`] assign them to aggregation groups and flush those groups on schedule.
//! 3. [`mute`] applies silences, inhibition rules and time intervals.
//! 4. [`deliver`] decides whether a notification is due and which node sends it.
//! 5. [`send`] renders it with [`template`] and calls the receiver's integration.
//!
//! Steps 1 to 4 are pure state machines. [`alertmanager`] drives them with a real clock, disk and network, and the
//! simulation drives them with simulated ones. This crate does not know how nodes reach each other.

pub mod alertmanager;
pub mod alerts;
pub mod api;
pub mod config;
pub mod deliver;
pub mod dispatch;
pub mod import;
pub mod matcher;
pub mod message;
pub mod mute;
pub mod route;
pub mod send;
pub mod template;
pub mod untrusted;

mod rfc3339;
mod yaml_value;

#[cfg(test)]
mod simulation;
