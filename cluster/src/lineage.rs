//! The id of a cluster that was recovered from one node, and how it relates to the id of the original cluster.
//!
//! A recovered cluster gets a new id, so that the old members can use neither its nodes nor its object store. The id
//! shows which of two clusters replaced the other:
//!
//! ```text
//! | 16 bits: incremented by each recovery | 48 bits: random | 64 bits: unchanged |
//! ```
//!
//! The unchanged bits also seed the scrape offsets, so targets keep their schedule.

const COUNTER_SHIFT: u32 = 112;
const RANDOM_MASK: u64 = (1 << 48) - 1;

/// Splits an id into its counter and its unchanged bits.
fn parse(id: &str) -> Option<(u16, u64)> {
    let id = u128::from_str_radix(id, 16).ok()?;
    Some(((id >> COUNTER_SHIFT) as u16, id as u64))
}

/// Returns an id for the cluster that replaces the cluster `id`.
pub(crate) fn successor(id: &str, random: u64) -> String {
    let (counter, unchanged) = parse(id).unwrap_or_default();
    format!("{:04x}{:012x}{unchanged:016x}", counter.wrapping_add(1), random & RANDOM_MASK)
}

/// Returns whether the cluster `newer` was recovered from the cluster `older`, directly or in several steps.
pub fn supersedes(newer: &str, older: &str) -> bool {
    let (Some(newer), Some(older)) = (parse(newer), parse(older)) else { return false };
    // The counter starts at a random value, so it may wrap around.
    newer.1 == older.1 && newer.0.wrapping_sub(older.0).cast_signed() > 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_supersedes_only_its_ancestors() {
        for original in ["6a4baa5fa4244f006ed12d0255c3cef8", "ffffaa5fa4244f006ed12d0255c3cef8"] {
            let first = successor(original, 1);
            let sibling = successor(original, u64::MAX);
            let second = successor(&first, 2);
            assert_eq!((first.len(), sibling.len()), (32, 32));
            assert!(supersedes(&first, original) && supersedes(&second, original) && supersedes(&second, &first));
            assert!(!supersedes(original, &first) && !supersedes(original, original));
            assert!(first != sibling && !supersedes(&first, &sibling) && !supersedes(&sibling, &first));
            assert!(!supersedes(&first, "6a4baa5fa4244f000000000000000001"));
        }
    }
}
