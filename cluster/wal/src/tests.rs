//! Tests of the WAL's guarantees on a simulated disk.

mod durability;
mod faults;
mod formats;
mod power_loss;
mod sweep;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use pharos_fs::FileSystem;
use pharos_fs::sim::Sim;
use pharos_model::NodeId;
use pharos_model::clock::ManualClock;
use prometheus::Registry;

use super::entry::{Entry, GroupId, LogId, Payload};
use super::{GroupLog, Log, LogError, LogOptions, RecoveryReport};
use crate::metrics::LogMetrics;

const DIR: &str = "/node/log";

fn dir() -> PathBuf {
    PathBuf::from(DIR)
}

/// Returns options with 64 KiB segments, so that tests rotate through many of them.
fn small() -> LogOptions {
    LogOptions {
        segment_bytes: 64 << 10,
        first_segment_bytes: 64 << 10,
        record_bytes_max: 8 << 10,
        retry_interval: Duration::from_millis(1),
        ..LogOptions::default()
    }
}

fn metrics() -> LogMetrics {
    LogMetrics::register(&Registry::new()).unwrap()
}

fn try_open(sim: &Sim, options: LogOptions) -> Result<(Log, RecoveryReport), super::OpenError> {
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    Log::open(fs, Path::new(DIR), options, Arc::new(ManualClock::default()), metrics())
}

fn open(sim: &Sim) -> (Log, RecoveryReport) {
    try_open(sim, small()).unwrap()
}

fn command_entry(index: u64, command: &[u8]) -> Entry {
    let payload = Payload::Commands(vec![Bytes::copy_from_slice(command)]);
    Entry { id: LogId { term: 1, node: NodeId(7), index }, payload }
}

/// A pending WAL request whose result can be awaited.
struct Pending {
    receiver: mpsc::Receiver<Result<(), LogError>>,
    outcome: std::cell::OnceCell<Result<(), LogError>>,
}

impl Pending {
    fn of(call: impl FnOnce(super::OnDurable)) -> Self {
        let (done, receiver) = mpsc::channel();
        call(Box::new(move |result| drop(done.send(result))));
        Self { receiver, outcome: std::cell::OnceCell::new() }
    }

    fn wait(self) -> Result<(), LogError> {
        let wait = || self.receiver.recv().expect("the log answers every request");
        self.outcome.get_or_init(wait).clone()
    }

    fn is_open(&self) -> bool {
        if let Ok(outcome) = self.receiver.try_recv() {
            self.outcome.set(outcome).expect("a request is answered once");
        }
        self.outcome.get().is_none()
    }
}

fn append(group: &GroupLog, entries: Vec<Entry>) -> Pending {
    Pending::of(|done| group.append(entries, done))
}

fn append_commands(group: &GroupLog, indexes: std::ops::Range<u64>, bytes: usize) {
    let entries = indexes.map(|index| command_entry(index, &vec![index as u8; bytes])).collect();
    append(group, entries).wait().unwrap();
}

fn indexes(group: &GroupLog) -> Vec<u64> {
    group.read(0, u64::MAX).unwrap().iter().map(|entry| entry.id.index).collect()
}

fn group(log: &Log, id: u32) -> GroupLog {
    log.group(GroupId(id))
}
