//! Has a replica rebuilt that has applied other entries than its peers, after saving its state for the operator.
//!
//! Invariant: the replica counts as damaged, and can therefore be dropped, only once that copy is on disk.

use std::io;
use std::path::{Path, PathBuf};

use pharos_fs::FileSystem;
use pharos_model::PartitionId;
use tracing::error;

use super::RaftNode;
use crate::group::Group;
use crate::log_hash::HashMark;
use crate::state_machine::{CheckpointError, Export};

/// The folder of the saved states, in the node's directory. Only an operator deletes them.
const DIVERGED_DIR: &str = "diverged";

/// How far the repair of an outvoted replica has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outvoted {
    Noted,
    Saved,
}

impl RaftNode {
    /// Notes that the other replicas agree against `mark`, unless this replica no longer has that hash.
    pub(crate) fn note_outvoted(&self, partition: PartitionId, mark: HashMark) {
        // The lock comes first, so that a replica which is dropped meanwhile leaves no note for its successor.
        let mut outvoted = self.outvoted.lock();
        if self.replica(partition).is_some_and(|group| group.hash_marks().contains(&mark)) {
            outvoted.entry(partition).or_insert(Outvoted::Noted);
        }
    }

    /// Saves the state of each outvoted replica, and then reports the replica as damaged.
    pub(crate) async fn save_outvoted_replicas(&self) -> Result<(), CheckpointError> {
        for partition in self.outvoted_replicas(Outvoted::Noted) {
            let Some(group) = self.replica(partition) else { continue };
            let fs = self.dir.lock().fs();
            let dir = self.dir.lock().path().join(DIVERGED_DIR);
            let saved = pharos_blocking::spawn(move || save(&*fs, &dir, partition, &group)).await;
            let path = saved.map_err(|panicked| CheckpointError::Store(panicked.into()))??;

            self.outvoted.lock().entry(partition).and_modify(|state| *state = Outvoted::Saved);
            self.context.metrics.diverged_saved.inc();
            error!(
                %partition,
                path = %path.display(),
                "this replica has applied other entries than the two others, and is rebuilt from them: samples that only it had are in the saved state"
            );
        }
        Ok(())
    }

    pub(super) fn outvoted_replicas(&self, wanted: Outvoted) -> Vec<PartitionId> {
        self.outvoted.lock().iter().filter(|(_, state)| **state == wanted).map(|(partition, _)| *partition).collect()
    }
}

fn save(fs: &dyn FileSystem, dir: &Path, partition: PartitionId, group: &Group) -> Result<PathBuf, CheckpointError> {
    fs.create_dir_all(dir)?;
    // The copy must leave room for the next checkpoint.
    if fs.free_bytes(dir)?.is_some_and(|free| free < group.checkpoint_bytes().saturating_mul(2)) {
        return Err(io::Error::from(io::ErrorKind::StorageFull).into());
    }

    let (export, index) = group.export()?;
    let unfinished = dir.join("unfinished");
    if let Err(error) = write(fs, &unfinished, &*export) {
        drop(fs.remove_file(&unfinished));
        return Err(error);
    }

    let path = dir.join(format!("partition-{partition}-{index}.snapshot"));
    fs.rename(&unfinished, &path)?;
    fs.sync_dir(dir)?;
    Ok(path)
}

fn write(fs: &dyn FileSystem, path: &Path, export: &dyn Export) -> Result<(), CheckpointError> {
    let file = fs.create(path)?;
    let mut offset = 0;
    for number in 0.. {
        let Some(piece) = export.piece(number)? else { break };
        file.write_all_at(&piece, offset)?;
        offset += piece.len() as u64;
    }
    Ok(file.sync_data()?)
}
