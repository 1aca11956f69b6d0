//! Simulation of scraping, rules and notifications under faults, beside a node without faults.
//!
//! ```text
//! seed -> generate -> plan -> run: the cluster, and the reference, which is one node without faults
//!                              |     both get the same config, scrape the same servers, and have the same sender
//!                              '-> trace: what their receivers got -> check, and a timeline if that fails
//! ```
//!
//! Each process is a whole server, as [`pharos_node::open`] starts it. Only the HTTP server and gossip are missing.

mod generate;
mod plan;
mod rule;

mod config;
mod process;
mod recorded;
mod run;
mod sender;
mod servers;

mod check;
mod timeline;
mod trace;

mod tests;
