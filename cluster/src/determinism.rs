//! Makes a simulation deterministic: openraft draws its numbers from the seed, and threads take turns with tasks.

use std::cell::RefCell;

use pharos_blocking::simulation::set_running;
use pharos_wal::thread_scheduler::set_simulated;
use rand::RngCore;

thread_local! {
    /// The random number generator of the simulation on this thread.
    static RANDOM: RefCell<Option<fastrand::Rng>> = const { RefCell::new(None) };
}

/// A guard that marks this thread as running a simulation.
#[derive(Debug)]
pub struct Running(());

impl Running {
    pub fn with_seed(seed: u64) -> Self {
        RANDOM.set(Some(fastrand::Rng::with_seed(seed)));
        set_simulated(true);
        set_running(true);
        Self(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RANDOM.set(None);
        set_simulated(false);
        set_running(false);
    }
}

/// Draws from the simulation's generator, or from the thread's outside of a simulation.
#[derive(Debug, Default)]
pub(crate) struct Draws;

impl RngCore for Draws {
    fn next_u32(&mut self) -> u32 {
        self.next_u64() as u32
    }

    fn next_u64(&mut self) -> u64 {
        RANDOM.with_borrow_mut(|random| random.as_mut().map_or_else(|| fastrand::u64(..), |random| random.u64(..)))
    }

    fn fill_bytes(&mut self, dest: &mut [u8]) {
        for chunk in dest.chunks_mut(8) {
            chunk.copy_from_slice(&self.next_u64().to_le_bytes()[..chunk.len()]);
        }
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), rand::Error> {
        self.fill_bytes(dest);
        Ok(())
    }
}
