//! What a simulated disk holds, and what is left of it when the power goes.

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
    /// What is left after the power went.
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
    /// Sectors that cannot be read before they are written again.
    pub lost: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Faults {
    /// Bytes that files may still grow by.
    pub space_left: Option<u64>,
    /// A write over what a file has needs room too, until it is done.
    pub copies_on_write: bool,
    /// Every write fails with this.
    pub write_error: Option<io::ErrorKind>,
    /// The next change of this name panics.
    pub panics_at: Option<PathBuf>,
    /// The next sync fails, and what it was to write is lost although later syncs succeed.
    pub sync_error: bool,
    /// No file can be removed.
    pub no_removals: bool,
    /// The next change of this name fails.
    pub stuck_name: Option<PathBuf>,
    /// Syncs of files in this directory do nothing and say that they did.
    pub lies: Option<PathBuf>,
    /// Syncs wait.
    pub hold_syncs: bool,
    /// What a write takes at least and at most.
    pub latency: Option<(Duration, Duration, Random)>,
    /// The power goes during the operation that makes this zero.
    pub power: Option<(u64, Random)>,
}

impl State {
    pub(super) fn check_name(&mut self, path: &Path) -> io::Result<()> {
        assert_eq!(self.faults.panics_at.take_if(|name| name == path), None, "injected panic");
        let stuck = self.faults.stuck_name.take_if(|name| name == path);
        stuck.map_or(Ok(()), |_| Err(io::Error::other("injected failure of a name")))
    }

    /// Every operation passes here. Tells whether this one is cut short by the loss of power.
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
            return Err(self.go_dark());
        }
        Ok(())
    }

    pub(super) fn go_dark(&mut self) -> io::Error {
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
