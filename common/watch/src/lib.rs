//! Reads a watch channel without handing out its lock.
//!
//! The guard that `borrow` returns lives until the end of the statement. If anything in that statement reads the channel
//! again while a sender waits, both block for ever. `clippy.toml` therefore forbids `borrow` outside of this crate.
#![expect(clippy::disallowed_methods, reason = "no guard leaves these functions")]

use tokio::sync::watch::{Receiver, Sender};

/// Reads the newest value of a watch channel.
pub trait Latest<T> {
    /// Calls `read` with the channel locked, so `read` must take no other lock. It suits values that are costly to clone.
    fn peek<R>(&self, read: impl FnOnce(&T) -> R) -> R;

    fn latest(&self) -> T
    where
        T: Clone,
    {
        self.peek(T::clone)
    }
}

impl<T> Latest<T> for Receiver<T> {
    fn peek<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.borrow())
    }
}

impl<T> Latest<T> for Sender<T> {
    fn peek<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.borrow())
    }
}

/// Reads the newest value of a watch channel and marks it as seen.
pub trait TakeLatest<T> {
    fn take_latest(&mut self) -> T;
}

impl<T: Clone> TakeLatest<T> for Receiver<T> {
    fn take_latest(&mut self) -> T {
        self.borrow_and_update().clone()
    }
}
