//! Checks that every acknowledged write is on every replica, and that replicas hold only proposed writes, each once and
//! in the same order. These are the promises W1, W2 and W4 in `docs/promises.md`.

use std::collections::BTreeSet;

use pharos_model::NodeId;

use super::super::history::Elements;
use super::super::store::Element;

/// Checks one partition. `replicas` lists the written values on each replica in order, after the cluster has converged.
pub(in super::super) fn check(partition: u16, elements: &Elements, replicas: &[(NodeId, Vec<Element>)]) -> Vec<String> {
    let mut wrong = Vec::new();
    let proposed: BTreeSet<Element> = elements.proposed.iter().copied().collect();
    for (node, kept) in replicas {
        let set: BTreeSet<Element> = kept.iter().copied().collect();
        let lost: Vec<Element> = elements.completed.iter().copied().filter(|element| !set.contains(element)).collect();
        if !lost.is_empty() {
            wrong.push(format!("partition {partition} on node {node} lost {lost:?}"));
        }
        let phantoms: Vec<Element> = set.difference(&proposed).copied().collect();
        if !phantoms.is_empty() {
            wrong.push(format!("partition {partition} on node {node} has {phantoms:?}, which nobody proposed"));
        }
        if set.len() != kept.len() {
            wrong.push(format!("partition {partition} on node {node} has something twice"));
        }
    }
    if let Some(((first, kept), others)) = replicas.split_first() {
        for (node, other) in others.iter().filter(|(_, other)| other != kept) {
            let at = kept.iter().zip(other).take_while(|(one, other)| one == other).count();
            wrong.push(format!("partition {partition}: nodes {first} and {node} differ from element {at} on"));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(replicas: &[&[Element]]) -> Vec<String> {
        let elements = Elements { proposed: vec![1, 2, 3], completed: vec![2, 1] };
        let replicas: Vec<(NodeId, Vec<Element>)> =
            (10..).map(NodeId).zip(replicas.iter().map(|kept| kept.to_vec())).collect();
        check(0, &elements, &replicas)
    }

    #[test]
    fn unacknowledged_elements_may_be_present_or_absent() {
        assert_eq!(checked(&[&[2, 1], &[2, 1]]), [""; 0]);
        assert_eq!(checked(&[&[2, 3, 1], &[2, 3, 1]]), [""; 0]);
    }

    #[test]
    fn losses_phantoms_duplicates_and_reorderings_are_reported() {
        assert_eq!(checked(&[&[2]]), ["partition 0 on node 000000000000000a lost [1]"]);
        assert_eq!(checked(&[&[1, 2, 4]]), ["partition 0 on node 000000000000000a has [4], which nobody proposed"]);
        assert_eq!(checked(&[&[1, 2, 1]]), ["partition 0 on node 000000000000000a has something twice"]);
        assert_eq!(
            checked(&[&[1, 2], &[2, 1]]),
            ["partition 0: nodes 000000000000000a and 000000000000000b differ from element 0 on"]
        );
    }
}
