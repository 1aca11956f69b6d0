//! Looks up the metadata of a metric by the name of one of its series.

use std::collections::HashMap;

use pharos_model::Metadata;

/// The suffixes that series names may add to the name of their metric family.
const SUFFIXES: [&str; 6] = ["_total", "_bucket", "_count", "_sum", "_created", "_info"];

/// Metadata keyed by metric name.
#[derive(Debug, Default)]
pub(crate) struct MetadataByName(HashMap<String, Metadata>);

impl MetadataByName {
    pub(crate) fn new(metadata: Vec<(String, Metadata)>) -> Self {
        Self(metadata.into_iter().collect())
    }

    /// Returns the metadata of the metric that series with this name belong to.
    pub(crate) fn of_series(&self, name: &str) -> Option<&Metadata> {
        if self.0.is_empty() {
            return None;
        }
        let of_family = || SUFFIXES.iter().filter_map(|suffix| self.0.get(name.strip_suffix(suffix)?)).next();
        self.0.get(name).or_else(of_family)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_belong_to_the_metric_whose_name_they_begin_with() {
        let metadata = |help: &str| Metadata { help: help.to_owned(), ..Metadata::default() };
        let known = MetadataByName::new(vec![("a".to_owned(), metadata("a")), ("a_sum".to_owned(), metadata("sum"))]);
        for (name, expected) in
            [("a", Some("a")), ("a_bucket", Some("a")), ("a_sum", Some("sum")), ("a_max", None), ("b", None)]
        {
            assert_eq!(known.of_series(name).map(|metadata| metadata.help.as_str()), expected, "{name}");
        }
    }
}
