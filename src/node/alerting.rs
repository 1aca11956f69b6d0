//! Connects rule evaluation and the Alertmanager to the replicated store and to their peers on other nodes.

pub mod alertmanager;
pub mod backfill;
pub mod backtest;
pub mod cluster_move;
pub mod health;
mod history;
pub mod instance;
pub mod replay;
pub mod rule_log;
pub mod rule_status;
pub mod rules;
pub mod silences;
pub mod tenants;
pub mod transport;
