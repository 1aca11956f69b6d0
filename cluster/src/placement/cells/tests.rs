use std::collections::BTreeSet;

use pharos_model::NodeId;

use super::*;
use crate::placement::mix;
use crate::placement::tests::{ZONES, Zones as Zoning, check_rules, copies, hosts, replica_loads};

fn unplaced(partitions: usize) -> Target {
    Target { cells: Vec::new(), replicas: vec![Replicas::new(); partitions] }
}

fn scattered(hosts: &[Candidate], partitions: usize) -> Vec<Replicas> {
    target(hosts, partitions as u16, replication_factor(hosts.len()), &[])
}

/// Returns the next target, after checking the invariants of cells.
fn arrange(hosts: &[Candidate], before: &Target) -> Target {
    let after = Target::in_cells(hosts, &before.cells, &before.replicas);
    check_rules(hosts, before.replicas.len() as u16, &after.replicas);
    assert_eq!(after.cells.iter().map(|cell| cell.nodes.len()).sum::<usize>(), hosts.len());
    assert_eq!(after.cells.iter().map(|cell| cell.partitions.len()).sum::<usize>(), before.replicas.len());
    for cell in &after.cells {
        let mut holders = cell.partitions.iter().flat_map(|partition| &after.replicas[usize::from(*partition)]);
        assert!(holders.all(|node| cell.nodes.contains(node)), "{cell:?}");
    }
    assert_eq!(Target::in_cells(hosts, &after.cells, &after.replicas), after, "nothing moves while nothing changes");
    after
}

fn sizes(target: &Target) -> Vec<usize> {
    let mut sizes = Vec::from_iter(target.cells.iter().map(|cell| cell.nodes.len()));
    sizes.sort_unstable();
    sizes
}

#[test]
fn up_to_five_nodes_are_placed_as_without_cells() {
    for zones in ZONES {
        for nodes in 1..=5 {
            let hosts = hosts(1, nodes, zones);
            assert_eq!(arrange(&hosts, &unplaced(24)).replicas, scattered(&hosts, 24));
        }
    }
}

#[test]
fn a_cluster_that_grows_by_joins_has_a_cell_for_every_three_nodes() {
    for zones in [Zoning::None, Zoning::Even(2), Zoning::Even(3)] {
        let mut placed = unplaced(96);
        for nodes in 1..=20 {
            let hosts = hosts(2, nodes, zones);
            placed = arrange(&hosts, &placed);
            assert_eq!(placed.cells.len(), (nodes / 3).max(1), "{zones:?}: {:?}", sizes(&placed));

            let fullest = |replicas: &[Replicas]| replica_loads(&hosts, replicas).into_iter().max().unwrap();
            let without_cells = fullest(&scattered(&hosts, 96));
            assert!(fullest(&placed.replicas) <= without_cells + 1, "{nodes} nodes in {zones:?}");
        }
    }
}

#[test]
fn the_rules_hold_while_nodes_come_and_go_and_partitions_are_added() {
    for zones in ZONES {
        for seed in 0..4 {
            let pool = hosts(seed, 20, zones);
            let mut inside: BTreeSet<usize> = (0..7).collect();
            let mut placed = unplaced(12);
            for round in 0..60 {
                let changed = mix(seed * 1000 + round) as usize % pool.len();
                if !inside.remove(&changed) || inside.is_empty() {
                    inside.insert(changed);
                }
                let hosts = Vec::from_iter(inside.iter().map(|at| pool[*at].clone()));
                if round % 20 == 19 {
                    placed.replicas.extend(vec![vec![hosts[0].node]; 12]);
                }
                placed = arrange(&hosts, &placed);
            }
        }
    }
}

#[test]
fn added_partitions_move_no_others() {
    let hosts = hosts(3, 9, Zoning::Even(3));
    let mut before = arrange(&hosts, &unplaced(24));
    before.replicas.extend((0..48).map(|at| vec![hosts[at % 9].node]));
    let after = arrange(&hosts, &before);
    assert_eq!(copies(&before.replicas[..24], &after.replicas), 0);
    assert_eq!(replica_loads(&hosts, &after.replicas), [24; 9]);
}

#[test]
fn a_replacement_gets_exactly_the_replicas_of_its_predecessor() {
    for zones in [Zoning::None, Zoning::Even(3)] {
        let mut hosts = hosts(4, 9, zones);
        let before = arrange(&hosts, &unplaced(72));
        hosts[4].node = NodeId(1);
        assert_eq!(copies(&before.replicas, &arrange(&hosts, &before).replicas), 24);
    }
}

#[test]
fn the_rest_of_a_cell_joins_another_and_is_a_cell_again_when_the_node_returns() {
    for zones in [Zoning::None, Zoning::Even(3)] {
        for seed in 0..5 {
            let all = hosts(seed, 9, zones);
            let before = arrange(&all, &unplaced(72));
            let without = arrange(&all[1..], &before);
            assert_eq!(sizes(&without), [3, 5]);
            let copied = copies(&before.replicas, &without.replicas);
            assert!(copied <= 60, "{copied} copies for 24 lost replicas in {zones:?}");

            let again = arrange(&all, &without);
            assert_eq!(sizes(&again), [3, 3, 3]);
            assert_eq!(replica_loads(&all, &again.replicas), [24; 9]);
        }
    }
}

#[test]
fn few_pairs_of_nodes_cost_a_quorum() {
    for zones in [Zoning::None, Zoning::Even(3)] {
        for nodes in [9, 30, 99] {
            let hosts = hosts(5, nodes, zones);
            let before = Target { cells: Vec::new(), replicas: scattered(&hosts, 8 * nodes) };
            let preview = CellPreview::between(&hosts, &before.replicas, &arrange(&hosts, &before));
            println!("{zones:?}: {preview:?}");
            assert_eq!((preview.cells, preview.fatal_pairs_after), (nodes / 3, nodes));
            assert!(preview.fatal_pairs_before >= 3 * nodes, "{preview:?}");
            assert!(3 * preview.replicas_to_move <= 2 * preview.replicas, "{preview:?}");
        }
    }
}
