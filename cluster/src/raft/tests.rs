//! Runs openraft's storage test suite on the real WAL, and tests the codecs.

mod wire;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{BasicNode, StorageError};
use parking_lot::Mutex;
use pharos_fs::sim::Sim;
use pharos_model::NodeId;
use pharos_model::clock::ManualClock;
use pharos_wal::entry::GroupId;
use pharos_wal::{Log, LogOptions};
use prometheus::Registry;
use proptest::prelude::*;

use super::codec::{decode_membership, encode_membership};
use super::*;
use crate::metrics::Metrics;
use crate::state_machine::{CheckpointError, Collected, Export, FinishCheckpoint, Import, StateMachine};

/// A state machine that records the commands that it applies.
#[derive(Default)]
struct Recorder(Mutex<Vec<Bytes>>);

impl StateMachine for Recorder {
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes> {
        self.0.lock().extend_from_slice(commands);
        commands.to_vec()
    }

    fn begin_checkpoint(&self, _: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        Ok(Box::new(|| Ok(())))
    }

    fn export(&self) -> Result<Box<dyn Export>, CheckpointError> {
        Ok(Box::new(Bytes::from(self.0.lock().concat())))
    }

    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError> {
        Ok(Collected::import(move |copy, _| {
            *self.0.lock() = vec![Bytes::copy_from_slice(copy)];
            Ok(())
        }))
    }
}

/// Gives each test of the suite its own group in one shared WAL, as on a real node.
struct Builder {
    log: Arc<Log>,
    next: AtomicU32,
    metrics: Metrics,
}

impl StoreBuilder<TypeConfig, LogStore, RaftStateMachineAdapter> for Builder {
    async fn build(&self) -> Result<((), LogStore, RaftStateMachineAdapter), StorageError<TypeConfig>> {
        let group = GroupId(self.next.fetch_add(1, Ordering::Relaxed));
        let port = Arc::new(Recorder::default());
        let machine = StateMachineDriver::new(port, None, self.metrics.raft.clone(), Arc::new(ManualClock::default()));
        Ok(((), LogStore::new(self.log.group(group)), RaftStateMachineAdapter(machine)))
    }
}

#[tokio::test]
async fn the_storage_suite_of_the_library_passes() {
    let metrics = Metrics::register(&Registry::new()).unwrap();
    let options = LogOptions {
        segment_bytes: 64 << 10,
        first_segment_bytes: 64 << 10,
        record_bytes_max: 8 << 10,
        retry_interval: Duration::from_millis(1),
        ..LogOptions::default()
    };
    let clock = Arc::new(ManualClock::default());
    let log = Log::open(Arc::new(Sim::new()), "/log".as_ref(), options, clock, metrics.log.clone()).unwrap().0;
    let builder = Builder { log: Arc::new(log), next: AtomicU32::new(0), metrics };
    Suite::test_all(builder).await.unwrap();
}

fn any_log_id() -> impl Strategy<Value = LogId> {
    any::<(u64, u64, u64)>().prop_map(|(term, node, index)| LogId::new(LeaderId { term, node_id: NodeId(node) }, index))
}

fn any_membership() -> impl Strategy<Value = Membership> {
    let voters = prop::collection::btree_set((0..9u64).prop_map(NodeId), 0..4);
    let nodes =
        prop::collection::btree_map((0..9u64).prop_map(NodeId), "[a-z.:0-9é]{0,12}".prop_map(BasicNode::new), 0..6);
    (prop::collection::vec(voters, 0..3), nodes).prop_map(|(configs, mut nodes)| {
        for voter in configs.iter().flatten() {
            nodes.entry(*voter).or_default();
        }
        Membership::new(configs, nodes).unwrap()
    })
}

proptest! {
    #[test]
    fn applied_states_come_back_as_they_were(
        applied in prop::option::of(any_log_id()),
        log_id in prop::option::of(any_log_id()),
        membership in any_membership(),
        hash in any::<Option<u64>>(),
    ) {
        let state = AppliedState { applied, membership: StoredMembership::new(log_id, membership), hash };
        prop_assert_eq!(AppliedState::decode(&state.encode()), Ok(state));
    }

    #[test]
    fn memberships_come_back_as_they_were(membership in any_membership()) {
        prop_assert_eq!(decode_membership(&encode_membership(&membership)), Ok(membership));
    }

    #[test]
    fn decoders_take_anything(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
        let _ = (AppliedState::decode(&bytes), decode_membership(&bytes));
    }
}

#[test]
fn an_applied_state_ends_with_its_hash_if_it_has_one() {
    let without = [1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    let with = [&without[..], &[9, 0, 0, 0, 0, 0, 0, 0]].concat();
    assert_eq!(AppliedState::decode(&without), Ok(AppliedState::default()));
    assert_eq!(AppliedState::decode(&with), Ok(AppliedState { hash: Some(9), ..AppliedState::default() }));
}
