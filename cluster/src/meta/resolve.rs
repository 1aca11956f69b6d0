//! Resolves a name that an operator gives to a member.

use pharos_model::NodeId;

use super::member::Member;
use super::topology::Topology;

/// Number of hexadecimal digits in a node id.
const ID_DIGITS: usize = 16;
/// Minimum length of an id prefix. A shorter prefix is likely to match a different node later.
pub const PREFIX_DIGITS_MIN: usize = 4;

/// The reason why a name does not identify a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ResolveError {
    #[error(
        "no node of the cluster is called {name:?}: a node's id has {ID_DIGITS} hexadecimal digits, and a unique prefix of at least {PREFIX_DIGITS_MIN} digits is enough; its peer and HTTP addresses are also accepted"
    )]
    Unknown { name: String },
    #[error("{name:?} matches several nodes, give more digits: {}", nodes.join(", "))]
    Ambiguous { name: String, nodes: Vec<String> },
}

impl Topology {
    /// Resolves a full id, an address of a current member, or a prefix of a current member's id. A full id is returned
    /// without checking that the member exists; the caller does that.
    pub fn resolve_node(&self, name: &str) -> Result<NodeId, ResolveError> {
        let is_id = !name.is_empty() && name.len() <= ID_DIGITS && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_id && name.len() == ID_DIGITS {
            return name.parse().map_err(|_| ResolveError::Unknown { name: name.to_owned() });
        }

        let lower = name.to_ascii_lowercase();
        let addresses =
            |member: &Member| [&member.spec.peer, &member.spec.http].map(|address| address.to_ascii_lowercase());
        let has_address = |member: &Member| !name.is_empty() && addresses(member).contains(&lower);
        let begins = |member: &Member| {
            is_id && name.len() >= PREFIX_DIGITS_MIN && member.spec.id.to_string().starts_with(&lower)
        };
        let of = |holds: &dyn Fn(&Member) -> bool| -> Vec<NodeId> {
            self.current_members().filter(|member| holds(member)).map(|member| member.spec.id).collect()
        };

        let mut found = of(&has_address);
        if found.is_empty() {
            found = of(&begins);
        }

        match found[..] {
            [] => Err(ResolveError::Unknown { name: name.to_owned() }),
            [node] => Ok(node),
            _ => {
                let nodes = found.iter().map(|node| node.to_string()).collect();
                Err(ResolveError::Ambiguous { name: name.to_owned(), nodes })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{Cluster, NodeSpec};

    fn topology() -> Topology {
        let cluster = Cluster { id: "1f".to_owned(), name: "one".to_owned(), partitions: 1 };
        let mut topology = Topology { cluster: Some(cluster), ..Topology::default() };
        let spec = |id: NodeId, host: &str| NodeSpec {
            id,
            peer: format!("{host}:9092"),
            http: format!("{host}:9090"),
            zone: String::new(),
        };
        topology.bootstrap(spec(NodeId(0xabcd_0000_0000_0001), "a"), 0);
        topology.put_member(spec(NodeId(0xabcd_1000_0000_0002), "b"), None, false, 0).unwrap();
        topology.put_member(spec(NodeId(0x1234_0000_0000_0003), "c"), None, false, 0).unwrap();
        topology
    }

    #[test]
    fn ids_their_first_digits_and_addresses_name_a_node() {
        let topology = topology();
        for (name, node) in [
            ("abcd000000000001", 0xabcd_0000_0000_0001),
            ("ABCD1", 0xabcd_1000_0000_0002),
            ("1234", 0x1234_0000_0000_0003),
            ("b:9092", 0xabcd_1000_0000_0002),
            ("C:9090", 0x1234_0000_0000_0003),
            ("00000000000000ff", 0xff),
        ] {
            assert_eq!(topology.resolve_node(name), Ok(NodeId(node)), "{name}");
        }
    }

    #[test]
    fn unknown_and_ambiguous_names_are_errors() {
        let mut topology = topology();
        for name in ["", "123", "a", "d:9090", "abcd00000000000101"] {
            assert_eq!(topology.resolve_node(name), Err(ResolveError::Unknown { name: name.to_owned() }), "{name}");
        }
        let nodes = vec!["abcd000000000001".to_owned(), "abcd100000000002".to_owned()];
        assert_eq!(topology.resolve_node("abcd"), Err(ResolveError::Ambiguous { name: "abcd".to_owned(), nodes }));
        topology.remove(NodeId(0xabcd_0000_0000_0001), true, 1).unwrap();
        assert_eq!(topology.resolve_node("abcd"), Ok(NodeId(0xabcd_1000_0000_0002)), "removed nodes are not meant");
    }
}
