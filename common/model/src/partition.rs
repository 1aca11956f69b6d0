//! Assigns series, targets and rule groups to partitions.

use std::fmt;

use crate::labels::{BUCKET_LABEL, LabelSet, METRIC_NAME};
use crate::matcher::Matcher;
use crate::tenant::TenantId;

/// The 0-based ID of one of the cluster's partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionId(pub u16);

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The hash of a scrape target from which every [layout](crate::Layout::of_target_key) derives the target's partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetKey(pub(crate) u64);

impl TargetKey {
    pub fn new(tenant: &TenantId, labels: &LabelSet) -> Self {
        Self(series_key(tenant, labels))
    }
}

/// Returns the partition of a series in [layout 0](crate::Layout::all).
///
/// Series are hashed by `(tenant, job, instance)`, so that all
/// series of a target, and both operands of most binary operators, are in the same partition. A series that lacks
/// either label is hashed by all its labels except the metric name and `le`. The result must not change between
/// versions, because stored data depends on it.
pub fn of_series(tenant: &TenantId, labels: &LabelSet, partitions: u16) -> PartitionId {
    pick(series_key(tenant, labels), partitions)
}

pub(crate) fn series_key(tenant: &TenantId, labels: &LabelSet) -> u64 {
    match (labels.get("job"), labels.get("instance")) {
        (Some(job), Some(instance)) => target_key(tenant, job, instance),
        _ => {
            let rest = labels.filter(|name| name != METRIC_NAME && name != BUCKET_LABEL);
            hash_parts(&[tenant.as_str().as_bytes(), b"labels", rest.as_bytes()])
        }
    }
}

/// Returns the key of a series whose target is spread. The series of one histogram or summary share a key.
pub(crate) fn spread_key(tenant: &TenantId, labels: &LabelSet) -> u64 {
    let name = labels.metric_name().unwrap_or_default();
    let family = ["_bucket", "_sum", "_count"].iter().find_map(|suffix| name.strip_suffix(suffix)).unwrap_or(name);
    let rest = labels.filter(|name| ![METRIC_NAME, BUCKET_LABEL, "quantile"].contains(&name));
    hash_parts(&[tenant.as_str().as_bytes(), b"spread", family.as_bytes(), rest.as_bytes()])
}

/// Returns the only partition that can contain series that satisfy the matchers, or `None` if any partition can.
pub fn of_matchers(tenant: &TenantId, matchers: &[Matcher], partitions: u16) -> Option<PartitionId> {
    let (job, instance) = fixed_target(matchers)?;
    Some(of_target(tenant, job, instance, partitions))
}

/// Returns the job and the instance, if the matchers allow only one value of each.
pub(crate) fn fixed_target(matchers: &[Matcher]) -> Option<(&str, &str)> {
    let fixed = |name: &str| {
        let of_name = matchers.iter().filter(|matcher| matcher.name == name);
        of_name.filter_map(Matcher::single_value).find(|value| !value.is_empty())
    };
    fixed("job").zip(fixed("instance"))
}

/// Returns the partition of a scrape target, which is also the partition of the series that it exposes.
pub fn of_target(tenant: &TenantId, job: &str, instance: &str, partitions: u16) -> PartitionId {
    pick(target_key(tenant, job, instance), partitions)
}

/// Returns the partition whose leader evaluates a rule group. `file` is the name of the rule file, which must be the
/// same on every node.
pub fn of_rule_group(tenant: &TenantId, file: &str, group: &str, partitions: u16) -> PartitionId {
    pick(hash_parts(&[tenant.as_str().as_bytes(), b"rules", file.as_bytes(), group.as_bytes()]), partitions)
}

/// Returns the home partition of a tenant, whose Raft log holds the elections of its HA pairs.
pub fn home_of(tenant: &TenantId, partitions: u16) -> PartitionId {
    pick(hash_parts(&[tenant.as_str().as_bytes(), b"home"]), partitions)
}

pub(crate) fn target_key(tenant: &TenantId, job: &str, instance: &str) -> u64 {
    hash_parts(&[tenant.as_str().as_bytes(), b"target", job.as_bytes(), instance.as_bytes()])
}

fn hash_parts(parts: &[&[u8]]) -> u64 {
    let mut bytes = Vec::with_capacity(parts.iter().map(|part| part.len() + 4).sum());
    for part in parts {
        bytes.extend_from_slice(&(part.len() as u32).to_le_bytes());
        bytes.extend_from_slice(part);
    }
    twox_hash::XxHash64::oneshot(0, &bytes)
}

/// Maps a hash to a partition by multiply-shift, which is uniform for any partition count and needs no division.
pub(crate) fn pick(key: u64, partitions: u16) -> PartitionId {
    PartitionId(((u128::from(key) * u128::from(partitions)) >> 64) as u16)
}

/// The error for a partition that has no reachable replica.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no reachable node has a replica of partition {partition}")]
pub struct NoReplica {
    pub partition: usize,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::matcher::MatchOp;

    #[test]
    fn a_target_and_its_series_share_a_partition() {
        let tenant = TenantId::anonymous();
        let series = LabelSet::from_pairs([("__name__", "up"), ("job", "node"), ("instance", "a:9100"), ("x", "y")]);
        assert_eq!(of_series(&tenant, &series, 24), of_target(&tenant, "node", "a:9100", 24));
    }

    #[test]
    fn matchers_that_fix_the_target_fix_the_partition() {
        let tenant = TenantId::anonymous();
        let of = |matchers: &[Matcher]| of_matchers(&tenant, matchers, 24);
        let job = Matcher::equal("job", "node");
        let instance = Matcher::equal("instance", "a:9100");
        let other = Matcher::equal("__name__", "up");
        let series = LabelSet::from_pairs([("__name__", "up"), ("job", "node"), ("instance", "a:9100")]);
        assert_eq!(of(&[other, instance.clone(), job.clone()]), Some(of_series(&tenant, &series, 24)));
        assert_eq!(of(std::slice::from_ref(&job)), None);
        assert_eq!(of(&[job.clone(), Matcher::equal("instance", "")]), None);
        let with = |op, pattern: &str| of(&[job.clone(), Matcher::new(op, "instance", pattern).unwrap()]);
        for one_value in ["a:9100", "(a:9100)", r"a\:9100"] {
            assert_eq!(with(MatchOp::Regex, one_value), Some(of_series(&tenant, &series, 24)), "{one_value}");
        }
        for others in ["a:9100|b:9100", "a:9100|", "a.9100", "(?i)a:9100", ""] {
            assert_eq!(with(MatchOp::Regex, others), None, "{others}");
        }
        assert_eq!((with(MatchOp::NotRegex, "a:9100"), with(MatchOp::NotEqual, "a:9100")), (None, None));
    }

    #[test]
    fn buckets_of_one_histogram_stay_together_without_a_job() {
        let tenant = TenantId::anonymous();
        let bucket = |name: &str, le: &str| LabelSet::from_pairs([("__name__", name), ("le", le), ("path", "/")]);
        let partition = of_series(&tenant, &bucket("a_bucket", "1"), 24);
        assert_eq!(partition, of_series(&tenant, &bucket("a_count", ""), 24));
        assert_eq!(partition, of_series(&tenant, &bucket("a_bucket", "2"), 24));
    }

    #[test]
    fn the_mapping_is_pinned() {
        let tenant = TenantId::anonymous();
        assert_eq!(of_target(&tenant, "node", "localhost:9100", 24), PartitionId(9));
        let hit: std::collections::BTreeSet<_> =
            (0..1000).map(|i| of_target(&tenant, "node", &format!("h{i}"), 24)).collect();
        assert_eq!(hit.len(), 24);
        let groups = ["a", "b"].map(|group| of_rule_group(&tenant, "rules.yml", group, 1024));
        assert_eq!(groups, [PartitionId(791), PartitionId(936)], "a group that moves loses what only its leader knows");
    }
}
