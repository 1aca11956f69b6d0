//! Signal handling. The handlers are installed before any slow work, so that a signal during startup neither kills the
//! process nor gets lost.

use std::io;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tracing::warn;

/// The signals that a server handles. A signal that arrives before it is awaited is not lost.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

/// The action that a signal requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Shutdown,
    Reload,
}

impl Signals {
    pub fn install() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the next signal. This is cancel safe.
    pub async fn next(&mut self) -> Request {
        tokio::select! {
            () = end(&mut self.terminate, &mut self.interrupt) => Request::Shutdown,
            _ = self.hangup.recv() => Request::Reload,
        }
    }

    /// Waits for a shutdown signal. A reload signal that arrives in the meantime stays pending.
    pub async fn end(&mut self) {
        end(&mut self.terminate, &mut self.interrupt).await;
    }
}

async fn end(terminate: &mut Signal, interrupt: &mut Signal) {
    let signal = tokio::select! {
        _ = terminate.recv() => "terminated",
        _ = interrupt.recv() => "interrupt",
    };
    warn!(signal, "Received an OS signal, exiting gracefully...");
}
