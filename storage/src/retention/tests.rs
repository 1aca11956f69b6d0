use pharos_model::{BlockSpan, PartitionId, TenantId};

use super::*;
use crate::manifest::{Edit, FileEntry, WriterTerm};

/// Returns a manifest with consecutive files of 100 ms and 10 bytes each, starting at 0.
fn manifest(files: i64) -> Manifest {
    let empty = Manifest::empty(&TenantId::anonymous(), PartitionId(0));
    (0..files).fold(empty, |manifest, i| {
        let span = BlockSpan::new(i * 100, i * 100 + 100);
        let entry = FileEntry {
            key: i.to_string(),
            start_ms: span.start_ms,
            end_ms: span.end_ms,
            min_ts: span.start_ms,
            max_ts: span.end_ms - 1,
            level: 0,
            rows: 1,
            samples: 1,
            bytes: 8,
            index_bytes: 2,
            crc: 0,
            owner: WriterTerm { node: 1, term: 1 },
            read_at_version: 0,
            resolution_ms: 0,
        };
        manifest.apply(&Edit::AddFile(entry), 0).unwrap()
    })
}

fn newest(sample_ms: TimestampMs) -> Newest {
    Newest { sample_ms, settled_ms: TimestampMs::MAX }
}

#[test]
fn data_of_the_future_makes_nothing_old() {
    let keep = Keep { time_ms: Some(200), after_ms: None, ..Keep::default() };
    for (settled_ms, expected) in [(1_000_000, vec!["2", "1", "0"]), (350, vec!["0"]), (250, vec![]), (0, vec![])] {
        let found = expired(&manifest(3), &keep, Newest { sample_ms: 1_000_000, settled_ms });
        assert_eq!(found, expected, "settled {settled_ms}");
    }
}

#[test]
fn what_is_dropped_follows_from_the_newest_data_and_the_room() {
    for (time_ms, after_ms, newest_ms, expected) in [
        (None, None, 1_000_000, vec![]),
        // Files end at 100, 200, 300.
        (Some(200), None, 0, vec!["0"]),
        (Some(201), None, 0, vec![]),
        (Some(200), None, 400, vec!["1", "0"]),
        (Some(200), None, 10_000, vec!["2", "1", "0"]),
        (None, Some(99), 0, vec![]),
        (None, Some(200), 0, vec!["1", "0"]),
        (Some(200), Some(200), 0, vec!["1", "0"]),
    ] {
        let keep = Keep { time_ms, after_ms, ..Keep::default() };
        assert_eq!(expired(&manifest(3), &keep, newest(newest_ms)), expected, "{keep:?}, newest {newest_ms}");
    }
}

#[test]
fn the_size_is_one_for_all_partitions_head_and_log() {
    let both = [Arc::new(manifest(3)), Arc::new(manifest(2))];
    for (bytes_max, other_bytes, expected) in [
        (50, 0, None),
        (49, 0, Some(100)),
        (30, 0, Some(100)),
        (29, 0, Some(200)),
        (50, 1, Some(100)),
        (5, 10, Some(300)),
    ] {
        let until_ms = excess(&both, bytes_max, other_bytes).map(|excess| excess.until_ms);
        assert_eq!(until_ms, expected, "{bytes_max} bytes, {other_bytes} taken");
    }
    // The excess is the files that end at 100 and 200, in both manifests.
    assert_eq!(excess(&both, 29, 0), Some(Excess { from_ms: 0, until_ms: 200, bytes: 40 }));
}

#[test]
fn dropping_twice_drops_nothing_more() {
    let keep = Keep { time_ms: Some(200), after_ms: None, ..Keep::default() };
    let before = manifest(3);
    let after = before.apply(&Edit::RemoveFiles(expired(&before, &keep, newest(0))), 0).unwrap();
    assert_eq!(expired(&after, &keep, newest(0)), Vec::<String>::new());
}

#[test]
fn copies_stay_as_long_as_is_said_and_never_less_than_their_files() {
    let mut files = manifest(3);
    let copy = |file: &FileEntry, resolution_ms| FileEntry {
        key: format!("{}/{}m", file.key, resolution_ms / 60_000),
        resolution_ms,
        ..file.clone()
    };
    files.downsampled = files.files.iter().flat_map(|file| RESOLUTIONS_MS.map(|of| copy(file, of))).collect();
    let found = |downsampled_ms| {
        let keep = Keep { time_ms: Some(100), after_ms: None, downsampled_ms };
        let mut found = expired(&files, &keep, newest(0));
        found.sort();
        found.join(" ")
    };
    assert_eq!(found([None, None]), "0 0/5m 0/60m 1 1/5m 1/60m");
    assert_eq!(found([Some(200), Some(1_000)]), "0 0/5m 1");
    assert_eq!(found([Some(1), Some(1)]), "0 0/5m 0/60m 1 1/5m 1/60m");
}
