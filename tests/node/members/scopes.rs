//! Tests that scopes, their limits and counts of series hold when other nodes read some of the partitions.

use super::Cluster;
use crate::scopes::Tenants;

#[test]
fn a_scope_holds_on_workers() {
    let cluster = Cluster::of(4);
    let tenants = Tenants::set_up(&cluster.nodes);
    let node = &cluster.nodes[1];
    assert!(tenants.uses_workers(node), "each of four nodes lacks one of four partitions");
    let expressions =
        ["sum by (__tenant_id__) (m - scalar(sum(m)))", r#"m{__tenant_id__!="b", job="j", instance="i4"}"#];
    tenants.check_against_mirrors(node, &expressions, &["m"]);
    tenants.check_cardinality(node);
    tenants.check_limits(node);
}
