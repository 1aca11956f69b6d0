//! Augmenting paths: chains of reassignments that make the loads of two nodes more equal.
//!
//! The loads are as even as the placement rules allow if and only if no such path exists. A path would be a
//! negative-cost cycle in the flow of partitions to nodes, where a node's cost is the square of its load.

/// The reassignment of one replica or leadership from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Reassignment {
    pub partition: usize,
    pub from: usize,
    pub to: usize,
}

/// Returns the shortest path from a node to one whose load is lower by at least two, starting at the fullest node that
/// has such a path. `best` chooses the partition that one node should give to another, if there is any.
pub(super) fn shortest_path(
    loads: &[usize],
    best: impl Fn(usize, usize) -> Option<usize>,
) -> Option<Vec<Reassignment>> {
    let least = loads.iter().min()?;
    let mut sources: Vec<usize> = (0..loads.len()).filter(|at| loads[*at] >= least + 2).collect();
    sources.sort_by_key(|at| (usize::MAX - loads[*at], *at));
    sources.into_iter().find_map(|source| from(source, loads, &best))
}

fn from(source: usize, loads: &[usize], best: impl Fn(usize, usize) -> Option<usize>) -> Option<Vec<Reassignment>> {
    let mut reached_by: Vec<Option<Reassignment>> = vec![None; loads.len()];
    let mut queue = std::collections::VecDeque::from([source]);
    while let Some(from) = queue.pop_front() {
        let mut fresh: Vec<usize> = (0..loads.len()).filter(|to| *to != source && reached_by[*to].is_none()).collect();
        // The emptiest node usually ends the path, which spares a large cluster the search of all others.
        fresh.sort_by_key(|to| loads[*to]);

        let mut found: Vec<usize> = Vec::new();
        for to in fresh {
            let Some(partition) = best(from, to) else { continue };
            reached_by[to] = Some(Reassignment { partition, from, to });
            if loads[to] + 2 <= loads[source] {
                return Some(back(source, to, &reached_by));
            }
            found.push(to);
        }

        found.sort_unstable();
        queue.extend(found);
    }
    None
}

fn back(source: usize, end: usize, reached_by: &[Option<Reassignment>]) -> Vec<Reassignment> {
    let mut hops = Vec::new();
    let mut at = end;
    while at != source {
        let hop = reached_by[at].expect("every node on the way was reached by a hop");
        hops.push(hop);
        at = hop.from;
    }
    hops
}
