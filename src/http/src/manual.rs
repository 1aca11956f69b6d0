//! The manual, the ADRs and the formats, which are embedded so that the web UI can show them at `/docs`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

/// A JSON object with the Markdown of each page, by its path in the repository.
pub(crate) static JSON: LazyLock<String> = LazyLock::new(|| {
    let pages = include!(concat!(env!("OUT_DIR"), "/pages.rs"));
    serde_json::to_string(&BTreeMap::from(pages)).expect("strings can be serialized")
});
