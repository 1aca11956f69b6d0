//! What a process sees of its machine: the clock, the disk, the network and the object stores.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_fs::FileSystem;
use pharos_fs::sim::Sim;
use pharos_http_client::SimulatedServers;
use pharos_model::{Clock, TimestampMs};
use pharos_replica::host::Host;
use pharos_rpc::transport::Transport;
use pharos_storage::object::{Bucket, ObjectMetrics, UrlError};
use pharos_wal::LogOptions;
use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::network::{Interface, Link, Network};
use crate::store::{Client, Stores};

/// The wall-clock time at which every run begins. It is a multiple of all block widths.
pub(crate) const BEGAN_MS: TimestampMs = 1_800_000_000_000;

/// The parts of the simulation that all machines share.
#[derive(Clone, Debug)]
pub(crate) struct World {
    pub clock: Arc<SimClock>,
    pub network: Network,
    pub stores: Arc<Stores>,
    pub random: Arc<Mutex<fastrand::Rng>>,
    pub lacks_safeguards: bool,
    pub servers: Option<Arc<dyn SimulatedServers>>,
}

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        let clock = Arc::new(SimClock { began: Instant::now(), ahead: Mutex::default(), runtime: Handle::current() });
        let random = Arc::new(Mutex::new(fastrand::Rng::with_seed(seed)));
        Self {
            clock,
            network: Network::default(),
            stores: Arc::default(),
            random,
            lacks_safeguards: false,
            servers: None,
        }
    }

    pub(crate) fn draw(&self) -> u64 {
        self.random.lock().u64(..)
    }
}

#[derive(Debug)]
pub(crate) struct SimClock {
    began: Instant,
    /// How far the clocks of all machines are ahead of the true time.
    ahead: Mutex<Duration>,
    runtime: Handle,
}

impl SimClock {
    pub(crate) fn set_ahead(&self, ahead: Duration) {
        *self.ahead.lock() = ahead;
    }

    pub(crate) fn true_ms(&self) -> TimestampMs {
        BEGAN_MS + self.monotonic().as_millis() as i64
    }
}

impl Clock for SimClock {
    fn now_ms(&self) -> TimestampMs {
        self.true_ms() + self.ahead.lock().as_millis() as i64
    }

    fn monotonic(&self) -> Duration {
        // The threads of the WAL are outside the runtime, where tokio would return the real time.
        let _entered = self.runtime.enter();
        self.began.elapsed()
    }
}

/// The host of one process.
#[derive(Debug)]
pub(crate) struct SimHost {
    pub world: World,
    pub disk: Sim,
    pub link: watch::Sender<Link>,
}

impl SimHost {
    pub(crate) fn new(world: &World, disk: &Sim) -> Arc<Self> {
        disk.set_latency(Duration::ZERO, Duration::from_millis(3), world.draw());
        Arc::new(Self { world: world.clone(), disk: disk.clone(), link: watch::Sender::new(Link::Up) })
    }
}

impl Host for SimHost {
    fn files(&self) -> Arc<dyn FileSystem> {
        Arc::new(self.disk.clone())
    }

    /// Segments are filled when they are created, and copied at each crash, so they are small.
    fn wal_options(&self) -> LogOptions {
        let segment_bytes = 320 << 10;
        LogOptions {
            segment_bytes,
            first_segment_bytes: segment_bytes,
            record_bytes_max: 80 << 10,
            ..LogOptions::default()
        }
    }

    fn open_bucket(&self, url: &str, metrics: ObjectMetrics) -> Result<Bucket, UrlError> {
        let World { stores, random, .. } = self.world.clone();
        let client = Client { objects: stores.objects(url), stores, link: self.link.subscribe(), random };
        Ok(Bucket::new(Arc::new(client), "", metrics))
    }

    fn transport(&self) -> Arc<dyn Transport> {
        let runtime = self.world.clock.runtime.clone();
        Arc::new(Interface { network: self.world.network.clone(), link: self.link.subscribe(), runtime })
    }

    fn bind_gossip(&self, _: &str) -> io::Result<Option<UdpSocket>> {
        Ok(None)
    }

    fn random_u64(&self) -> Result<u64, getrandom::Error> {
        Ok(self.world.draw())
    }

    fn http_servers(&self) -> Option<Arc<dyn SimulatedServers>> {
        self.world.servers.clone()
    }

    fn has_own_process(&self) -> bool {
        false
    }

    fn closes_adopted_blocks(&self) -> bool {
        !self.world.lacks_safeguards
    }
}
