//! Randomness in a simulation. All of it comes from the seed, including the numbers that openraft draws.

use std::cell::RefCell;

use pharos_wal::thread_scheduler::set_simulated;
use rand::RngCore;

thread_local! {
    /// The random number generator of the simulation on this thread.
    static RANDOM: RefCell<Option<fastrand::Rng>> = const { RefCell::new(None) };
}

/// A guard that marks this thread as running a simulation.
#[derive(Debug)]
pub(crate) struct Running(());

impl Running {
    pub(crate) fn with_seed(seed: u64) -> Self {
        RANDOM.set(Some(fastrand::Rng::with_seed(seed)));
        set_simulated(true);
        Self(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RANDOM.set(None);
        set_simulated(false);
    }
}

/// Returns whether a simulation is running on this thread.
pub(crate) fn is_running() -> bool {
    RANDOM.with_borrow(Option::is_some)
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
