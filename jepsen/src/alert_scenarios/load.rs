//! Client load that runs in the background of a trouble or causes it. Responses are ignored.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, encode};
use crate::env::Endpoint;
use crate::history::Sample;
use crate::workload::SampleClock;

/// A query that costs a node several tenths of a second and several megabytes.
const COSTLY_QUERY: &str = "max_over_time(sort(jepsen_steady @ end() + time())[1d:1s])";
/// The number of series in a write, enough for every partition to get some.
const SERIES: u32 = 40;
/// The number of samples per series in a flood write.
const FLOOD_SAMPLES: i64 = 500;
/// The hours of sample time that [`Load::Hurried`] covers, and the real time in which it does so. That time is longer
/// than any trouble.
const HURRIED: (f64, Duration) = (12.0, Duration::from_secs(480));
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// A few samples with current timestamps.
    Steady,
    /// Like `Steady`, but timestamps start hours ago and advance quickly, so that there is always a block to seal.
    Hurried,
    /// Samples that are a day old.
    Late,
    /// New series in every write.
    NewSeries,
    /// Large writes from this many clients.
    Flood(usize),
    /// Expensive queries from this many clients.
    Queries(usize),
}

impl Load {
    /// Starts the load, which runs until the returned set is dropped. Clients use the nodes in round-robin order.
    pub(super) fn start(self, client: &Client, nodes: &[Endpoint]) -> JoinSet<()> {
        let clients = if let Self::Flood(clients) | Self::Queries(clients) = self { clients } else { 1 };
        (0..clients).map(|_| self.run_query(client.clone(), nodes.to_vec())).collect()
    }

    async fn run_query(self, client: Client, nodes: Vec<Endpoint>) {
        let (hours, within) = HURRIED;
        let clock = SampleClock::new(if self == Self::Hurried { hours } else { 0.0 }, within);
        // The body is encoded only once, because a repeated write still goes through the WAL.
        let flood = matches!(self, Self::Flood(_)).then(|| body("jepsen_flood", 0, clock.now_ms(), FLOOD_SAMPLES));
        for (turn, Endpoint { api, .. }) in (0..).zip(nodes.iter().cycle()) {
            let now_ms = clock.now_ms();
            let write = match self {
                Self::Steady | Self::Hurried => Some(body("jepsen_steady", 0, now_ms, 1)),
                Self::Late => Some(body("jepsen_steady", 0, now_ms - DAY_MS, 1)),
                Self::NewSeries => Some(body("jepsen_new", turn, now_ms, 1)),
                Self::Flood(_) => flood.clone(),
                Self::Queries(_) => None,
            };
            match write {
                Some(body) => drop(client.write(api, body).await),
                None => drop(client.query(api, COSTLY_QUERY, now_ms).await),
            }
            sleep(self.pause()).await;
        }
    }

    fn pause(self) -> Duration {
        Duration::from_millis(if matches!(self, Self::Flood(_) | Self::Queries(_)) { 20 } else { 200 })
    }
}

/// Encodes a write with `samples` samples per series, one millisecond apart.
fn body(metric: &str, writer: u32, until_ms: i64, samples: i64) -> bytes::Bytes {
    // Values are hard to compress, and identical for all senders.
    let value = |series: u32, ts_ms: i64| fastrand::Rng::with_seed(u64::from(series) << 48 | ts_ms as u64).i64(..);
    let times = until_ms + 1 - samples..=until_ms;
    let of_series = |series| times.clone().map(move |ts_ms| Sample { series, ts_ms, value: value(series, ts_ms) });
    encode(metric, writer, &(0..SERIES).flat_map(of_series).collect::<Vec<_>>())
}
