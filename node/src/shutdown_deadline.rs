//! The one deadline of a shutdown, after which the process exits whatever still hangs.
//!
//! Such an exit is like a crash, and so loses nothing that was acknowledged. The deadline has its own thread and its own
//! signal handlers, because the threads of the node may all be blocked.

use std::time::Duration;
use std::{io, process, thread};

use tokio::runtime::Builder;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::error;

/// Time for the last log line. Writing it may hang too.
const LOG_WAIT: Duration = Duration::from_millis(100);

/// Ends the process `limit` after a shutdown signal, or after `stop` is cancelled. Returns a token that is cancelled
/// when that time begins.
pub fn enforce_shutdown_deadline(stop: CancellationToken, limit: Duration) -> io::Result<CancellationToken> {
    let has_begun = CancellationToken::new();
    let begin = has_begun.clone();

    let runtime = Builder::new_current_thread().enable_io().build()?;
    let entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    drop(entered);

    let enforce = move || {
        runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
                () = stop.cancelled() => {}
            }
        });

        begin.cancel();
        thread::sleep(limit.saturating_sub(LOG_WAIT));
        drop(
            thread::Builder::new()
                .spawn(|| error!("the shutdown has not ended within --web.shutdown-timeout, exiting")),
        );
        thread::sleep(LOG_WAIT);
        process::exit(1);
    };

    thread::Builder::new().name("shutdown".to_owned()).spawn(enforce).map(|_| has_begun)
}
