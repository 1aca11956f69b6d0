//! Decides which labels a series of a block gets.
//!
//! A label of the series wins over an external label of the same name, as in the remote write of Prometheus. Series that
//! differ only in such a label therefore stay apart.

use pharos_model::LabelSet;
use pharos_model::labels::{BUCKET_LABEL, METRIC_NAME};

use super::replica_labels::{Role, Roles};

const FAMILY_SUFFIXES: [&str; 3] = ["_bucket", "_sum", "_count"];

/// How the series of one block are named.
#[derive(Clone, Debug)]
pub(super) struct Naming {
    /// The external labels other than replica labels.
    pub external: LabelSet,
    pub roles: Roles,
}

impl Naming {
    pub(super) fn labels(&self, own: &LabelSet) -> LabelSet {
        if self.roles.is_empty() {
            return with_external(own, &self.external);
        }
        with_external(&own.filter(|name| !self.role(own, name).is_some_and(Role::names_replica)), &self.external)
    }

    /// Returns a selector for the metric of a series with these labels, without the series of other sources.
    pub(super) fn selector(&self, labels: &LabelSet) -> LabelSet {
        labels.filter(|name| name == METRIC_NAME || self.external.get(name).is_some())
    }

    /// Returns those labels of a series that have one of some roles.
    pub(super) fn with_role(&self, own: &LabelSet, is_wanted: impl Fn(Role) -> bool) -> LabelSet {
        if self.roles.is_empty() {
            return LabelSet::empty();
        }
        own.filter(|name| self.role(own, name).is_some_and(&is_wanted))
    }

    /// Returns the name, the value and the role of each replica label that some series has.
    pub(super) fn values(&self) -> impl Iterator<Item = (&str, &str, Role)> {
        let labels = self.roles.iter();
        labels.flat_map(|(name, values)| values.iter().map(move |(value, role)| (name.as_str(), value.as_str(), *role)))
    }

    fn role(&self, own: &LabelSet, name: &str) -> Option<Role> {
        self.roles.get(name)?.get(own.get(name)?).copied()
    }
}

/// Adds the external labels that a series lacks.
pub(super) fn with_external(own: &LabelSet, external: &LabelSet) -> LabelSet {
    let lacking = external.iter().filter(|label| own.get(label.name).is_none());
    lacking.fold(own.clone(), |labels, label| labels.with(label.name, label.value))
}

/// Returns the external labels that releases up to 0.2.0 took from these.
pub(super) fn external_of_earlier_releases(external: &LabelSet) -> LabelSet {
    external.filter(|name| !(name.starts_with("__") && name.ends_with("__")))
}

/// Returns the labels that those releases gave to a series. External labels replaced its own.
pub(super) fn labels_of_earlier_releases(own: &LabelSet, external: &LabelSet) -> LabelSet {
    with_external(&external_of_earlier_releases(external), own)
}

/// Returns a hash that the series of one classic histogram or summary share.
pub(super) fn family_hash(labels: &LabelSet) -> u64 {
    let name = labels.metric_name().unwrap_or_default();
    let family = FAMILY_SUFFIXES.iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    labels.filter(|name| name != BUCKET_LABEL && name != "quantile").with(METRIC_NAME, family).hash64()
}

pub(super) fn has_counter_name(labels: &LabelSet) -> bool {
    let name = labels.metric_name().unwrap_or_default();
    name.ends_with("_total") || FAMILY_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Returns whether a series is named as the results of rules are.
pub(super) fn has_rule_name(labels: &LabelSet) -> bool {
    labels.metric_name().is_some_and(|name| name.contains(':') || name.starts_with("ALERTS"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(text: &str) -> LabelSet {
        LabelSet::from_pairs(text.split(' ').filter_map(|pair| pair.split_once('=')))
    }

    #[test]
    fn a_series_keeps_its_own_labels_except_those_of_its_replica() {
        let roles = Roles::from([("replica".to_owned(), [("0".to_owned(), Role::Listed)].into())]);
        let naming = Naming { external: labels("cluster=eu site=a"), roles };
        let own = labels("cluster=orders replica=0");
        assert_eq!(naming.labels(&own), labels("cluster=orders site=a"));
        assert_eq!(naming.with_role(&own, Role::names_replica), labels("replica=0"));
        assert_eq!(
            labels_of_earlier_releases(&own, &labels("cluster=eu __replica__=a")),
            labels("cluster=eu replica=0")
        );
    }

    #[test]
    fn the_series_of_a_histogram_or_summary_are_one_family() {
        let hash = |text| family_hash(&labels(text));
        for member in ["__name__=t_bucket job=a le=1", "__name__=t_sum job=a", "__name__=t job=a quantile=0.5"] {
            assert_eq!(hash(member), hash("__name__=t_count job=a"));
        }
        assert_ne!(hash("__name__=t_count job=b"), hash("__name__=t_count job=a"));
    }
}
