//! Dedicated threads for scraping, each with its own runtime.
//!
//! On the shared runtime a scrape migrates between threads and wakes one at every step, which is a third of its cost. A
//! query that keeps all threads busy would also delay scrapes. Here a scrape involves another thread only when it hands
//! over its commit.

use std::sync::Arc;
use std::{io, thread};

use pharos_replica::host::Host;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Number of cores per scrape thread. One thread handles a million samples per second.
const CORES_PER_THREAD: usize = 4;

/// The scrape threads. Dropping this stops the threads and drops their tasks.
#[derive(Debug)]
pub(crate) struct ScrapeThreads {
    runtimes: Arc<[Handle]>,
    /// Dropping these senders stops the threads.
    _running: Vec<oneshot::Sender<()>>,
}

impl ScrapeThreads {
    pub(crate) fn start(host: &dyn Host, cores: usize) -> io::Result<Self> {
        if !host.has_own_process() {
            return Ok(Self { runtimes: Arc::from([Handle::current()]), _running: Vec::new() });
        }

        let count = (cores / CORES_PER_THREAD).max(1);
        let mut runtimes = Vec::new();
        let mut running = Vec::new();
        for at in 0..count {
            let runtime = Builder::new_current_thread().enable_all().thread_name("scrape-read").build()?;
            let (end, ended) = oneshot::channel();
            runtimes.push(runtime.handle().clone());
            running.push(end);
            thread::Builder::new().name(format!("scrape-{at}")).spawn(move || {
                // The error means that the sender was dropped, which is the signal to stop.
                let _ = runtime.block_on(ended);
            })?;
        }
        Ok(Self { runtimes: runtimes.into(), _running: running })
    }

    pub(crate) fn runtimes(&self) -> Arc<[Handle]> {
        Arc::clone(&self.runtimes)
    }
}
