//! Makes a simulation deterministic: groups draw their timeouts from the seed, and threads take turns with tasks.

use pharos_blocking::simulation::set_running;
use pharos_wal::thread_scheduler::set_simulated;

/// A guard that marks this thread as running a simulation.
#[derive(Debug)]
pub struct Running(());

impl Running {
    pub fn with_seed(seed: u64) -> Self {
        fastrand::seed(seed);
        set_simulated(true);
        set_running(true);
        Self(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        set_simulated(false);
        set_running(false);
    }
}
