//! The state machine of a simulated partition: a list of unique numbers (elements), each added once however often it is
//! proposed.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use pharos_fs::sim::Sim;
use pharos_fs::{FileSystem, is_lost, read_all, replace};
use pharos_model::PartitionId;

use crate::state_machine::{CheckpointError, Collected, Export, FinishCheckpoint, Import, StateMachine};

/// A unique number that a client adds.
pub(super) type Element = u64;

const ELEMENT_BYTES: usize = 8;

/// A store on a simulated disk.
#[derive(Debug)]
pub(super) struct ElementList {
    disk: Sim,
    path: PathBuf,
    kept: Mutex<Elements>,
}

#[derive(Clone, Debug, Default)]
struct Elements {
    order: Vec<Element>,
    known: BTreeSet<Element>,
}

impl ElementList {
    /// Opens the store, and returns the Raft state of its last checkpoint, or of the previous one if the last is lost.
    pub(super) fn open(disk: &Sim, partition: PartitionId) -> std::io::Result<(Arc<Self>, Option<Bytes>)> {
        let mut kept = Elements::default();
        let mut raft_state = None;
        for path in Self::paths(partition) {
            match disk.open(&path).and_then(|file| read_all(&*file)) {
                Ok(bytes) => {
                    let bytes = Bytes::from(bytes);
                    let state_bytes = u32::from_le_bytes(bytes[..4].try_into().expect("four bytes")) as usize;
                    kept = Elements::of(&bytes[4 + state_bytes..]);
                    raft_state = Some(bytes.slice(4..4 + state_bytes));
                    break;
                }
                // Delete the unreadable file, so that it does not replace the previous checkpoint later.
                Err(error) if is_lost(&error) => disk.delete(&path),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        let path = Self::path(partition);
        Ok((Arc::new(Self { disk: disk.clone(), path, kept: Mutex::new(kept) }), raft_state))
    }

    pub(super) fn path(partition: PartitionId) -> PathBuf {
        Path::new("/stores").join(partition.to_string())
    }

    /// Returns the paths of the newest and the previous checkpoint.
    pub(super) fn paths(partition: PartitionId) -> [PathBuf; 2] {
        let newest = Self::path(partition);
        let previous = previous(&newest);
        [newest, previous]
    }

    /// Returns the elements in the order in which they were added.
    pub(super) fn elements(&self) -> Vec<Element> {
        self.kept.lock().order.clone()
    }

    /// Returns those of `elements` that the store does not have.
    pub(super) fn lacks(&self, elements: &[Element]) -> Vec<Element> {
        let kept = self.kept.lock();
        elements.iter().copied().filter(|element| !kept.known.contains(element)).collect()
    }
}

fn previous(newest: &Path) -> PathBuf {
    newest.with_extension("previous")
}

impl Elements {
    fn of(bytes: &[u8]) -> Self {
        let elements = bytes.as_chunks::<ELEMENT_BYTES>().0.iter().copied().map(u64::from_le_bytes);
        let order: Vec<Element> = elements.collect();
        Self { known: order.iter().copied().collect(), order }
    }

    fn bytes(&self) -> Vec<u8> {
        self.order.iter().flat_map(|element| element.to_le_bytes()).collect()
    }

    fn file(&self, raft_state: &Bytes) -> Vec<u8> {
        let mut file = (raft_state.len() as u32).to_le_bytes().to_vec();
        file.extend_from_slice(raft_state);
        file.extend_from_slice(&self.bytes());
        file
    }
}

impl StateMachine for ElementList {
    fn apply(&self, commands: &[Bytes]) -> Vec<Bytes> {
        let mut kept = self.kept.lock();
        let add = |command: &Bytes| {
            let element = u64::from_le_bytes(command[..].try_into().expect("a command is an element"));
            if kept.known.insert(element) {
                kept.order.push(element);
            }
            Bytes::new()
        };
        commands.iter().map(add).collect()
    }

    fn begin_checkpoint(&self, raft_state: Bytes) -> Result<FinishCheckpoint, CheckpointError> {
        let file = self.kept.lock().file(&raft_state);
        let disk = self.disk.clone();
        let path = self.path.clone();
        Ok(Box::new(move || match disk.rename(&path, &previous(&path)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(replace(&disk, &path, &file)?),
        }))
    }

    fn export(&self) -> Result<Box<dyn Export>, CheckpointError> {
        Ok(Box::new(Bytes::from(self.kept.lock().bytes())))
    }

    fn import(self: Arc<Self>) -> Result<Box<dyn Import>, CheckpointError> {
        Ok(Collected::import(move |copy, raft_state| {
            let kept = Elements::of(copy);
            replace(&self.disk, &self.path, &kept.file(&raft_state))?;
            *self.kept.lock() = kept;
            Ok(())
        }))
    }
}
