//! Checks that documents are linearizable compare-and-swap registers (M1).
//!
//! A document's versions are numbered from 1 without gaps and contents are unique, so the order of all writes is known.
//! It remains to check that each version has one content, that it is seen only after its write started, and that an
//! operation never sees an older version than one that completed before it started. A rejected write must have no
//! effect.

use std::collections::{BTreeMap, BTreeSet};

use super::super::history::{Access, Moment, OperationResult};

/// Checks all accesses to one document.
pub(in super::super) fn check(document: &str, accesses: &[Access]) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut contents: BTreeMap<u64, &str> = BTreeMap::from([(0, "")]);
    for (version, content) in accesses.iter().filter_map(seen) {
        let known = *contents.entry(version).or_insert(content);
        if known != content {
            wrong.push(format!("{document}: version {version} is both `{known}` and `{content}`"));
        }
    }
    let mut versions = BTreeSet::new();
    for (version, content) in &contents {
        if !versions.insert(*content) {
            wrong.push(format!("{document}: `{content}` is version {version} and another one"));
        }
    }
    wrong.extend(unwritten(document, accesses, &contents));
    wrong.extend(going_back(document, accesses));
    wrong
}

/// Returns the version and content whose existence the access proves.
fn seen(access: &Access) -> Option<(u64, &str)> {
    match &access.what {
        OperationResult::Read { version, content } | OperationResult::Wrote { version, content } => {
            Some((*version, content))
        }
        OperationResult::Conflict { .. } | OperationResult::Unknown { .. } => None,
    }
}

/// Finds contents that were seen but never written, or were seen before their write started.
fn unwritten(document: &str, accesses: &[Access], contents: &BTreeMap<u64, &str>) -> Vec<String> {
    let mut began: BTreeMap<&str, Moment> = BTreeMap::from([("", 0)]);
    let mut refused = BTreeSet::new();
    for access in accesses {
        match &access.what {
            OperationResult::Wrote { content, .. } | OperationResult::Unknown { content } => {
                began.entry(content).or_insert(access.began);
            }
            OperationResult::Conflict { content, .. } => drop(refused.insert(content.as_str())),
            OperationResult::Read { .. } => {}
        }
    }
    let mut wrong: Vec<String> = contents
        .values()
        .filter(|content| !began.contains_key(*content))
        .map(|content| match refused.contains(content) {
            true => format!("{document}: `{content}` was refused and is there"),
            false => format!("{document}: nobody wrote `{content}`"),
        })
        .collect();
    let early = accesses.iter().filter_map(|access| Some((seen(access)?, access.ended?)));
    for ((_, content), ended) in early {
        if began.get(content).is_some_and(|began| *began > ended) {
            wrong.push(format!("{document}: `{content}` was seen before it was written"));
        }
    }
    wrong
}

/// Finds accesses that saw an older version than an access that completed before they started.
fn going_back(document: &str, accesses: &[Access]) -> Vec<String> {
    let version = |access: &Access| match &access.what {
        OperationResult::Read { version, .. } | OperationResult::Wrote { version, .. } => Some(*version),
        // A conflict proves that `current` existed when the write was rejected.
        OperationResult::Conflict { current, .. } => Some(*current),
        OperationResult::Unknown { .. } => None,
    };
    let mut ends: Vec<(Moment, u64)> =
        accesses.iter().filter_map(|access| Some((access.ended?, version(access)?))).collect();
    ends.sort_unstable();
    let mut newest = 0;
    for (_, version) in &mut ends {
        newest = newest.max(*version);
        *version = newest;
    }
    let mut wrong = Vec::new();
    for access in accesses {
        if let OperationResult::Conflict { expected, current, .. } = &access.what
            && expected == current
        {
            wrong.push(format!("{document}: refused at the version that it expected, {access:?}"));
        }
        let before = ends.partition_point(|(ended, _)| *ended < access.began);
        let Some((known, least)) = version(access).zip(before.checked_sub(1).map(|at| ends[at].1)) else { continue };
        let makes_one = matches!(access.what, OperationResult::Wrote { .. });
        if known < least || (makes_one && known == least) {
            wrong.push(format!("{document}: version {least} was known before {access:?} began"));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access(began: Moment, ended: Moment, what: OperationResult) -> Access {
        Access { began, ended: Some(ended), what }
    }

    fn read(version: u64, content: &str) -> OperationResult {
        OperationResult::Read { version, content: content.to_owned() }
    }

    fn wrote(version: u64, content: &str) -> OperationResult {
        OperationResult::Wrote { version, content: content.to_owned() }
    }

    fn unknown(began: Moment, content: &str) -> Access {
        Access { began, ended: None, what: OperationResult::Unknown { content: content.to_owned() } }
    }

    fn conflict(expected: u64, current: u64, content: &str) -> OperationResult {
        OperationResult::Conflict { expected, current, content: content.to_owned() }
    }

    #[test]
    fn a_linearizable_history_passes() {
        let accesses = [
            access(1, 2, read(0, "")),
            access(3, 6, wrote(1, "a")),
            // This read overlaps the write, so it may or may not see it.
            access(4, 5, read(1, "a")),
            unknown(7, "b"),
            unknown(8, "c"),
            access(9, 10, read(2, "c")),
            access(11, 12, conflict(1, 2, "d")),
            access(13, 14, wrote(3, "e")),
        ];
        assert_eq!(check("x", &accesses), [""; 0]);
    }

    #[test]
    fn non_linearizable_histories_are_reported() {
        let stale = [access(1, 2, wrote(1, "a")), access(3, 4, read(0, ""))];
        assert!(check("x", &stale)[0].contains("version 1 was known before"));
        let twice = [access(1, 9, wrote(1, "a")), access(2, 8, wrote(1, "b"))];
        assert!(check("x", &twice)[0].contains("version 1 is both `a` and `b`"));
        let refused = [access(1, 2, conflict(0, 1, "a")), access(3, 4, read(1, "a"))];
        assert!(check("x", &refused)[0].contains("`a` was refused and is there"));
        let phantom = [access(3, 4, read(1, "a"))];
        assert!(check("x", &phantom)[0].contains("nobody wrote `a`"));
        let early = [access(1, 2, read(1, "a")), unknown(3, "a")];
        assert!(check("x", &early)[0].contains("`a` was seen before it was written"));
        let again = [access(1, 2, wrote(1, "a")), access(3, 4, wrote(1, "a"))];
        assert!(check("x", &again)[0].contains("version 1 was known before"));
        let none = [access(1, 2, conflict(0, 0, "a"))];
        assert!(check("x", &none)[0].contains("refused at the version that it expected"));
    }
}
