//! The names of the views, which are backed up even if their document is not. Without them, a restored cluster would take
//! a view for a tenant without series, and resolve the alerts of the rules that read it.

use std::collections::BTreeMap;

use pharos_config::load::parse;
use serde::Deserialize;
use serde::de::IgnoredAny;

#[derive(Default, Deserialize)]
#[serde(default)]
struct Names {
    views: BTreeMap<String, IgnoredAny>,
    awaited: Vec<String>,
}

/// Returns the names of the views that a document defines or awaits.
pub(super) fn view_names(document: &str, text: &str) -> Vec<String> {
    if document != "views.yml" {
        return Vec::new();
    }
    let Names { views, awaited } = parse::<Names>(text).ok().flatten().unwrap_or_default();
    views.into_keys().chain(awaited).collect()
}

/// Returns the text that takes the place of a lost `views.yml`, or `None` if there are no views.
pub(super) fn awaiting_views(names: &[String]) -> Option<String> {
    const COMMENT: &str = "# The backup had only the names of these views. Push views.yml again.";
    (!names.is_empty()).then(|| format!("{COMMENT}\nawaited: {}\n", serde_json::Value::from(names.to_vec())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_survive_any_number_of_restores() {
        let text = "views: {global: {label: region, sources: {us: {urls: ['http://u:hunter2@us'], timeout: 5s}}}}";
        let names = view_names("views.yml", text);
        assert_eq!(names, ["global"]);
        assert_eq!(view_names("views.yml", &awaiting_views(&names).unwrap()), names);
        assert_eq!(awaiting_views(&view_names("other.yml", text)), None);
    }
}
