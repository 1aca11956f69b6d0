//! Bootstrapping for nodes that hold no samples, and that may each list any peers, as Alertmanagers do.
//!
//! Such a node does not wait long for a missing peer, so several clusters with one name can arise. When they meet, the
//! nodes of the lower-ranking one move to the other. A wrong ranking costs only a move.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use pharos_rpc::introduction::Introduction;

use super::{BootstrapFlags, Decision, JoinRoute, WaitReason};

/// How much longer a node waits for a fresh peer that precedes it, which may have started a little later.
const PRECEDENCE_WAIT: Duration = Duration::from_secs(5);

/// The result of probing a node's peers, and the members that they name.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The responses of the nodes that have this node's cluster name.
    pub responses: Vec<Introduction>,
    /// The listed addresses at which no node responded.
    pub silent: Vec<String>,
}

/// Orders clusters: the one with more members is higher, and of equals the one with the lower id.
type Rank<'a> = (usize, Reverse<&'a str>);

impl Survey {
    /// Removes the responses of strangers, and returns their addresses. These are the fresh nodes that lack this node's
    /// `configuration`, and the members of other clusters than `cluster` in which no responding member has it.
    pub fn remove_strangers(&mut self, configuration: u64, cluster: Option<&str>) -> BTreeSet<String> {
        let is_stranger = |peer: &&Introduction| {
            let theirs: Vec<u64> = match peer.cluster.as_deref() {
                Some(id) if Some(id) == cluster => return false,
                Some(id) => self.members_of(id).filter_map(|member| member.configuration).collect(),
                None => peer.configuration.into_iter().collect(),
            };
            // Release 0.3.0 announces none, and its nodes must be replaceable by fresh ones during the upgrade.
            !theirs.is_empty() && !theirs.contains(&configuration)
        };
        let strangers: BTreeSet<_> = self.responses.iter().filter(is_stranger).map(|it| it.address.clone()).collect();

        self.responses.retain(|it| !strangers.contains(&it.address));
        strangers
    }

    /// Returns the responding members of the highest-ranking cluster that has a quorum, which it needs to admit a node.
    pub fn best_cluster(&self) -> Vec<&Introduction> {
        let ids: BTreeSet<&str> = self.responses.iter().filter_map(|it| it.cluster.as_deref()).collect();
        let best = ids.into_iter().filter_map(|id| self.rank(id)).max();
        best.map_or_else(Vec::new, |(_, Reverse(id))| self.members_of(id).collect())
    }

    fn rank<'a>(&'a self, id: &'a str) -> Option<Rank<'a>> {
        let members = &self.members_of(id).max_by_key(|member| member.revision)?.members;
        let responding = members.iter().filter(|(node, _)| self.members_of(id).any(|it| it.node == *node)).count();
        (2 * responding > members.len()).then_some((members.len(), Reverse(id)))
    }

    fn members_of<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Introduction> {
        self.responses.iter().filter(move |it| it.cluster.as_deref() == Some(id))
    }
}

/// Decides what a fresh node does after it has `waited` for its peers, which it does for `alone_after`.
pub fn decide(flags: &BootstrapFlags, survey: &Survey, waited: Duration, alone_after: Duration) -> Decision {
    let route = |member: &Introduction| JoinRoute {
        via: member.address.clone(),
        replaces: member.members.iter().find(|(_, address)| *address == flags.address).map(|(node, _)| *node),
    };
    let routes: Vec<_> = survey.best_cluster().into_iter().map(route).collect();
    if !routes.is_empty() {
        return Decision::Join { routes };
    }
    let is_awaited = |peer: &&Introduction| match peer.cluster {
        Some(_) => waited < alone_after,
        None => peer.address < flags.address && waited < alone_after + PRECEDENCE_WAIT,
    };
    let silent = survey.silent.iter().filter(|_| waited < alone_after).cloned();
    let nodes: Vec<_> = silent.chain(survey.responses.iter().filter(is_awaited).map(|it| it.address.clone())).collect();
    if nodes.is_empty() { Decision::Bootstrap } else { Decision::Wait { nodes, reason: WaitReason::ForPeers } }
}

#[cfg(test)]
mod tests {
    use pharos_model::NodeId;

    use super::*;

    /// Builds the response of node `id`, whose address is that number. An empty `cluster` means that it is fresh.
    fn response(id: u64, cluster: &str, members: &[u64]) -> Introduction {
        Introduction {
            process: id,
            name: "am".to_owned(),
            node: NodeId(id),
            address: id.to_string(),
            initial_nodes: Vec::new(),
            cluster: Some(cluster.to_owned()).filter(|cluster| !cluster.is_empty()),
            members: members.iter().map(|id| (NodeId(*id), id.to_string())).collect(),
            removed: Vec::new(),
            revision: 1,
            configuration: None,
        }
    }

    #[test]
    fn a_fresh_node_joins_a_working_cluster_and_otherwise_waits_for_a_limited_time() {
        let flags = BootstrapFlags { address: "5".to_owned(), ..BootstrapFlags::default() };
        for (responses, silent, bootstraps_at) in [
            (vec![], vec![], Some(0)),
            (vec![], vec!["1".to_owned()], Some(10)),
            (vec![response(6, "", &[])], vec![], Some(0)),
            (vec![response(4, "", &[])], vec![], Some(15)),
            // This node has lost its disk, and the other has no quorum without it.
            (vec![response(4, "x", &[4, 5])], vec![], Some(10)),
            (vec![response(4, "x", &[4])], vec!["1".to_owned()], None),
        ] {
            let survey = Survey { responses, silent };
            let at = |second| decide(&flags, &survey, Duration::from_secs(second), Duration::from_secs(10));
            assert_eq!((0..100).find(|second| at(*second) == Decision::Bootstrap), bootstraps_at, "{survey:?}");
            assert_eq!(matches!(at(0), Decision::Join { .. }), bootstraps_at.is_none(), "{survey:?}");
        }
    }

    #[test]
    fn a_cluster_is_foreign_unless_a_member_has_the_same_configuration() {
        let with = |configuration: Option<u64>, id: u64, cluster: &str| Introduction {
            configuration,
            ..response(id, cluster, &[])
        };
        let mut survey = Survey {
            responses: vec![
                with(Some(8), 1, "own"),
                with(Some(7), 2, "changing"),
                with(Some(8), 3, "changing"),
                with(None, 4, "released"),
                with(Some(7), 5, ""),
                with(Some(8), 6, ""),
                with(Some(8), 7, "foreign"),
                with(None, 8, "foreign"),
            ],
            silent: Vec::new(),
        };
        assert_eq!(Vec::from_iter(survey.remove_strangers(7, Some("own"))), ["6", "7", "8"]);
        assert_eq!(survey.responses.iter().map(|it| it.node.0).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    }

    #[test]
    fn the_largest_cluster_with_a_quorum_ranks_highest() {
        let best = |responses: &[Introduction]| {
            let survey = Survey { responses: responses.to_vec(), silent: Vec::new() };
            survey.best_cluster().iter().map(|member| member.node.0).collect::<Vec<_>>()
        };
        let a = response(1, "a", &[1]);
        let b = response(2, "b", &[2]);
        let [z3, z4] = [3, 4].map(|id| response(id, "z", &[3, 4, 5]));
        assert_eq!(best(&[b.clone(), a.clone()]), [1]);
        assert_eq!(best(&[a, z3.clone(), z4]), [3, 4]);
        assert_eq!(best(&[b, z3.clone(), z3]), [2], "one node under two names is no quorum");
    }
}
