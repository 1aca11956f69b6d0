//! Tests of the moves into and between cells.

use super::*;
use crate::meta::Cells;
use crate::placement::CellPreview;

fn three_zones(node: NodeId) -> &'static str {
    ["a", "b", "c"][node.0 as usize % 3]
}

#[test]
fn a_cluster_moves_into_cells_only_on_request_and_as_its_preview_says() {
    for zone in [no_zone, three_zones] {
        let mut scene = Scene::balanced(9, zone);
        assert_eq!(scene.settle(|_| ()), 0);

        let (preview, cells) = CellPreview::of(&scene.topology);
        scene.topology.set_cells(Cells::first(cells)).unwrap();
        let mut fullest = 0;
        let moves = scene.settle(|topology| {
            fullest = topology.members.keys().map(|node| topology.replicas_on(*node)).fold(fullest, usize::max);
            for placed in &topology.placement {
                let zones: BTreeSet<&str> = placed.after_move().into_iter().map(zone).collect();
                assert!(zones.len() == 3 || zones.contains(""), "{placed:?}");
            }
        });

        assert_eq!(moves, preview.replicas_to_move);
        assert!(fullest <= 24 + 24 / 4, "a node had {fullest} replicas on its way from 24 to 24");
        let after = CellPreview::of(&scene.topology).0;
        assert_eq!((after.replicas_to_move, after.fatal_pairs_before), (0, preview.fatal_pairs_after));
    }
}

#[test]
fn cells_exchange_whole_partitions_until_their_memory_is_nearly_equal() {
    for nodes in [6, 7] {
        let mut scene = Scene::balanced(nodes, no_zone);
        scene.topology.set_cells(Cells::first(Vec::new())).unwrap();
        scene.settle(|_| ());
        let first = scene.topology.cells.as_ref().unwrap().list[0].partitions.clone();
        let mib = |partition: u16| if first.contains(&partition) { 300 } else { 100 };
        (0..8 * nodes as u16).for_each(|partition| scene.report(partition).memory_bytes = Some(mib(partition) << 20));
        scene.settle(|_| ());

        let of_node = |report: &NodeReport| report.replicas.iter().map(|partition| mib(partition.0)).sum();
        let memory: Vec<u64> = scene.observed.nodes.values().map(of_node).collect();
        let mean = memory.iter().sum::<u64>() / nodes;
        assert!(memory.iter().all(|mib| mib.abs_diff(mean) <= mean * 15 / 100), "{memory:?}");
        assert_eq!(CellPreview::of(&scene.topology).0.replicas_to_move, 0, "the cells are intact");
    }
}

#[test]
fn a_dead_node_of_a_cell_is_replaced_and_zones_stay_spread() {
    let mut scene = Scene::balanced(9, three_zones);
    scene.topology.set_cells(Cells::first(Vec::new())).unwrap();
    scene.settle(|_| ());
    scene.absent(9, 1800);
    scene.settle(|topology| {
        for placed in &topology.placement {
            assert_eq!(BTreeSet::from_iter(placed.after_move().into_iter().map(three_zones)).len(), 3, "{placed:?}");
        }
    });
    assert_eq!(scene.topology.replicas_on(NodeId(9)), 0);
    assert_eq!(scene.topology.cells.as_ref().unwrap().list.len(), 2);
}
