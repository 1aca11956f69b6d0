//! The sources of samples that run in a node: scraping, and the settings of OTLP. [`pharos_write`] routes the samples.

pub(crate) mod otlp;
pub(crate) mod scrape_threads;
pub(crate) mod scraping;
pub(crate) mod sender_health;
pub(crate) mod targets;
