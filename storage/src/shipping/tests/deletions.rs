//! Tests of a replay into a replica that may have missed a deletion.

use pharos_model::{MatchOp, Matcher};

use super::*;
use crate::deletion::Deletion;
use crate::record::{self, AppendLimits, AppendRecordBuilder};
use crate::shipping::deletions::{Applied, Record};
use crate::test_node::{BLOCK_MS, tenant};

/// Deletes all samples of a metric, as a leader does.
async fn delete(leader: &Leader, name: &str) {
    delete_at(leader, name, TimeRange::ALL, NOW_MS).await;
}

async fn delete_at(leader: &Leader, name: &str, range: TimeRange, now_ms: i64) {
    let tenant = tenant();
    let matchers = [Matcher::new(MatchOp::Equal, "__name__", name).unwrap()];
    let partition = &leader.node.partition;
    partition.apply(&record::delete_and_remove_series(&tenant, &matchers, range).unwrap());
    leader.ship().await;
    let deletion = Deletion { tenant: &tenant, matchers: &matchers, range };
    let newest_ms = partition.extent(&tenant).unwrap().max_ts;
    let applied = Applied { position: LogPosition::new("ours", 2, 10), time_ms: now_ms };
    record_deletion(&leader.node.catalog, deletion, newest_ms, applied, now_ms).await.unwrap();
}

async fn records(leader: &Leader) -> Vec<String> {
    leader.keys().await.into_iter().filter(|key| key.ends_with(".deletion")).collect()
}

#[tokio::test]
async fn a_replica_that_missed_a_deletion_loses_the_samples_even_after_a_new_base() {
    let leader = Leader::new();
    leader.append(10);
    leader.node.append(&series("deleted"), 10, 1.0);
    let lagging = leader.successor(9, |_| {}).node;
    delete(&leader, "deleted").await;
    let next = leader.successor(2, |_| {});
    next.append(20);
    next.ship().await;

    replay(&lagging).await.unwrap();
    assert_eq!(heads(&lagging.partition), heads(&next.node.partition));
    assert!(!lagging.dump().await.contains_key(&series("deleted")));
}

#[tokio::test]
async fn a_replica_that_has_the_deletion_keeps_later_writes() {
    let leader = Leader::new();
    leader.append(10);
    delete(&leader, "up").await;
    // The first sample is within the deleted range, and the second is never shipped.
    let limits = AppendLimits { out_of_order_window_ms: 100, max_timestamp_ms: 100, series_max: 10 };
    let mut backfill = AppendRecordBuilder::new(tenant(), limits);
    backfill.push_fresh(&series("up"), 5, 5.0);
    leader.node.partition.apply(&backfill.finish());
    leader.ship().await;
    leader.append(11);

    let current = leader.successor(2, |_| {}).node;
    replay(&current).await.unwrap();
    assert_eq!(current.dump().await[&series("up")], [(5, 5.0_f64.to_bits()), (11, 11.0_f64.to_bits())]);
}

#[tokio::test]
async fn a_deletion_is_repeated_only_on_a_replica_that_may_have_missed_it() {
    for (cluster, term, index, is_kept) in [
        ("ours", 2, 10, true),
        ("ours", 3, 11, true),
        ("ours", 3, 9, false),
        ("restored", 1, 1, true),
        ("ours", 2, 9, false),
        ("ours", 1, 99, false),
    ] {
        let leader = Leader::new();
        leader.append(10);
        delete(&leader, "up").await;
        // This is in the deleted range, and is never shipped.
        leader.append(10);
        let node = leader.successor(2, |_| {}).node;
        let applied = Some(LogPosition::new(cluster, term, index));
        replay_at(&node, applied, |command| Ok(node.partition.apply(&command).into())).await.unwrap();
        assert_eq!(node.dump().await.contains_key(&series("up")), is_kept, "{cluster} {term} {index}");
    }
}

#[test]
fn the_names_of_both_versions_are_read() {
    let position = |key: &str| Record::from_key(key.to_owned()).map(|record| (record.time_ms, record.position));
    assert_eq!(position("t/10_20_0000abcd.deletion"), Some((20, None)));
    assert_eq!(position("t/10_20_0000abcd_3904355907_2_7.deletion"), Some((20, Some(LogPosition::new("a", 2, 7)))));
}

#[tokio::test]
async fn an_old_replica_loses_the_samples_a_year_after_the_deletion_even_without_a_chain() {
    let leader = Leader::with(TestNode::new(), 1, Arc::new(ManualClock::at(NOW_MS)), |context| context.interval = None);
    leader.append(1);
    leader.node.append(&series("deleted"), 1, 1.0);
    let old = leader.successor(9, |_| {}).node;
    delete(&leader, "deleted").await;
    leader.append(BLOCK_MS + 50_000);
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    delete_at(&leader, "other", TimeRange::ALL, NOW_MS + 365 * 24 * 3_600_000).await;
    assert_eq!(leader.kinds().await, ["deletion", "deletion"]);

    replay(&old).await.unwrap();
    assert_eq!(Vec::from_iter(old.dump().await.into_keys()), [series("up")]);
}

#[tokio::test]
async fn a_replica_that_missed_the_deletion_of_late_samples_loses_them() {
    let leader = Leader::new();
    [1, BLOCK_MS + 50_000].into_iter().for_each(|ts| leader.append(ts));
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    let mut late = AppendRecordBuilder::new(tenant(), AppendLimits::NONE);
    late.use_version_7_rules(true);
    late.push_fresh(&series("deleted"), 2, 1.0);
    leader.node.partition.apply(&late.finish());
    let lagging = leader.successor(9, |_| {}).node;
    assert!(lagging.dump().await.contains_key(&series("deleted")));
    delete_at(&leader, "deleted", TimeRange::new(0, 5), NOW_MS).await;
    delete(&leader, "other").await;

    replay(&lagging).await.unwrap();
    assert_eq!(Vec::from_iter(lagging.dump().await.into_keys()), [series("up")]);
}

#[tokio::test]
async fn a_corrupt_record_is_an_error_that_names_it() {
    let leader = Leader::new();
    leader.append(1);
    delete(&leader, "other").await;
    let key = records(&leader).await.remove(0);
    leader.node.bucket.put(&key, Bytes::from_static(b"corrupt")).await.unwrap();
    let error = replay(&leader.node.peer()).await.unwrap_err();
    assert!(!error.is_temporary() && error.to_string().contains(&key), "{error}");
}

#[tokio::test]
async fn the_kept_records_of_both_formats_are_replayed() {
    for version in [1, 2] {
        let leader = Leader::new();
        leader.append(10);
        leader.node.append(&series("deleted"), 10, 1.0);
        let lagging = leader.successor(9, |_| {}).node;
        delete(&leader, "deleted").await;
        let written = records(&leader).await.remove(0);
        leader.node.bucket.delete(&written).await.unwrap();

        let folder = format!("{}/testdata/shipped-deletion-v{version}", env!("CARGO_MANIFEST_DIR"));
        let kept = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap();
        let key = format!("{}/{}", written.rsplit_once('/').unwrap().0, kept.file_name().display());
        assert_eq!(key == written, version == 2, "{written}");
        leader.node.bucket.put(&key, std::fs::read(kept.path()).unwrap().into()).await.unwrap();
        replay(&lagging).await.unwrap();
        assert_eq!(Vec::from_iter(lagging.dump().await.into_keys()), [series("up")]);
    }
}
