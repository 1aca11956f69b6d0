//! Connects rule evaluation and the Alertmanager to the replicated store and to their peers on other nodes.

pub(crate) mod alertmanager;
pub mod backfill;
pub mod backtest;
pub(crate) mod budget;
pub mod cluster_move;
pub(crate) mod emergency;
pub(crate) mod health;
mod history;
mod host;
pub(crate) mod instance;
pub(crate) mod late_sources;
pub(crate) mod objects;
pub(crate) mod peer_handlers;
pub(crate) mod replay;
pub(crate) mod rule_log;
pub(crate) mod rule_status;
pub(crate) mod rules;
pub mod silences;
pub mod tenants;
pub(crate) mod transport;
