//! Construction of an Alertmanager's URL from a discovered target.

use pharos_model::labels::quote;
use pharos_model::{LabelSet, LabelSetBuilder};

const ADDRESS: &str = "__address__";
const SCHEME: &str = "__scheme__";
const PATH: &str = "__alerts_path__";

/// The result of relabeling a discovered target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TargetUrl {
    /// The target receives alerts at this URL.
    Active(String),
    /// Relabeling dropped the target, which had this URL.
    Dropped(String),
    /// The target is unusable, for this reason.
    Invalid(String),
}

/// Builds the URL for a target's labels. `scheme` and `path_prefix` come from the configuration, and relabeling may
/// override them.
pub(super) fn find(
    target: &LabelSet,
    scheme: &str,
    path_prefix: &str,
    relabel: impl Fn(&mut LabelSetBuilder) -> bool,
) -> TargetUrl {
    let mut labels = LabelSetBuilder::default();
    labels.set(SCHEME, scheme).set(PATH, &path(path_prefix));
    for label in target {
        labels.set(label.name, label.value);
    }

    let as_found = url(&labels);
    if !relabel(&mut labels) {
        return TargetUrl::Dropped(as_found);
    }

    match labels.get(ADDRESS).unwrap_or_default() {
        "" => TargetUrl::Invalid("no address".to_owned()),
        address if address.contains('/') => TargetUrl::Invalid(format!("{} is not a valid hostname", quote(address))),
        _ => TargetUrl::Active(url(&labels)),
    }
}

fn url(labels: &LabelSetBuilder) -> String {
    let [scheme, address, path] = [SCHEME, ADDRESS, PATH].map(|name| labels.get(name).unwrap_or_default());
    let slash = if path.starts_with('/') || path.is_empty() { "" } else { "/" };
    format!("{scheme}://{address}{slash}{path}")
}

/// Returns the path of the alerts API under `prefix`, with or without leading and trailing slashes.
fn path(prefix: &str) -> String {
    let parts = prefix.split('/').filter(|part| !part.is_empty() && *part != ".");
    parts.chain(["api", "v2", "alerts"]).map(|part| format!("/{part}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn active(address: &str, scheme: &str, prefix: &str, relabel: fn(&mut LabelSetBuilder) -> bool) -> String {
        match find(&LabelSet::from_pairs([(ADDRESS, address)]), scheme, prefix, relabel) {
            TargetUrl::Active(url) => url,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_address_comes_from_labels() {
        assert_eq!(active("am:9093", "http", "", |_| true), "http://am:9093/api/v2/alerts");
        for prefix in ["/am", "am/", "//am/./"] {
            assert_eq!(active("am:9093", "https", prefix, |_| true), "https://am:9093/am/api/v2/alerts");
        }
        let relabelled = active("am:9093", "http", "", |labels| {
            labels.set("__scheme__", "https").set("__address__", "other").set("__alerts_path__", "x");
            true
        });
        assert_eq!(relabelled, "https://other/x");
    }

    #[test]
    fn invalid_targets_are_distinguished_from_dropped_ones() {
        let found = |address| {
            find(&LabelSet::from_pairs([(ADDRESS, address)]), "http", "", |labels| {
                labels.get("__address__") != Some("b")
            })
        };
        assert_eq!(found("b"), TargetUrl::Dropped("http://b/api/v2/alerts".to_owned()));
        assert_eq!(found("a/b"), TargetUrl::Invalid(r#""a/b" is not a valid hostname"#.to_owned()));
        assert_eq!(found(""), TargetUrl::Invalid("no address".to_owned()));
    }
}
