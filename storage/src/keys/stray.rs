//! Recognizes objects that no release would write, such as what a transfer or a file server leaves beside real ones.
//!
//! Only folders whose names carry a meaning are checked. Any key outside them passes, so that a new kind of object is never
//! hidden.

use pharos_model::PartitionId;

/// Returns whether the key is in one of Pharos' folders, but is not the name of an object there. A folder's own key counts
/// as stray, because some tools create an empty object for each folder.
pub(crate) fn is_stray(key: &str) -> bool {
    let parts: Vec<&str> = key.split('/').collect();
    let is_own = match parts[..] {
        ["v1", _, partition, folder @ ("data" | "manifests" | "copies" | "pointers"), ref rest @ ..] => {
            partition_of_name(partition).is_some() && matches!(rest, [name] if is_in_partition(folder, name))
        }
        ["wal-v1", _, "deletions", ref rest @ ..] => matches!(rest, [_, name] if is_deletion(name)),
        ["state", "shipped", ref rest @ ..] => matches!(rest, [name] if partition_of_name(name).is_some()),
        ["state", "receipts", "store", ref rest @ ..] => matches!(rest, [name] if are_numbers(name, &[20, 5])),
        ["state", "receipts", ref rest @ ..] => matches!(rest, [_, name] if are_numbers(name, &[20; 4])),
        ["deleted-tenants-v1", ref rest @ ..] => matches!(rest, [_, name] if is_deletion_marker(name)),
        _ => true,
    };
    !is_own
}

/// Parses the name of a partition's folder or receipt.
pub(crate) fn partition_of_name(name: &str) -> Option<PartitionId> {
    name.parse().ok().filter(|_| are_numbers(name, &[5])).map(PartitionId)
}

fn is_in_partition(folder: &str, name: &str) -> bool {
    match folder {
        "data" => {
            let stem = name.strip_suffix(".parquet").or_else(|| name.strip_suffix(".idx"));
            let starts_with_time =
                |fields: &str| fields.trim_start_matches('-').split('-').next().is_some_and(is_number);
            stem.and_then(without_owner).is_some_and(starts_with_time)
        }
        "pointers" => name.strip_suffix(".json").is_some_and(|version| are_numbers(version, &[20])),
        _ => {
            let fields = name.strip_suffix(".json").and_then(without_owner).and_then(|fields| fields.split_once('-'));
            fields.is_some_and(|(version, checksum)| are_numbers(version, &[20]) && is_checksum(checksum))
        }
    }
}

/// Removes `-nNODE-tTERM` from the end of a name.
fn without_owner(stem: &str) -> Option<&str> {
    let (rest, term) = stem.rsplit_once("-t")?;
    let (rest, node) = rest.rsplit_once("-n")?;
    (is_number(node) && is_number(term)).then_some(rest)
}

fn is_deletion(name: &str) -> bool {
    let is_field = |field: &str| is_number(field.trim_start_matches('-')) || is_checksum(field);
    name.strip_suffix(".deletion")
        .or(name.strip_suffix(".replacement"))
        .is_some_and(|fields| fields.split('_').all(is_field))
}

fn is_deletion_marker(name: &str) -> bool {
    matches!(name.split_once('.'), Some((id, "begun" | "finished")) if is_number(id))
}

/// Returns whether `text` consists of numbers with these counts of digits, joined by hyphens.
fn are_numbers(text: &str, digits: &[usize]) -> bool {
    text.split('-').all(is_number) && text.split('-').map(str::len).eq(digits.iter().copied())
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_checksum(text: &str) -> bool {
    text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: [&str; 12] = [
        "v1/a/00007/data/-60000-0-l0-n1-t3.parquet",
        "v1/a/00007/data/0-60000-l0-v4-ilate_ended3-s1-w9-r300000-n1-t3.idx",
        "v1/a/00007/manifests/00000000000000000001-0615ec89-n1-t3.json",
        "v1/a/00007/copies/00000000000000000001-0615ec89-n1-t3.json",
        "v1/a/00007/pointers/00000000000000000001.json",
        "wal-v1/00007/deletions/a/-5_1700000000000_0615ec89.deletion",
        "wal-v1/00007/deletions/a/5_1700000000000_0615ec89_77_3_12.deletion",
        "wal-v1/00007/deletions/a/5_1700000000000_0615ec89_77.replacement",
        "state/shipped/00007",
        "state/receipts/00007/00000000000000000005-00000000000000000003-00000000000000000001-00000000000000000001",
        "state/receipts/store/00000000000000000008-00001",
        "deleted-tenants-v1/a/7.begun",
    ];

    #[test]
    fn whatever_other_programs_leave_beside_an_object_is_stray() {
        for key in OWN {
            assert!(!is_stray(key), "{key}");
            let (folder, name) = key.rsplit_once('/').unwrap();
            let (stem, suffix) = name.split_at(name.find('.').unwrap_or(name.len()));
            for stray in [
                format!("{key}.4f2a9c1e.partial"),
                format!("{folder}/._{name}"),
                format!("{folder}/{stem} (1){suffix}"),
                format!("{folder}/{stem}.sync-conflict-1{suffix}"),
                format!("{folder}/@eaDir/{name}"),
                folder.to_owned(),
            ] {
                assert!(is_stray(&stray), "{stray}");
            }
        }
    }

    #[test]
    fn keys_in_other_folders_pass() {
        assert!(!["v1/cluster.json", "state/nodes/a-1.json", "wal-v1/00007/chain.end"].into_iter().any(is_stray));
    }
}
