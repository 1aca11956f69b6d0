//! Limits what the rendering of large notifications costs the rest of the node.

use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::Message;

/// Up to this many alerts, rendering a message is faster than moving the current thread's other tasks to another
/// thread.
const INLINE_RENDER_ALERTS_MAX: usize = 32;
/// Messages with more alerts are rendered one at a time, because template data takes some kilobytes for each alert.
const CONCURRENT_RENDER_ALERTS_MAX: usize = 1000;

static RENDERING: Mutex<()> = Mutex::new(());

/// Runs `write`, which renders a message. For a large message it uses `block_in_place`, because rendering thousands of
/// alerts would stall the other tasks on this thread.
pub(super) fn written<T>(message: &Message, write: impl FnOnce() -> T) -> T {
    let alerts = message.firing.len() + message.resolved.len();
    let write = || {
        let _turn = (alerts > CONCURRENT_RENDER_ALERTS_MAX).then(|| RENDERING.lock());
        write()
    };
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) if alerts > INLINE_RENDER_ALERTS_MAX => tokio::task::block_in_place(write),
        // The message is small, or the runtime has no other thread.
        _ => write(),
    }
}
