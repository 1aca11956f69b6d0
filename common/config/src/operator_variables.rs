//! The variables in a configuration that the Prometheus Operator has generated, which its sidecar replaces in each pod.
//! A cluster is a single replica and distributes the targets itself, so it needs neither shards nor a replica label.

use crate::relabel::{Action, RelabelConfig};

/// The value of the external label that tells the replicas apart.
pub const POD_NAME: &str = "$(POD_NAME)";
const SHARD: &str = "$(SHARD)";
/// How the patterns begin that keep the targets of one shard. As they are written, they match no target.
const SHARD_PATTERNS: [&str; 3] = [SHARD, "$(INZONE_SHARD)", "$(TOPOLOGY_ZONE)"];

/// Makes the rules keep the targets of all shards.
pub(crate) fn remove_sharding(rules: &mut Vec<RelabelConfig>) {
    let is_shard = |pattern: &str| SHARD_PATTERNS.iter().any(|start| pattern.starts_with(start));
    rules.retain(|rule| rule.action != Action::Keep || !is_shard(rule.regex.as_str()));
    for rule in rules.iter_mut().filter(|rule| rule.replacement == SHARD) {
        "0".clone_into(&mut rule.replacement);
    }
}
