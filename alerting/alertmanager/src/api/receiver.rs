//! Receivers with their labels.

use std::collections::BTreeMap;

use pharos_model::matcher::Matcher;
use serde::Serialize;

use super::filter::all_match;
use crate::config::Config;

/// Serializes as the API has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GettableReceiver {
    pub labels: BTreeMap<String, String>,
    pub name: String,
}

/// In the order of the configuration.
pub fn receivers(config: &Config, matchers: &[Matcher]) -> Vec<GettableReceiver> {
    let matching = config.receivers.iter().filter(|it| all_match(matchers, &it.labels));
    matching.map(|it| GettableReceiver { labels: it.labels.clone(), name: it.name.clone() }).collect()
}
