//! The manual beside a running node: its commands work, its metrics are there. Pages alone are looked at in `tests/docs`.

mod commands;
mod metrics;
#[path = "../docs/page.rs"]
mod page;
mod readers;
#[path = "../docs/sources.rs"]
mod sources;
