//! The manual, the ADRs and the formats, which the web UI shows at `/docs`.
//!
//! The binary embeds the pages and passes them down, so that editing one rebuilds no library.

use std::collections::BTreeMap;
use std::sync::OnceLock;

#[derive(Debug)]
pub struct Manual {
    pages: &'static [(&'static str, &'static str)],
    json: OnceLock<String>,
}

impl Manual {
    /// Takes the path of each page in the repository, and its Markdown.
    pub const fn new(pages: &'static [(&'static str, &'static str)]) -> Self {
        Self { pages, json: OnceLock::new() }
    }

    /// Returns a JSON object with the Markdown of each page, by its path.
    pub(crate) fn json(&self) -> &str {
        self.json.get_or_init(|| {
            let pages = BTreeMap::from_iter(self.pages.iter().copied());
            serde_json::to_string(&pages).expect("strings can be serialized")
        })
    }
}
