//! An in-memory file system with fault injection. It can lose power during an operation, run out of space, and fail
//! syncs.
//!
//! Data is durable sector by sector after `sync_data`, and directory entries after `sync_dir`. A power loss keeps an
//! arbitrary subset of the unsynced sectors and an arbitrary prefix of the unsynced directory changes.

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

/// A handle to the file system of one simulated machine. Clones share the same state.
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

/// A small seeded random number generator, which makes the simulation deterministic.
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

    /// Schedules a power loss during the `operations`-th next operation. `seed` determines which data survives.
    pub fn lose_power_after(&self, operations: u64, seed: u64) {
        self.state.lock().faults.power = Some((operations, Random(seed)));
    }

    /// Cancels a scheduled power loss that has not happened yet.
    pub fn spare_power(&self) {
        self.state.lock().faults.power = None;
    }

    /// Returns whether the machine has lost power.
    pub fn is_dark(&self) -> bool {
        self.state.lock().image.is_some()
    }

    /// Returns the machine's state after a reboot. If the power has not been lost, `seed` determines what a loss at
    /// this moment would leave, and `self` keeps running.
    pub fn reboot(&self, seed: u64) -> Self {
        let state = self.state.lock();
        match &state.image {
            Some(image) => image.kill(),
            None => state.after_power_loss(Random(seed)),
        }
    }

    /// Returns the machine's state after the process is killed. No data is lost, and unsynced data stays unsynced.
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

    /// Makes the disk copy-on-write, so that overwriting existing data also needs free space.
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

    /// Sets the simulated latency of a write and its sync to a random duration between `least` and `most`, drawn with
    /// `seed`.
    pub fn set_latency(&self, least: Duration, most: Duration, seed: u64) {
        self.state.lock().faults.latency = Some((least, most, Random(seed)));
    }

    /// Makes syncs of files in this directory ineffective, so that a power loss can also lose synced data.
    pub fn lie_about_syncs_in(&self, dir: &Path) {
        self.state.lock().faults.lies = Some(dir.to_owned());
    }

    /// Returns the number of file data syncs so far.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state.lock();
        let node = state.names.get(path)?;
        Some(state.nodes[node].data.clone())
    }

    /// Creates a file with durable contents.
    pub fn put(&self, path: &Path, content: Vec<u8>) {
        let mut state = self.state.lock();
        let id = state.next_node;
        state.next_node += 1;
        state.nodes.insert(id, Node { data: content.clone(), durable: content, ..Node::default() });
        state.names.insert(path.to_owned(), id);
        state.durable_names.insert(path.to_owned(), id);
    }

    /// Makes the sector at this offset of a file unreadable.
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
