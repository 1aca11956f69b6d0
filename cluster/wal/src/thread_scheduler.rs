//! Deterministic scheduling of threads in a simulation: each thread runs only while the task that drives it is waiting
//! for it.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use pharos_fs::FileSystem;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// Whether the thread or its driver may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Turn {
    Thread,
    /// The driver runs. The thread waits for a notification, with an optional timeout.
    Driver(Option<Duration>),
    /// The thread has exited.
    Over,
}

pub(crate) struct ThreadScheduler {
    turn: Mutex<Turn>,
    passed: Condvar,
    notified: Notify,
}

impl fmt::Debug for ThreadScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ThreadScheduler").field(&*self.turn.lock()).finish()
    }
}

thread_local! {
    /// Whether a simulation is running on this thread.
    static SIMULATED: Cell<bool> = const { Cell::new(false) };
    static OWN: RefCell<Option<Arc<ThreadScheduler>>> = const { RefCell::new(None) };
}

/// Sets whether threads that are subsequently spawned from this thread are scheduled deterministically.
pub fn set_simulated(simulated: bool) {
    SIMULATED.set(simulated);
}

pub(crate) fn is_simulated() -> bool {
    SIMULATED.get()
}

impl ThreadScheduler {
    /// Spawns the driver of a thread on the simulated host's runtime, so that it stops with the host.
    pub(crate) fn begin(fs: Arc<dyn FileSystem>) -> Arc<Self> {
        let turn = Mutex::new(Turn::Driver(None));
        let turns = Arc::new(Self { turn, passed: Condvar::new(), notified: Notify::new() });
        tokio::spawn(Arc::clone(&turns).drive(fs));
        turns
    }

    async fn drive(self: Arc<Self>, fs: Arc<dyn FileSystem>) {
        loop {
            sleep(fs.latency()).await;
            match self.run() {
                Turn::Driver(None) => self.notified.notified().await,
                Turn::Driver(Some(pause)) => drop(timeout(pause, self.notified.notified()).await),
                Turn::Thread | Turn::Over => return,
            }
        }
    }

    /// Lets the thread run until it waits again.
    fn run(&self) -> Turn {
        let mut turn = self.turn.lock();
        if *turn == Turn::Over {
            return Turn::Over;
        }
        *turn = Turn::Thread;
        self.passed.notify_all();
        while *turn == Turn::Thread {
            self.passed.wait(&mut turn);
        }
        *turn
    }

    /// Lets the thread run until it exits.
    pub(crate) fn run_to_end(&self) {
        while self.run() != Turn::Over {}
    }

    /// Runs `work` as the body of the scheduled thread.
    pub(crate) fn take_part(self: Arc<Self>, work: impl FnOnce()) {
        OWN.set(Some(Arc::clone(&self)));
        let _end = End(&self);
        self.wait_for_turn(&mut self.turn.lock());
        work();
    }

    fn pass(&self, pause: Option<Duration>) {
        let mut turn = self.turn.lock();
        *turn = Turn::Driver(pause);
        self.passed.notify_all();
        self.wait_for_turn(&mut turn);
    }

    fn wait_for_turn(&self, turn: &mut MutexGuard<'_, Turn>) {
        while **turn != Turn::Thread {
            self.passed.wait(turn);
        }
    }
}

/// A guard that marks the thread as exited, even if it panics.
struct End<'a>(&'a ThreadScheduler);

impl Drop for End<'_> {
    fn drop(&mut self) {
        *self.0.turn.lock() = Turn::Over;
        self.0.passed.notify_all();
    }
}

/// The simulated threads that are waiting on one condition.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<Vec<Arc<ThreadScheduler>>>);

impl Waiters {
    /// On a simulated thread, waits with `guard` unlocked and returns `true`. On any other thread, returns `false`
    /// immediately.
    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>, pause: Option<Duration>) -> bool {
        let Some(own) = OWN.with_borrow(Clone::clone) else { return false };
        self.0.lock().push(Arc::clone(&own));
        MutexGuard::unlocked(guard, || own.pass(pause));
        true
    }

    pub(crate) fn notify(&self) {
        for turns in self.0.lock().drain(..) {
            turns.notified.notify_one();
        }
    }
}
