//! Tests of the cases that operators run into, and of all combinations of responses: no list ever bootstraps two
//! clusters.

use super::*;

const LIST: [&str; 3] = ["a:1", "b:1", "c:1"];

fn list(nodes: &[&str]) -> Vec<String> {
    nodes.iter().map(|node| (*node).to_owned()).collect()
}

fn process(address: &str) -> u64 {
    address.bytes().map(u64::from).sum()
}

/// Returns the flags of one of the initial nodes.
fn flags(address: &str) -> BootstrapFlags {
    BootstrapFlags {
        name: "one".to_owned(),
        address: address.to_owned(),
        initial_nodes: list(&LIST),
        join: Vec::new(),
        process: process(address),
    }
}

fn joining(address: &str, join: &[&str]) -> BootstrapFlags {
    BootstrapFlags { initial_nodes: Vec::new(), join: list(join), ..flags(address) }
}

fn fresh(address: &str) -> ProbeResponse {
    ProbeResponse::Fresh { process: process(address), name: "one".to_owned(), initial_nodes: list(&LIST) }
}

/// Returns the response of a member of cluster "1f", in which a, b and c are nodes 1, 2 and 3, and node 9 was removed.
fn member(address: &str) -> ProbeResponse {
    ProbeResponse::InCluster(cluster_member(address))
}

fn cluster_member(address: &str) -> ProbedMember {
    let members =
        [(1, "a:1"), (2, "b:1"), (3, "c:1")].map(|(node, address)| (NodeId(node), address.to_owned())).to_vec();
    let node = members.iter().find(|(_, other)| other == address).map_or(NodeId(4), |(node, _)| *node);
    let cluster = "1f".to_owned();
    let name = "one".to_owned();
    ProbedMember { process: process(address), node, cluster, name, members, removed: vec![NodeId(9)] }
}

fn was_member(node: NodeId) -> OwnState {
    OwnState::Member { node, cluster: "1f".to_owned(), name: "one".to_owned() }
}

fn probes(responses: &[(&str, Option<ProbeResponse>)]) -> Vec<Probe> {
    responses
        .iter()
        .map(|(address, response)| Probe { address: (*address).to_owned(), response: response.clone() })
        .collect()
}

fn decide_fresh(flags: &BootstrapFlags, responses: &[(&str, Option<ProbeResponse>)]) -> Decision {
    decide(&OwnState::Fresh, flags, &probes(responses))
}

fn refused(decision: Decision, says: &str) {
    match decision {
        Decision::Reject { reason } => assert!(reason.contains(says), "{reason}"),
        other => panic!("expected a refusal about {says}, not {other:?}"),
    }
}

#[test]
fn a_recovered_cluster_ignores_its_old_members_and_they_do_not_start() {
    let cluster = crate::lineage::successor("1f", 7);
    let recovered = ProbeResponse::InCluster(ProbedMember { cluster: cluster.clone(), ..cluster_member("a:1") });
    let survivor = OwnState::Member { node: NodeId(1), cluster, name: "one".to_owned() };
    let both = [("a:1", Some(recovered)), ("b:1", Some(member("b:1")))];

    assert_eq!(decide(&survivor, &flags("a:1"), &probes(&both)), Decision::Resume);
    let Decision::Join { routes } = decide_fresh(&flags("c:1"), &both) else { panic!("an empty node joins") };
    assert_eq!(routes.iter().map(|route| route.via.as_str()).collect::<Vec<_>>(), ["a:1"]);
    refused(decide(&was_member(NodeId(3)), &flags("c:1"), &probes(&both)), "was recovered without this node");
}

fn waits(nodes: &[&str], reason: WaitReason) -> Decision {
    Decision::Wait { nodes: list(nodes), reason }
}

#[test]
fn a_node_without_a_list_founds_alone_and_goes_on_alone() {
    let alone = BootstrapFlags { name: String::new(), initial_nodes: Vec::new(), ..flags("a:1") };
    assert_eq!(decide_fresh(&alone, &[]), Decision::Bootstrap);
    assert_eq!(decide(&was_member(NodeId(1)), &alone, &[]), Decision::Resume);
    let only = BootstrapFlags { initial_nodes: list(&["a:1"]), ..flags("a:1") };
    assert_eq!(decide_fresh(&only, &[("a:1", Some(fresh("a:1")))]), Decision::Bootstrap);
}

#[test]
fn the_first_of_the_list_founds_when_all_others_are_fresh() {
    let responses = [("a:1", Some(fresh("a:1"))), ("b:1", Some(fresh("b:1"))), ("c:1", Some(fresh("c:1")))];
    assert_eq!(decide_fresh(&flags("a:1"), &responses), Decision::Bootstrap);
    for other in ["b:1", "c:1"] {
        assert_eq!(decide_fresh(&flags(other), &responses), waits(&["a:1"], WaitReason::ForBootstrap));
    }
}

fn joins(routes: &[(&str, Option<NodeId>)]) -> Decision {
    let routes = routes.iter().map(|(through, replaces)| JoinRoute { via: (*through).to_owned(), replaces: *replaces });
    Decision::Join { routes: routes.collect() }
}

#[test]
fn no_node_bootstraps_while_one_does_not_respond() {
    let responses = [("b:1", Some(fresh("b:1"))), ("c:1", None)];
    assert_eq!(decide_fresh(&flags("a:1"), &responses), waits(&["c:1"], WaitReason::ForResponses));
    assert_eq!(
        decide_fresh(&flags("a:1"), &[]),
        waits(&["b:1", "c:1"], WaitReason::ForResponses),
        "nor before it asked"
    );
}

#[test]
fn a_fresh_node_joins_through_any_that_is_in_the_cluster() {
    let responses = [("a:1", None), ("b:1", Some(member("b:1"))), ("c:1", Some(fresh("c:1")))];
    let flags = BootstrapFlags { address: "d:1".to_owned(), process: 7, ..joining("d:1", &LIST) };
    let through_b = joins(&[("b:1", None)]);
    assert_eq!(decide_fresh(&flags, &responses), through_b);
    let mut reversed = responses;
    reversed.reverse();
    assert_eq!(decide_fresh(&flags, &reversed), through_b, "the order of the answers does not matter");
    let responses = [("a:1", Some(member("a:1"))), ("b:1", Some(member("b:1"))), ("c:1", None)];
    assert_eq!(decide_fresh(&flags, &responses), joins(&[("a:1", None), ("b:1", None)]));
}

#[test]
fn a_wiped_first_node_takes_its_own_place_while_others_are_there() {
    let responses = [("a:1", Some(fresh("a:1"))), ("b:1", Some(member("b:1"))), ("c:1", None)];
    let join_route = joins(&[("b:1", Some(NodeId(1)))]);
    assert_eq!(decide_fresh(&flags("a:1"), &responses), join_route);
    let responses = [("a:1", Some(fresh("a:1"))), ("b:1", None), ("c:1", None)];
    assert_eq!(decide_fresh(&flags("a:1"), &responses), waits(&["b:1", "c:1"], WaitReason::ForResponses));
}

#[test]
fn who_only_joins_never_founds() {
    let flags = joining("d:1", &["a:1", "d:1"]);
    assert_eq!(decide_fresh(&flags, &[("a:1", None)]), waits(&["a:1"], WaitReason::ForMember));
    assert_eq!(decide_fresh(&flags, &[("a:1", Some(fresh("a:1")))]), waits(&["a:1"], WaitReason::ForMember));
    let join_route = joins(&[("a:1", None)]);
    assert_eq!(decide_fresh(&flags, &[("a:1", Some(member("a:1")))]), join_route);
}

#[test]
fn a_member_goes_on_whatever_is_silent_or_fresh() {
    for response in [None, Some(fresh("b:1")), Some(member("b:1"))] {
        let probes = probes(&[("b:1", response), ("c:1", None)]);
        assert_eq!(decide(&was_member(NodeId(1)), &flags("a:1"), &probes), Decision::Resume);
    }
    // A member resumes even if it has moved to an address that is not among the initial nodes.
    assert_eq!(decide(&was_member(NodeId(1)), &flags("x:1"), &[]), Decision::Resume);
}

#[test]
fn a_node_alone_goes_on_as_the_cluster_of_one_that_others_join() {
    let alone = OwnState::Member { node: NodeId(1), cluster: "1f".to_owned(), name: String::new() };
    let responses = probes(&[("b:1", Some(fresh("b:1"))), ("c:1", Some(fresh("c:1")))]);
    assert_eq!(decide(&alone, &flags("a:1"), &responses), Decision::Resume);
    let unnamed =
        ProbedMember { name: String::new(), members: vec![(NodeId(1), String::new())], ..cluster_member("a:1") };
    let responses = [("a:1", Some(ProbeResponse::InCluster(unnamed)))];
    let join_route = joins(&[("a:1", None)]);
    assert_eq!(decide_fresh(&flags("b:1"), &responses), join_route);
}

#[test]
fn a_removed_node_that_comes_back_is_refused() {
    let probes = probes(&[("b:1", Some(member("b:1"))), ("c:1", None)]);
    refused(
        decide(&was_member(NodeId(9)), &flags("a:1"), &probes),
        "node 0000000000000009 was removed from the cluster, according to b:1",
    );
}

#[test]
fn wrong_names_are_refused() {
    let other = ProbedMember { name: "two".to_owned(), ..cluster_member("b:1") };
    let responses = [("b:1", Some(ProbeResponse::InCluster(other))), ("c:1", Some(member("c:1")))];
    refused(
        decide_fresh(&flags("a:1"), &responses),
        "the node at b:1 is in cluster `two`, this one is configured for `one`",
    );
    let unlike = ProbeResponse::Fresh { process: 2, name: "two".to_owned(), initial_nodes: list(&LIST) };
    refused(decide_fresh(&flags("a:1"), &[("b:1", Some(unlike))]), "the node at b:1 is configured for cluster `two`");
    let renamed = BootstrapFlags { name: "two".to_owned(), ..flags("a:1") };
    refused(decide(&was_member(NodeId(1)), &renamed, &[]), "storage path belongs to cluster `one`");
    let unnamed = BootstrapFlags { name: String::new(), ..flags("a:1") };
    refused(decide_fresh(&unnamed, &[]), "the cluster has no name");
}

#[test]
fn a_node_of_a_second_cluster_is_refused() {
    let second = ProbeResponse::InCluster(ProbedMember { cluster: "2f".to_owned(), ..cluster_member("c:1") });
    let responses = [("b:1", Some(member("b:1"))), ("c:1", Some(second.clone()))];
    refused(decide_fresh(&flags("a:1"), &responses), "two clusters named `one`: b:1 is of cluster 1f, and c:1 of 2f");
    let own = decide(&was_member(NodeId(1)), &flags("a:1"), &probes(&[("c:1", Some(second))]));
    refused(own, "this node's storage path is of cluster 1f, and c:1 of 2f");
}

#[test]
fn lists_that_differ_are_refused() {
    let differs = |initial_nodes: &[&str]| {
        let initial_nodes = list(initial_nodes);
        let response = ProbeResponse::Fresh { process: 2, name: "one".to_owned(), initial_nodes };
        decide_fresh(&flags("a:1"), &[("b:1", Some(response)), ("c:1", None)])
    };
    refused(differs(&["a:1", "b:1"]), "started with --cluster.initial-nodes=a:1,b:1, this one with a:1,b:1,c:1");
    refused(differs(&["b:1", "a:1", "c:1"]), "in the same order");
    refused(differs(&[]), "--cluster.initial-nodes=(none)");
}

#[test]
fn flags_that_cannot_be_meant_are_refused() {
    refused(decide_fresh(&flags("x:1"), &[]), "address x:1 is not in --cluster.initial-nodes=a:1,b:1,c:1");
    let twice = BootstrapFlags { initial_nodes: list(&["a:1", "b:1", "a:1"]), ..flags("a:1") };
    refused(decide_fresh(&twice, &[]), "a:1 is twice in");
    let both = BootstrapFlags { join: list(&["b:1"]), ..flags("a:1") };
    refused(decide_fresh(&both, &[]), "were both given");
    refused(decide_fresh(&joining("a:1", &["a:1"]), &[]), "names only this node itself");
}

#[test]
fn an_address_at_which_another_node_responds_is_rejected() {
    let other_member = ProbeResponse::InCluster(ProbedMember { process: 99, ..cluster_member("a:1") });
    refused(
        decide_fresh(&flags("a:1"), &[("a:1", Some(other_member.clone()))]),
        "node 0000000000000001 of cluster `one` answers at a:1",
    );
    refused(decide(&was_member(NodeId(1)), &flags("a:1"), &probes(&[("a:1", Some(other_member))])), "answers at a:1");
    let other_fresh = ProbeResponse::Fresh { process: 99, name: "one".to_owned(), initial_nodes: list(&LIST) };
    refused(decide_fresh(&joining("d:1", &["a:1"]), &[("d:1", Some(other_fresh))]), "another node answers at d:1");
}

/// Returns every response that a node can give, including no response.
fn all_responses(address: &str) -> Vec<Option<ProbeResponse>> {
    let fresh_with = |name: &str, nodes: &[&str]| ProbeResponse::Fresh {
        process: process(address),
        name: name.to_owned(),
        initial_nodes: list(nodes),
    };
    let other_cluster = |name: &str, cluster: &str| {
        let cluster = cluster.to_owned();
        let name = name.to_owned();
        ProbeResponse::InCluster(ProbedMember { cluster, name, ..cluster_member(address) })
    };
    vec![
        None,
        Some(fresh(address)),
        Some(fresh_with("two", &LIST)),
        Some(fresh_with("one", &["b:1", "a:1", "c:1"])),
        Some(fresh_with("one", &[])),
        Some(member(address)),
        Some(other_cluster("one", "2f")),
        Some(other_cluster("two", "2f")),
        Some(other_cluster("", "1f")),
    ]
}

#[test]
fn only_the_first_node_bootstraps_and_only_if_all_are_fresh() {
    let mut decisions = 0;
    for own in LIST {
        let others: Vec<&str> = LIST.into_iter().filter(|address| *address != own).collect();
        for first in all_responses(others[0]) {
            for second in all_responses(others[1]) {
                decisions += 1;
                let responses = [(others[0], first.clone()), (others[1], second.clone())];
                let all_fresh = responses.iter().all(|(address, response)| *response == Some(fresh(address)));
                let in_cluster =
                    |response: &Option<ProbeResponse>| matches!(response, Some(ProbeResponse::InCluster(_)));
                match decide_fresh(&flags(own), &responses) {
                    Decision::Bootstrap => assert!(own == "a:1" && all_fresh, "{own} {responses:?}"),
                    Decision::Join { routes } => {
                        for JoinRoute { via, replaces } in routes {
                            let (_, response) = responses.iter().find(|(other, _)| *other == via).unwrap();
                            let Some(ProbeResponse::InCluster(member)) = response else {
                                panic!("{via} is in no cluster")
                            };
                            assert!(member.name == "one" || member.name.is_empty());
                            assert_eq!(replaces, Some(NodeId(process(own) - process("a:1") + 1)));
                        }
                    }
                    Decision::Wait { nodes, .. } => {
                        assert!(!nodes.is_empty() && !nodes.contains(&own.to_owned()));
                        assert!(!responses.iter().any(|(_, response)| in_cluster(response)), "{responses:?}");
                    }
                    Decision::Reject { reason } => assert!(!all_fresh && reason.len() > 40, "{reason}"),
                    Decision::Resume => panic!("a fresh node has nothing to go on with"),
                }
                // A member never bootstraps again, joins or waits.
                let again = decide(&was_member(NodeId(1)), &flags(own), &probes(&responses));
                assert!(matches!(again, Decision::Resume | Decision::Reject { .. }), "{again:?}");
            }
        }
    }
    assert_eq!(decisions, 3 * 81);
}
