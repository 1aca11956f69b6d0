use futures::FutureExt as _;

use super::*;
use crate::memory_source::MemorySource;
use crate::placement::FixedPlacement;

fn worker(name: &str) -> WorkerId {
    WorkerId::new(name).unwrap()
}

/// Returns the plan of node `a` for one partition, whose replicas are `a` to `d`.
fn plan(kind: ReadKind) -> ReadPlan {
    let replicas = vec![["a", "b", "c", "d"].map(worker).to_vec()];
    let placement = FixedPlacement { replicas, local_worker: Some(worker("a")) };
    ReadPlan::new(kind, Some(Arc::new(placement))).with_layouts(Arc::new(MemorySource::new(1)))
}

/// Returns the node that is read after an error, or the text of the error to report.
fn next(plan: &mut ReadPlan, error: QueryError) -> Result<String, String> {
    let retried = plan.retry(error, |plan| plan.assign(&[PartitionId(0)])).now_or_never().unwrap();
    let snapshot = retried.map_err(|error| error.to_string())?;
    Ok(snapshot.map_or_else(|| "a".to_owned(), |snapshot| snapshot.shares()[0].worker.to_string()))
}

#[test]
fn each_kind_tolerates_its_number_of_failed_nodes_and_then_reports_the_last() {
    use ReadKind::{HeadCopy, Lookup, Query, SqlScan};
    for (kind, last) in [(Query, "c"), (SqlScan, "c"), (Lookup, "c"), (HeadCopy, "d")] {
        let mut plan = plan(kind);
        let mut node = Ok("a".to_owned());
        while let Ok(name) = &node {
            node = next(&mut plan, QueryError::Worker { worker: worker(name), reason: "down".into() });
        }
        assert_eq!(node, Err(format!("worker {last}: down")), "{kind:?}");
    }
}

#[test]
fn outdated_layouts_are_refreshed_once_before_a_node_is_excluded() {
    let mut plan = plan(ReadKind::Query);
    let outdated = QueryError::OutdatedLayout { worker: Some(worker("a")) };
    assert_eq!(next(&mut plan, outdated.clone()).unwrap(), "a");
    assert!(plan.is_refreshed());
    assert_eq!(next(&mut plan, outdated).unwrap(), "b");
}

#[test]
fn a_local_error_is_retried_only_if_another_replica_can_help() {
    let retried = |kind, error: ReadError| next(&mut plan(kind), error.into()).ok();
    let behind = ReadError::Elsewhere { partition: PartitionId(0), reason: "it is catching up".into() };
    assert_eq!(retried(ReadKind::Query, behind).unwrap(), "b");
    assert_eq!(retried(ReadKind::Lookup, ReadError::ObjectStore("unreachable".into())).unwrap(), "b");
    assert_eq!(retried(ReadKind::Query, ReadError::ObjectStore("unreachable".into())), None);
    assert_eq!(retried(ReadKind::Lookup, ReadError::Stopped("no quorum".into())), None);
}

#[derive(Debug, Default)]
struct Avoiding(parking_lot::Mutex<Vec<(WorkerId, PartitionId)>>);

impl Placement for Avoiding {
    fn snapshot(&self, _: &[PartitionId], _: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        Ok(None)
    }

    fn local_worker(&self) -> Option<WorkerId> {
        Some(worker("a"))
    }

    fn avoid_replica(&self, worker: &WorkerId, partition: PartitionId) {
        self.0.lock().push((worker.clone(), partition));
    }
}

#[test]
fn the_placement_learns_of_each_lagging_replica_even_if_the_read_fails() {
    let behind = |id| ReadError::Elsewhere { partition: PartitionId(id), reason: "it is catching up".into() };
    let placement = Arc::new(Avoiding::default());
    let mut plan = ReadPlan::new(ReadKind::Query, Some(placement.clone()));
    next(&mut plan, behind(3).into()).unwrap();
    next(&mut plan, QueryError::Worker { worker: worker("b"), reason: "down".into() }).unwrap();
    let reason = behind(17).to_string();
    next(&mut plan, QueryError::UnreadableReplica { worker: worker("c"), partition: PartitionId(17), reason })
        .unwrap_err();
    assert_eq!(*placement.0.lock(), [(worker("a"), PartitionId(3)), (worker("c"), PartitionId(17))]);
}
