//! Simulation of whole nodes, from the write router to the query engine, in one thread and on simulated time.
//!
//! ```text
//! seed -> plan -> run: one step at a time -> cluster -> process: a real Node on a simulated disk, network and store
//!                   '-> after each step, a query is compared with the model of what was acknowledged
//! ```
//!
//! The router, the fences, Raft, the WAL, sealing, compaction, retention, shipping, restore and recovery are the real
//! code. `alerting` has histories of its own, with scraping, rules and notifications. The HTTP server and gossip are not
//! included. `harness` says how to run and repeat seeds.

#![cfg(test)]

mod alerting;

mod plan;
mod run;

mod cluster;
mod model;
mod process;

mod c_library;
mod host;
mod network;
mod store;

mod harness;
mod tests;
