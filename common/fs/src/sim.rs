//! A file system in memory that misbehaves on demand: loses power in the middle of an operation, runs full, fails syncs.
//!
//! Data is durable sector by sector after `sync_data`, names after `sync_dir`. Power loss keeps any subset of the unsynced
//! sectors and any prefix of the unsynced changes of names.

mod operations;
mod state;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use self::state::{Node, State};

pub const SECTOR_BYTES: usize = 512;

/// Handles of one simulated machine. Clones share it.
#[derive(Clone)]
pub struct Sim {
    state: Arc<Mutex<State>>,
    released: Arc<Condvar>,
}

impl Default for Sim {
    fn default() -> Self {
        Self::with(State::default())
    }
}

impl fmt::Debug for Sim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sim")
    }
}

/// A small generator: the simulation is a function of its seed.
#[derive(Clone, Copy, Debug)]
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound.max(1)
    }
}

impl Sim {
    pub fn new() -> Self {
        Self::default()
    }

    /// The power goes during the `operations`-th operation from now; `seed` decides what survives.
    pub fn lose_power_after(&self, operations: u64, seed: u64) {
        self.state.lock().faults.power = Some((operations, Random(seed)));
    }

    /// The power does not go after all, if it has not gone yet.
    pub fn spare_power(&self) {
        self.state.lock().faults.power = None;
    }

    /// Whether the power is gone.
    pub fn is_dark(&self) -> bool {
        self.state.lock().image.is_some()
    }

    /// The machine after the power came back. If it has not gone yet, `seed` decides what a loss now would leave; this
    /// machine goes on.
    pub fn reboot(&self, seed: u64) -> Self {
        let state = self.state.lock();
        match &state.image {
            Some(image) => image.kill(),
            None => state.after_power_loss(Random(seed)),
        }
    }

    /// The machine after the process was killed: nothing is lost, nothing more is synced.
    pub fn kill(&self) -> Self {
        let state = self.state.lock();
        Self::with(State {
            nodes: state.nodes.clone(),
            next_node: state.next_node,
            names: state.names.clone(),
            durable_names: state.durable_names.clone(),
            pending_names: state.pending_names.clone(),
            ..State::default()
        })
    }

    fn with(state: State) -> Self {
        Self { state: Arc::new(Mutex::new(state)), released: Arc::default() }
    }

    pub fn set_space_left(&self, bytes: Option<u64>) {
        self.state.lock().faults.space_left = bytes;
    }

    /// From now on the disk writes what a file has to another place.
    pub fn copy_on_write(&self) {
        self.state.lock().faults.copies_on_write = true;
    }

    pub fn set_write_error(&self, error: Option<io::ErrorKind>) {
        self.state.lock().faults.write_error = error;
    }

    pub fn panic_at_next_change_of(&self, name: &Path) {
        self.state.lock().faults.panics_at = Some(name.to_owned());
    }

    pub fn fail_removals(&self, fail: bool) {
        self.state.lock().faults.no_removals = fail;
    }

    pub fn fail_next_sync(&self) {
        self.state.lock().faults.sync_error = true;
    }

    pub fn fail_next_change_of(&self, name: &Path) {
        self.state.lock().faults.stuck_name = Some(name.to_owned());
    }

    pub fn hold_syncs(&self, hold: bool) {
        self.state.lock().faults.hold_syncs = hold;
        self.released.notify_all();
    }

    /// What a write with its sync takes in a simulation; `seed` draws between the two.
    pub fn set_latency(&self, least: Duration, most: Duration, seed: u64) {
        self.state.lock().faults.latency = Some((least, most, Random(seed)));
    }

    /// From now on what is synced in files of this directory is lost with the power all the same.
    pub fn lie_about_syncs_in(&self, dir: &Path) {
        self.state.lock().faults.lies = Some(dir.to_owned());
    }

    /// Syncs of file data so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state.lock();
        let node = state.names.get(path)?;
        Some(state.nodes[node].data.clone())
    }

    /// Makes a file with durable content.
    pub fn put(&self, path: &Path, content: Vec<u8>) {
        let mut state = self.state.lock();
        let id = state.next_node;
        state.next_node += 1;
        state.nodes.insert(id, Node { data: content.clone(), durable: content, ..Node::default() });
        state.names.insert(path.to_owned(), id);
        state.durable_names.insert(path.to_owned(), id);
    }

    /// The sector at this offset of a file cannot be read any more.
    pub fn lose_sector(&self, path: &Path, offset: usize) {
        let mut state = self.state.lock();
        let node = state.names[path];
        state.nodes.get_mut(&node).expect("a name has a file").lost.insert(offset / SECTOR_BYTES);
    }

    pub fn delete(&self, path: &Path) {
        let mut state = self.state.lock();
        state.names.remove(path);
        state.durable_names.remove(path);
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        self.state.lock().names.keys().cloned().collect()
    }
}
