//! What clients ask of nodes, before a trouble or as the trouble. Nobody looks at the answers.

use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::client::{Client, encode};
use crate::env::Endpoint;
use crate::history::Sample;
use crate::workload::SampleClock;

/// Takes a node some tenths of a second, and some megabytes.
const COSTLY_QUERY: &str = "max_over_time(sort(jepsen_steady @ end() + time())[1d:1s])";
/// Of an ordinary write: enough for all partitions to have some.
const SERIES: u32 = 40;
/// Of a write of a flood.
const FLOOD_SAMPLES: i64 = 500;
/// [`Load::Hurried`] goes through so many hours in this time, which is longer than any trouble.
const HURRIED: (f64, Duration) = (12.0, Duration::from_secs(480));
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Load {
    /// A few samples of the present.
    Steady,
    /// The same from hours ago, with a time that runs fast: there is always something to seal.
    Hurried,
    /// Samples of yesterday.
    Late,
    /// Other series each time.
    NewSeries,
    /// Large writes, by so many clients.
    Flood(usize),
    /// Costly queries, by so many clients.
    Queries(usize),
}

impl Load {
    /// Goes on until the set is dropped. Clients ask the nodes in turn.
    pub(super) fn start(self, client: &Client, nodes: &[Endpoint]) -> JoinSet<()> {
        let clients = if let Self::Flood(clients) | Self::Queries(clients) = self { clients } else { 1 };
        (0..clients).map(|_| self.ask(client.clone(), nodes.to_vec())).collect()
    }

    async fn ask(self, client: Client, nodes: Vec<Endpoint>) {
        let (hours, within) = HURRIED;
        let clock = SampleClock::new(if self == Self::Hurried { hours } else { 0.0 }, within);
        // Made once: what is sent again goes through the log again.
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

/// So many samples of each series, a millisecond apart.
fn body(metric: &str, writer: u32, until_ms: i64, samples: i64) -> bytes::Bytes {
    // Hard to compress, and the same whoever sends it.
    let value = |series: u32, ts_ms: i64| fastrand::Rng::with_seed(u64::from(series) << 48 | ts_ms as u64).i64(..);
    let times = until_ms + 1 - samples..=until_ms;
    let of_series = |series| times.clone().map(move |ts_ms| Sample { series, ts_ms, value: value(series, ts_ms) });
    encode(metric, writer, &(0..SERIES).flat_map(of_series).collect::<Vec<_>>())
}
