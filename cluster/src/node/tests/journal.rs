//! A test state machine that keeps all commands and checkpoints them to one file.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;

use pharos_fs::{FileSystem, read_all, replace};

use super::*;
use crate::state_machine::{Collected, Export, FinishCheckpoint, Import, StateMachine};

#[derive(Debug)]
pub(crate) struct Journal {
    sim: Sim,
    path: PathBuf,
    commands: Mutex<Vec<Bytes>>,
    /// The largest number of commands seen in one call to `apply`.
    most_at_once: Mutex<usize>,
    /// Whether a sync has failed.
    pub lost: AtomicBool,
    /// The channel on which applying the [`SLOW`] command blocks until the test releases it.
    pub slow: Mutex<Option<mpsc::Receiver<()>>>,
}

/// A command that takes a long time to apply.
pub(crate) const SLOW: &str = "slow";

impl Journal {
    pub(crate) fn open(sim: &Sim, partition: PartitionId) -> (Arc<Self>, Option<Bytes>) {
        let path = Self::path(partition);
        let mut fields = match sim.open(&path) {
            Ok(file) => split(Bytes::from(read_all(&*file).unwrap())),
            Err(_) => Vec::new(),
        }
        .into_iter();
        let raft_state = fields.next();
        let journal = Self {
            sim: sim.clone(),
            path,
            commands: Mutex::new(fields.collect()),
            most_at_once: Mutex::default(),
            lost: AtomicBool::new(false),
            slow: Mutex::default(),
        };
        (Arc::new(journal), raft_state)
    }

    pub(crate) fn path(partition: PartitionId) -> PathBuf {
        Path::new("/stores").join(partition.to_string())
    }

    pub(crate) fn commands(&self) -> Vec<Bytes> {
        self.commands.lock().clone()
    }

    pub(crate) fn most_at_once(&self) -> usize {
        *self.most_at_once.lock()
    }
}

/// Splits length-prefixed fields.
fn split(mut bytes: Bytes) -> Vec<Bytes> {
    let mut fields = Vec::new();
    while !bytes.is_empty() {
        let len = u32::from_le_bytes(bytes.split_to(4)[..].try_into().unwrap());
        fields.push(bytes.split_to(len as usize));
    }
    fields
}

fn join<'a>(fields: impl IntoIterator<Item = &'a Bytes>) -> Vec<u8> {
    let mut bytes = Vec::new();
    for field in fields {
        bytes.extend_from_slice(&(field.len() as u32).to_le_bytes());
        bytes.extend_from_slice(field);
    }
    bytes
}

impl StateMachine for Journal {
    /// Applies the commands and returns the position of each.
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes> {
        if commands.contains(&Bytes::from(SLOW))
            && let Some(end) = self.slow.lock().take()
        {
            end.recv_timeout(Duration::from_secs(10)).expect("others go on meanwhile");
        }
        let mut kept = self.commands.lock();
        let mut most = self.most_at_once.lock();
        *most = commands.len().max(*most);
        let respond = |command: &Bytes| {
            kept.push(command.clone());
            Bytes::from(kept.len().to_string())
        };
        commands.iter().map(respond).collect()
    }

    fn applies_at_once(&self, commands: &[Bytes]) -> bool {
        !commands.contains(&Bytes::from(SLOW))
    }

    fn tolerates_lost_commands(&self) -> bool {
        true
    }

    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        if self.lost.load(Ordering::SeqCst) {
            return Err(CheckpointError::Lost("no sync".into()));
        }
        let bytes = join(std::iter::once(&raft_state).chain(self.commands.lock().iter()));
        let sim = self.sim.clone();
        let path = self.path.clone();
        Ok(Box::new(move || Ok(replace(&sim, &path, &bytes)?)))
    }

    fn export(&self) -> Result<Box<dyn Export>, CheckpointError> {
        Ok(Box::new(Bytes::from(join(self.commands.lock().iter()))))
    }

    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError> {
        Ok(Collected::import(move |copy, raft_state| {
            let commands = split(Bytes::copy_from_slice(copy));
            replace(&self.sim, &self.path, &join(std::iter::once(&raft_state).chain(&commands)))?;
            *self.commands.lock() = commands;
            Ok(())
        }))
    }
}
