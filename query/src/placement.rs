//! Placement of query fragments, which determines the worker that reads each partition.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use pharos_model::partition::NoReplica;
use pharos_model::{PartitionId, TenantId};
use url::Url;

use crate::read_unit::ReadUnit;

/// A worker's name, which appears in errors. It consists of letters, digits, `.`, `-` and `_`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WorkerId(Arc<str>);

/// An invalid worker name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid worker name `{0}`: only letters, digits, `.`, `-` and `_` are allowed")]
pub struct WorkerIdError(String);

/// A worker and the partitions that are assigned to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerPartitions {
    pub worker: WorkerId,
    /// In ascending order.
    pub partitions: Vec<PartitionId>,
}

/// A worker and the units that it reads for a selector, which are called its *share*.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerUnits {
    pub worker: WorkerId,
    /// In ascending order. A worker reads both the head and the data files, because the boundary between them may
    /// differ between replicas.
    pub units: Arc<Vec<ReadUnit>>,
}

/// The assignment of partitions to workers at one point in time. Each partition is assigned to exactly one worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementSnapshot {
    shares: Arc<[WorkerPartitions]>,
    /// The workers that have replicas, if `shares` names query nodes. Only a replica can track changes.
    replicas: Option<Arc<[WorkerPartitions]>>,
}

/// A source of partition locations: [`FixedPlacement`], or a component that watches the replicas of a cluster.
pub trait Placement: fmt::Debug + Send + Sync {
    /// Assigns `partitions`, which are in ascending order, to workers other than those in `lost`. Returns `None` if the
    /// local node holds them all, in which case its engine reads them directly.
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica>;
    /// Returns the local node's worker ID, if it is a worker.
    fn local_worker(&self) -> Option<WorkerId>;

    /// Notes that a replica could not be read, so that later reads can prefer another.
    fn avoid_replica(&self, _worker: &WorkerId, _partition: PartitionId) {}

    /// Returns whether the cluster has workers that hold no replicas and only run queries.
    fn has_query_nodes(&self) -> bool {
        false
    }

    /// Assigns `partitions` to query nodes, or returns `None` if none of them is available.
    fn on_query_nodes(
        &self,
        _tenant: &TenantId,
        _partitions: &[PartitionId],
        _lost: &[WorkerId],
    ) -> Result<Option<PlacementSnapshot>, NoReplica> {
        Ok(None)
    }
}

/// A placement in which replicas do not move.
#[derive(Clone, Debug)]
pub struct FixedPlacement {
    /// The workers that hold each partition, in order of preference.
    pub replicas: Vec<Vec<WorkerId>>,
    /// The local node's worker ID, which [`Placement::local_worker`] returns.
    pub local_worker: Option<WorkerId>,
}

impl WorkerId {
    pub fn new(name: &str) -> Result<Self, WorkerIdError> {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_');
        if name.is_empty() || !name.bytes().all(fits) {
            return Err(WorkerIdError(name.to_owned()));
        }
        Ok(Self(name.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the URL that identifies the worker in DataFusion's stages.
    pub(super) fn url(&self) -> Url {
        Url::parse(&format!("worker://{}", self.0)).expect("the name is a host")
    }

    pub(super) fn of_url(url: &Url) -> Result<Self, WorkerIdError> {
        Self::new(url.host_str().unwrap_or_default())
    }
}

impl WorkerPartitions {
    pub fn new(worker: WorkerId, partitions: Vec<PartitionId>) -> Self {
        Self { worker, partitions }
    }
}

impl WorkerUnits {
    pub fn new(worker: WorkerId, units: Vec<ReadUnit>) -> Self {
        Self { worker, units: Arc::new(units) }
    }

    /// Returns a placeholder with a nonexistent worker and partition, so that reading it always fails.
    pub(crate) fn nowhere() -> Self {
        Self::new(WorkerId("nowhere".into()), vec![ReadUnit::INVALID])
    }
}

impl PlacementSnapshot {
    /// Creates a snapshot from the partitions that each worker reads.
    ///
    /// # Panics
    /// Panics if a partition is assigned to two workers, because its series would be counted twice.
    pub fn new(shares: Vec<WorkerPartitions>) -> Self {
        let mut all: Vec<PartitionId> = shares.iter().flat_map(|share| share.partitions.iter().copied()).collect();
        all.sort_unstable();
        assert!(all.windows(2).all(|pair| pair[0] != pair[1]), "a partition is in two shares: {shares:?}");
        Self { shares: shares.into(), replicas: None }
    }

    /// Creates a snapshot in which query nodes read the partitions that `replicas` hold.
    pub fn of_query_nodes(readers: Vec<WorkerPartitions>, replicas: Vec<WorkerPartitions>) -> Self {
        Self { replicas: Some(replicas.into()), ..Self::new(readers) }
    }

    pub(crate) fn is_on_replicas(&self) -> bool {
        self.replicas.is_none()
    }

    /// Returns the assignment of the partitions to workers that have replicas of them.
    pub(crate) fn of_replicas(&self) -> Self {
        Self { shares: Arc::clone(self.replicas.as_ref().unwrap_or(&self.shares)), replicas: None }
    }

    /// Assigns each unit to the worker of its partition, and returns the workers that got any. The first worker also
    /// gets the units of partitions that are newer than this snapshot.
    pub(crate) fn divide(&self, units: impl Iterator<Item = ReadUnit>) -> Vec<WorkerUnits> {
        let mut workers = HashMap::new();
        for (at, share) in self.shares.iter().enumerate() {
            workers.extend(share.partitions.iter().map(|partition| (*partition, at)));
        }
        let mut divided = vec![Vec::new(); self.shares.len().max(1)];
        units.for_each(|unit| divided[workers.get(&unit.partition()).copied().unwrap_or(0)].push(unit));
        let shares = self.shares.iter().zip(divided).filter(|(_, units)| !units.is_empty());
        shares.map(|(share, units)| WorkerUnits::new(share.worker.clone(), units)).collect()
    }

    pub fn shares(&self) -> &[WorkerPartitions] {
        &self.shares
    }
}

impl Placement for FixedPlacement {
    fn snapshot(&self, partitions: &[PartitionId], lost: &[WorkerId]) -> Result<Option<PlacementSnapshot>, NoReplica> {
        let mut shares: Vec<(WorkerId, Vec<PartitionId>)> = Vec::new();
        for &partition in partitions {
            let at = usize::from(partition.0);
            let mut replicas = self.replicas.get(at).into_iter().flatten();
            let worker = replicas.find(|worker| !lost.contains(worker)).ok_or(NoReplica { partition: at })?;
            match shares.iter_mut().find(|(known, _)| known == worker) {
                Some((_, partitions)) => partitions.push(partition),
                None => shares.push((worker.clone(), vec![partition])),
            }
        }
        if shares.iter().all(|(worker, _)| Some(worker) == self.local_worker.as_ref()) {
            return Ok(None);
        }
        let shares = shares.into_iter().map(|(worker, partitions)| WorkerPartitions::new(worker, partitions));
        Ok(Some(PlacementSnapshot::new(shares.collect())))
    }

    fn local_worker(&self) -> Option<WorkerId> {
        self.local_worker.clone()
    }
}

impl fmt::Display for WorkerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for WorkerUnits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{:?}", self.worker, self.units)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn worker(name: &str) -> WorkerId {
        WorkerId::new(name).unwrap()
    }

    fn ids(partitions: &[u16]) -> Vec<PartitionId> {
        partitions.iter().copied().map(PartitionId).collect()
    }

    #[test]
    fn a_name_survives_its_address() {
        for name in ["a", "Node-1", "n_2.example.com", "10.0.0.1"] {
            assert_eq!(WorkerId::of_url(&worker(name).url()), Ok(worker(name)));
        }
        for name in ["", "a b", "a/b", "ä"] {
            assert!(WorkerId::new(name).is_err(), "{name}");
        }
    }

    #[test]
    fn a_lost_worker_is_stood_in_for_by_the_next_replica() {
        let [a, b] = ["a", "b"].map(worker);
        let replicas = vec![vec![a.clone(), b.clone()], vec![b.clone()], vec![a.clone()]];
        let placement = FixedPlacement { replicas, local_worker: None };
        let whole = placement.snapshot(&ids(&[0, 1, 2]), &[]).unwrap().unwrap();
        assert_eq!(
            whole.shares(),
            [WorkerPartitions::new(a.clone(), ids(&[0, 2])), WorkerPartitions::new(b.clone(), ids(&[1]))]
        );
        assert_eq!(
            placement.snapshot(&ids(&[1]), std::slice::from_ref(&a)).unwrap().unwrap().shares(),
            &whole.shares()[1..]
        );
        assert_eq!(placement.snapshot(&ids(&[0, 1, 2]), &[a]), Err(NoReplica { partition: 2 }));
        assert_eq!(placement.snapshot(&ids(&[0, 1, 2]), &[b]), Err(NoReplica { partition: 1 }));
    }

    #[test]
    fn a_node_that_has_all_needs_no_worker() {
        let [a, b] = ["a", "b"].map(worker);
        let replicas = vec![vec![a.clone(), b.clone()], vec![a.clone(), b.clone()]];
        let of = |here: &WorkerId, lost: &[WorkerId]| {
            let local_worker = Some(here.clone());
            FixedPlacement { replicas: replicas.clone(), local_worker }.snapshot(&ids(&[0, 1]), lost).unwrap()
        };
        assert_eq!(of(&a, &[]), None);
        assert_eq!(of(&b, &[]), Some(PlacementSnapshot::new(vec![WorkerPartitions::new(a.clone(), ids(&[0, 1]))])));
        assert_eq!(of(&b, &[a]), None);
    }

    #[test]
    fn units_follow_their_partitions_and_none_is_left_out() {
        let [a, b] = ["a", "b"].map(worker);
        let shares = vec![WorkerPartitions::new(a.clone(), ids(&[0])), WorkerPartitions::new(b.clone(), ids(&[1, 2]))];
        let [second, third, newer] = [1, 2, 3].map(|partition| ReadUnit::new(1, PartitionId(partition)));
        assert_eq!(
            PlacementSnapshot::new(shares).divide([second, third, newer].into_iter()),
            [WorkerUnits::new(a, vec![newer]), WorkerUnits::new(b, vec![second, third])]
        );
    }

    #[test]
    #[should_panic(expected = "a partition is in two shares")]
    fn a_partition_is_read_once() {
        PlacementSnapshot::new(vec![
            WorkerPartitions::new(worker("a"), ids(&[0, 1])),
            WorkerPartitions::new(worker("b"), ids(&[1])),
        ]);
    }
}
