//! The write path: scraping, pushed samples and imports, routed to the partitions that own them.
//!
//! A write is acknowledged only after a quorum of each partition that it touches has synced it.

pub mod append_health;
pub mod guard;
pub mod ha_log;
pub mod import;
pub mod import_part;
pub mod otlp;
pub mod pushgateway;
pub mod remote_write;
pub mod router;
pub mod sample_rates;
pub mod scrape_threads;
pub mod scraping;
pub mod series_limit;
pub mod targets;
