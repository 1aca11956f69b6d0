//! Checks the manual against a running node: its commands work and its metrics exist. Checks that need no node are in
//! `tests/docs`.

mod commands;
mod metrics;
#[path = "../docs/page.rs"]
mod page;
mod readers;
#[path = "../docs/sources.rs"]
mod sources;
mod walkthroughs;
