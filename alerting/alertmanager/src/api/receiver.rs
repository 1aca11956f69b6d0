//! The list of receivers, with their labels.

use std::collections::BTreeMap;

use pharos_model::matcher::Matcher;
use serde::Serialize;

use super::filter::all_match;
use crate::config::Config;

/// A receiver as the API returns it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct GettableReceiver {
    pub labels: BTreeMap<String, String>,
    pub name: String,
}

/// Returns the receivers whose labels match, in configuration order.
pub fn receivers(config: &Config, matchers: &[Matcher]) -> Vec<GettableReceiver> {
    let matching = config.receivers.iter().filter(|it| all_match(matchers, &it.labels));
    matching.map(|it| GettableReceiver { labels: it.labels.clone(), name: it.name.clone() }).collect()
}
