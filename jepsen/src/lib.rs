//! A fault-injection harness that runs real processes, injects real faults, and checks what clients observed.
//!
//! ```text
//! workload (clients) ──┐                         ┌── check: pure functions over the history
//! nemesis (faults) ────┼── history (JSON lines) ─┤
//! targets (scrapes) ───┘                         └── report: one page, one summary
//!            environment: nodes, their network and disks
//! ```
//!
//! A run is generated from one seed, which is printed. Checkers do not depend on how a history was produced, so any
//! history can be checked again later. Faults that the machine cannot inject are skipped and reported. The promises
//! (W1, Q2, …) are defined in `tests/PROMISES.md`.

pub mod facts;
pub mod history;

pub mod check;

pub mod caller;
pub mod client;
pub mod env;
pub mod nemesis;
pub mod targets;
pub mod workload;

pub mod alert_scenarios;
pub mod bugs;
pub mod destination;
pub mod disaster;
pub mod receiver;
pub mod report;
pub mod run;

/// The exit status of a run in which a promise was broken.
pub const VIOLATED: i32 = 1;
