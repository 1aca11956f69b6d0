use pharos_model::{BlockSpan, PartitionId, TenantId};

use super::*;
use crate::manifest::{Edit, FileEntry, WriterTerm};
use crate::test_node::{BLOCK_MS, TestNode, labels, owner, tenant};

/// Computes the excess as if each manifest had been summed up by another node.
fn excess(manifests: &[Arc<Manifest>], bytes_max: u64, other_bytes: u64) -> Option<Excess> {
    let mut all = FileSizes::default();
    for manifest in manifests {
        let mut sizes = FileSizes::default();
        sizes.add_manifest(manifest);
        all.merge(serde_json::from_slice(&serde_json::to_vec(&sizes).unwrap()).unwrap());
    }
    all.excess(bytes_max, other_bytes)
}

/// Returns a manifest with consecutive files of 100 ms and 10 bytes each, starting at 0.
fn manifest(files: i64) -> Manifest {
    let mut empty = Manifest::empty(&TenantId::anonymous(), PartitionId(0));
    empty.leader = Some(owner(1));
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
fn expiry_follows_from_the_newest_data_and_the_limits() {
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
        let keep = Keep { time_ms: Some(100), downsampled_ms, ..Keep::default() };
        let mut found = expired(&files, &keep, newest(0));
        found.sort();
        found.join(" ")
    };
    assert_eq!(found([None, None]), "0 0/5m 0/60m 1 1/5m 1/60m");
    assert_eq!(found([Some(200), Some(1_000)]), "0 0/5m 1");
    assert_eq!(found([Some(1), Some(1)]), "0 0/5m 0/60m 1 1/5m 1/60m");
}

#[test]
fn the_newest_sample_of_a_tenant_is_in_any_head_or_file_but_not_in_the_future() {
    // The last samples of the files are at 99, 199 and 299.
    let manifests = [Arc::new(manifest(1)), Arc::new(manifest(3))];
    assert_eq!(tenant_newest_ms([50, 400], &manifests, 1_000), Some(400));
    assert_eq!(tenant_newest_ms([50], &manifests, 1_000), Some(299));
    assert_eq!(tenant_newest_ms([50, 1_001], &manifests, 1_000), Some(299));
    assert_eq!(tenant_newest_ms([400], &manifests, 250), Some(199));
    assert_eq!(tenant_newest_ms([400], &manifests, TimestampMs::MIN), None);
}

#[tokio::test]
async fn an_idle_partition_expires_by_the_newest_sample_of_the_tenant() {
    let node = TestNode::new();
    for block in 0..4 {
        node.append(&labels(&[("__name__", "up")]), block * BLOCK_MS + 50_000, 1.0);
    }
    let blocks_left = async |tenant_newest_ms, settled_ms| {
        let mut sealer = node.sealer();
        sealer.retention = Keep { time_ms: Some(10 * BLOCK_MS), tenant_newest_ms, ..Keep::default() };
        sealer.rule.settled_ms = settled_ms;
        sealer.run(&tenant(), owner(1), 0).await.unwrap();
        node.dump().await.into_values().flatten().map(|(ts, _)| ts / BLOCK_MS).collect::<Vec<_>>()
    };
    let now_ms = 100 * BLOCK_MS;
    assert_eq!(blocks_left(None, now_ms).await, [0, 1, 2, 3]);
    assert_eq!(blocks_left(Some(11 * BLOCK_MS - 1), now_ms).await, [0, 1, 2, 3]);
    assert_eq!(blocks_left(Some(now_ms), 11 * BLOCK_MS - 1).await, [0, 1, 2, 3], "the settled time is still a cap");
    assert_eq!(blocks_left(Some(11 * BLOCK_MS), now_ms).await, [1, 2, 3]);
    assert_eq!(blocks_left(Some(13 * BLOCK_MS), now_ms).await, [3]);
}
