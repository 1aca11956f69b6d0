//! Tests that all nodes enforce `auth.yml` alike.

use super::Cluster;
use crate::auth::{Token, document};
use crate::harness::eventually;

#[test]
fn a_token_holds_on_every_node_until_it_is_removed() {
    let cluster = Cluster::of(3);
    let [operator, writer, reader] = [(); 3].map(|()| Token::new());
    let identities =
        [operator.with_role("operator", &[]), reader.with_role("read", &["a"]), writer.with_role("write", &["a"])];
    assert_eq!(operator.push(&cluster.nodes[0], 0, &document(&identities)).0, 200);
    for (at, node) in cluster.nodes.iter().enumerate() {
        eventually("the node enforces the document", || node.get("/api/v1/labels").0 == 401);
        assert_eq!(writer.write(node, &format!("through_{at}")), 204);
    }
    for node in &cluster.nodes {
        let (_, names) = reader.get(node, "/api/v1/label/__name__/values");
        assert!(names.contains(r#"["through_0","through_1","through_2"]"#), "{names}");
    }
    assert_eq!(operator.push(&cluster.nodes[1], 1, &document(&identities[..2])).0, 200);
    for node in &cluster.nodes {
        eventually("the token is refused", || writer.write(node, "late") == 401);
    }
}
