//! The state of a simulated disk, and the part of it that survives a power loss.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{Random, SECTOR_BYTES, Sim};

#[derive(Default)]
pub(super) struct State {
    pub nodes: BTreeMap<u64, Node>,
    pub next_node: u64,
    pub names: BTreeMap<PathBuf, u64>,
    pub durable_names: BTreeMap<PathBuf, u64>,
    pub pending_names: Vec<NameChange>,
    pub locks: BTreeSet<PathBuf>,
    pub faults: Faults,
    /// The state that survived the power loss, once one has happened.
    pub image: Option<Sim>,
    pub syncs: u64,
}

#[derive(Clone)]
pub(super) enum NameChange {
    Put(PathBuf, u64),
    Move(PathBuf, PathBuf),
    Remove(PathBuf),
}

#[derive(Clone, Default)]
pub(super) struct Node {
    pub data: Vec<u8>,
    pub durable: Vec<u8>,
    pub dirty: BTreeSet<usize>,
    /// The sectors that are unreadable until they are rewritten.
    pub lost: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Faults {
    /// The number of bytes by which files may still grow.
    pub space_left: Option<u64>,
    /// Whether overwriting existing data also needs free space for the duration of the write.
    pub copies_on_write: bool,
    /// The error that every write fails with.
    pub write_error: Option<io::ErrorKind>,
    /// The path whose next rename or removal panics.
    pub panics_at: Option<PathBuf>,
    /// Whether the next sync fails. The data it should have written is then lost, although later syncs succeed.
    pub sync_error: bool,
    /// Whether every file removal fails.
    pub no_removals: bool,
    /// The path whose next rename or removal fails.
    pub stuck_name: Option<PathBuf>,
    /// The directory in which file syncs do nothing but report success.
    pub lies: Option<PathBuf>,
    /// Whether syncs block.
    pub hold_syncs: bool,
    /// The minimum and maximum latency of a write.
    pub latency: Option<(Duration, Duration, Random)>,
    /// A countdown of operations. The power is lost during the operation that finds it at zero.
    pub power: Option<(u64, Random)>,
}

impl State {
    pub(super) fn check_name(&mut self, path: &Path) -> io::Result<()> {
        assert_eq!(self.faults.panics_at.take_if(|name| name == path), None, "injected panic");
        let stuck = self.faults.stuck_name.take_if(|name| name == path);
        stuck.map_or(Ok(()), |_| Err(io::Error::other("injected failure of a name")))
    }

    /// Counts an operation, and must be called by each one. Returns whether a power loss interrupts this operation.
    pub(super) fn operate(&mut self) -> io::Result<bool> {
        if self.image.is_some() {
            return Err(io::Error::other("the power is gone"));
        }
        match &mut self.faults.power {
            Some((0, _)) => Ok(true),
            Some((left, _)) => {
                *left -= 1;
                Ok(false)
            }
            None => Ok(false),
        }
    }

    pub(super) fn operate_whole(&mut self) -> io::Result<()> {
        if self.operate()? {
            return Err(self.lose_power());
        }
        Ok(())
    }

    pub(super) fn lose_power(&mut self) -> io::Error {
        let random = self.faults.power.map_or(Random(0), |(_, random)| random);
        self.image = Some(self.after_power_loss(random));
        io::Error::other("the power went")
    }

    pub(super) fn after_power_loss(&self, mut random: Random) -> Sim {
        let mut names = self.durable_names.clone();
        let applied = random.below(self.pending_names.len() as u64 + 1) as usize;
        for change in &self.pending_names[..applied] {
            change.apply(&mut names);
        }
        let nodes = self.nodes.iter().map(|(&id, node)| (id, node.after_power_loss(&mut random))).collect();
        Sim::with(Self { nodes, next_node: self.next_node, durable_names: names.clone(), names, ..Self::default() })
    }

    pub(super) fn rename_all(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }

    pub(super) fn lies_about(&self, node: u64) -> bool {
        let Some(dir) = &self.faults.lies else { return false };
        self.names.iter().any(|(path, named)| *named == node && path.parent() == Some(dir))
    }

    pub(super) fn node(&mut self, path: &Path) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<PathBuf, u64>) {
        match self {
            Self::Put(path, node) => {
                names.insert(path.clone(), *node);
            }
            Self::Move(from, to) => {
                if let Some(node) = names.remove(from) {
                    names.insert(to.clone(), node);
                }
            }
            Self::Remove(path) => {
                names.remove(path);
            }
        }
    }
}

impl Node {
    pub(super) fn write(&mut self, bytes: &[u8], offset: usize) {
        let end = offset + bytes.len();
        if self.data.len() < end {
            self.data.resize(offset.max(self.data.len()), 0);
            self.data.extend_from_slice(&bytes[self.data.len() - offset..]);
        }
        self.data[offset..end].copy_from_slice(bytes);
        let sectors = offset / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES);
        self.lost.retain(|sector| !sectors.contains(sector));
        self.dirty.extend(sectors);
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.data.truncate(len);
        self.durable.truncate(len);
        self.dirty.retain(|sector| sector * SECTOR_BYTES < len);
        self.lost.retain(|sector| sector * SECTOR_BYTES < len);
    }

    pub(super) fn sync(&mut self) {
        self.durable.resize(self.data.len(), 0);
        for sector in std::mem::take(&mut self.dirty) {
            self.copy_sector(sector);
        }
    }

    fn copy_sector(&mut self, sector: usize) {
        let range = sector * SECTOR_BYTES..((sector + 1) * SECTOR_BYTES).min(self.data.len());
        self.durable[range.clone()].copy_from_slice(&self.data[range]);
    }

    fn after_power_loss(&self, random: &mut Random) -> Self {
        let mut node = self.clone();
        if node.data.len() > node.durable.len() && random.below(2) == 0 {
            node.durable.resize(node.data.len(), 0);
        }
        for sector in std::mem::take(&mut node.dirty) {
            if random.below(2) == 0 && (sector + 1) * SECTOR_BYTES <= node.durable.len() {
                node.copy_sector(sector);
            }
        }
        Self { data: node.durable.clone(), ..node }
    }
}
