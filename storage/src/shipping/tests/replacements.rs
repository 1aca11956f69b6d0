//! Tests of a replay into a replica that may have missed a replacement.

use super::*;
use crate::manifest::Edit;
use crate::record::{AppendLimits, AppendRecordBuilder, NewValue, ReplaceCommand, ReplacedSeries};
use crate::test_node::{BLOCK_MS, tenant};

/// Changes one sample of `up`, as a leader does.
async fn replace(leader: &Leader, ts: TimestampMs, value: NewValue, time_ms: TimestampMs) {
    let series = vec![ReplacedSeries { labels: series("up"), samples: vec![(ts, value)] }];
    let command = ReplaceCommand { tenant: tenant(), series };
    record_replacement(&leader.node.catalog, &command, "ours", time_ms).await.unwrap();
    leader.node.partition.apply(&command.encode());
    leader.ship().await;
}

fn float(value: f64) -> NewValue {
    NewValue::Float(value.to_bits())
}

async fn records(leader: &Leader) -> Vec<String> {
    leader.keys().await.into_iter().filter(|key| key.ends_with(".replacement")).collect()
}

/// Replays the store into a running group with this mark.
async fn catch_up(node: &TestNode, mark: &DeletionMark) {
    let apply = |command: Bytes| -> Result<Bytes, String> {
        Ok(match RecordKind::of(&command) {
            Some(RecordKind::DeletionMark) => mark.apply(&command, |inner| node.partition.apply(inner).into()),
            Some(RecordKind::ChainLedger) => ChainLedger::default().apply(&command),
            _ => node.partition.apply(&command).into(),
        })
    };
    replay_into(&node.bucket, ReplayTarget::Group, apply).await.unwrap();
}

#[tokio::test]
async fn an_old_replica_gets_the_last_values_even_after_a_new_base() {
    let leader = Leader::new();
    [10, 20, 30].into_iter().for_each(|ts| leader.append(ts));
    let old = leader.successor(9, |_| {}).node;
    // The order of the keys is not that of the times.
    replace(&leader, 10, float(1.0), 9).await;
    replace(&leader, 10, float(2.0), 10).await;
    replace(&leader, 20, NewValue::Removed, 11).await;
    leader.successor(2, |_| {}).ship().await;

    let mark = DeletionMark::default();
    catch_up(&old, &mark).await;
    assert_eq!(old.dump().await[&series("up")], [(10, 2_f64.to_bits()), (30, 30_f64.to_bits())]);
    assert_eq!(mark.get(), Some(11));
}

#[tokio::test]
async fn a_replica_that_has_a_removal_keeps_the_sample_that_was_written_afterwards() {
    let leader = Leader::new();
    [10, 20].into_iter().for_each(|ts| leader.append(ts));
    replace(&leader, 20, NewValue::Removed, 5).await;
    let mut again = AppendRecordBuilder::new(tenant(), AppendLimits::NONE);
    again.use_version_7_rules(true);
    again.push_fresh(&series("up"), 20, 1.0);
    leader.node.partition.apply(&again.finish());

    let mark = DeletionMark::default();
    mark.apply(&DeletionMark::raise(5), Bytes::clone);
    let current = leader.successor(2, |_| {}).node;
    catch_up(&current, &mark).await;
    assert_eq!(current.dump().await[&series("up")].len(), 2);
}

#[tokio::test]
async fn a_record_is_deleted_once_all_data_of_its_time_has_expired() {
    let leader = Leader::new();
    leader.node.pointers.set_records_removals(true);
    [10, BLOCK_MS + 50_000].into_iter().for_each(|ts| leader.append(ts));
    replace(&leader, 10, float(1.0), 1).await;
    assert_eq!(leader.node.sealer().run(&tenant(), owner(1), 0).await.unwrap().files, 1);
    replace(&leader, BLOCK_MS + 50_000, float(1.0), 2).await;
    let before = records(&leader).await;
    assert_eq!(before.len(), 2);

    let expiry = Edit::RemoveRaw(vec![leader.node.manifest().await.files[0].key.clone()]);
    leader.node.catalog.begin_change(&tenant()).await.commit(&expiry, owner(1), 0).await.unwrap();
    replace(&leader, BLOCK_MS + 50_000, float(2.0), 3).await;
    let after = records(&leader).await;
    assert!(after.len() == 2 && after.iter().all(|key| !key.contains("/10_1_")), "{before:?} {after:?}");
}

#[tokio::test]
async fn the_kept_record_is_replayed() {
    let leader = Leader::new();
    leader.append(10);
    let old = leader.successor(9, |_| {}).node;
    replace(&leader, 10, float(2.0), 7).await;
    let key = records(&leader).await.remove(0);

    let name = key.rsplit('/').next().unwrap();
    let path = format!("{}/testdata/shipped-replacement-v1/{name}", env!("CARGO_MANIFEST_DIR"));
    let kept = std::fs::read(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    leader.node.bucket.put(&key, kept.into()).await.unwrap();
    catch_up(&old, &DeletionMark::default()).await;
    assert_eq!(old.dump().await[&series("up")], [(10, 2_f64.to_bits())]);
}
