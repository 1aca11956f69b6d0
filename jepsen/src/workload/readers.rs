//! The reads during a run, and the final read of all data.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use futures::future::join_all;

use super::pace::Pace;
use super::{Family, Shared, count_query, read_query};
use crate::client::Reading;
use crate::env::Endpoint;
use crate::history::{Action, Count, EventDetails, Kind, QueryPath, Read, Sample, Samples};

/// The time range of a read during the run.
const RECENT: Duration = Duration::from_secs(20);
/// The time range of each final read.
const SLICE: Duration = Duration::from_secs(60);
/// An upper bound on how far timestamps run ahead of the clock when samples are written in quick succession.
pub(crate) const AHEAD_MS: i64 = 5_000;
/// The interval of the simulated load balancer's readiness checks. It is a fraction of the nodes' shutdown delay.
const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// The maximum number of attempts for each final read.
const LAST_ATTEMPTS_MAX: usize = 20;
const LAST_PAUSE: Duration = Duration::from_millis(500);

/// Repeatedly reads the newest samples of a random writer from any node, and retries on the next node after a failure.
pub async fn read_until_stopped(writers: Vec<(Family, u32)>, rate: f64, mut rng: fastrand::Rng, shared: Shared) {
    let mut pace = Pace::new(rate, shared.stop.clone());
    let mut process = shared.processes.next();
    while !writers.is_empty() && pace.turn().await {
        let (family, writer) = writers[rng.usize(..writers.len())];
        let now_ms = shared.clock.now_ms();
        let from_ms = now_ms - shared.clock.of(RECENT);
        let to_ms = now_ms + AHEAD_MS;
        let wanted = Read { writer, from_ms, to_ms, ..Read::default() };
        let call = QueryRequest::begin(QueryPath::Retried, &shared);
        let mut responded = false;
        for endpoint in shared.endpoints_from_any(&mut rng) {
            responded = read(process, family, wanted.clone(), &endpoint, &shared).await;
            if responded {
                break;
            }
            process = shared.processes.next();
        }
        call.end(responded, &shared);
    }
}

/// A query as its user sees it, including any retries.
struct QueryRequest {
    process: u32,
    path: QueryPath,
}

impl QueryRequest {
    fn begin(path: QueryPath, shared: &Shared) -> Self {
        let process = shared.processes.next();
        shared.recorder.record(process, Kind::Invoke, Action::Ask(path), EventDetails::default());
        Self { process, path }
    }

    fn end(self, responded: bool, shared: &Shared) {
        let kind = if responded { Kind::Ok } else { Kind::Info };
        shared.recorder.record(self.process, kind, Action::Ask(self.path), EventDetails::default());
    }
}

/// Reads all written data from every node. Returns false if any read failed in all its attempts.
pub async fn read_everything(writers: &[(Family, u32)], shared: &Shared) -> bool {
    let end_ms = shared.clock.now_ms() + AHEAD_MS;
    let endpoints = shared.endpoints.borrow().clone();
    let mut complete = true;
    for endpoint in &endpoints {
        for &(family, writer) in writers {
            let mut from_ms = shared.clock.since_ms() - 1;
            while from_ms < end_ms {
                let to_ms = end_ms.min(from_ms + shared.clock.of(SLICE));
                let wanted = Read { writer, from_ms, to_ms, ..Read::default() };
                complete &= read_patiently(family, &wanted, endpoint, shared).await;
                from_ms = to_ms;
            }
        }
    }
    complete
}

async fn read_patiently(family: Family, wanted: &Read, endpoint: &Endpoint, shared: &Shared) -> bool {
    for _ in 0..LAST_ATTEMPTS_MAX {
        if read(shared.processes.next(), family, wanted.clone(), endpoint, shared).await {
            return true;
        }
        tokio::time::sleep(LAST_PAUSE).await;
    }
    false
}

/// Performs and records one read. Returns false if it failed.
async fn read(process: u32, family: Family, wanted: Read, endpoint: &Endpoint, shared: &Shared) -> bool {
    let action = |read: Read| match family {
        Family::Set => Action::ReadSet(read),
        Family::Append => Action::ReadList(read),
    };
    shared.recorder.record(process, Kind::Invoke, action(wanted.clone()), EventDetails::node(&endpoint.node));
    let query = read_query(family, wanted.writer, wanted.to_ms - wanted.from_ms);
    let response = shared.client.query(&endpoint.api, &query, wanted.to_ms).await.and_then(Reading::into_samples);
    let done = response.is_ok();
    let (kind, read, error) = match response {
        Ok((samples, flagged)) => (Kind::Ok, Read { samples: in_order(family, samples), flagged, ..wanted }, None),
        Err(error) => (Kind::Info, wanted, Some(error)),
    };
    shared.recorder.record(process, kind, action(read), EventDetails { node: Some(&endpoint.node), error });
    done
}

/// Converts samples to their form in a history. W-set samples are sorted into the order in which they were sent, so
/// that they form runs again.
pub(crate) fn in_order(family: Family, mut samples: Vec<Sample>) -> Samples {
    if family == Family::Set {
        samples.sort_unstable_by_key(|sample| (sample.ts_ms, sample.series));
    }
    samples.into_iter().collect()
}

/// Repeatedly counts all W-set samples on any node, and retries on the next node after a failure.
pub async fn count_until_stopped(rate: f64, mut rng: fastrand::Rng, shared: Shared) {
    let mut pace = Pace::new(rate, shared.stop.clone());
    let mut process = shared.processes.next();
    while pace.turn().await {
        let call = QueryRequest::begin(QueryPath::Retried, &shared);
        let mut responded = false;
        for endpoint in shared.endpoints_from_any(&mut rng) {
            responded = count(process, &endpoint, &shared).await;
            if responded {
                break;
            }
            process = shared.processes.next();
        }
        call.end(responded, &shared);
    }
}

/// Repeatedly counts all W-set samples on a node that was ready at its last check, without retries, as clients behind a
/// load balancer would.
pub async fn count_balanced_until_stopped(rate: f64, rng: fastrand::Rng, shared: Shared) {
    let ready = Mutex::default();
    tokio::select! {
        () = count_balanced(rate, rng, &ready, &shared) => {}
        never = look(&ready, &shared) => match never {},
    }
}

async fn count_balanced(rate: f64, mut rng: fastrand::Rng, ready: &Ready, shared: &Shared) {
    let mut pace = Pace::new(rate, shared.stop.clone());
    let mut process = shared.processes.next();
    while pace.turn().await {
        let mut endpoints = shared.endpoints.borrow().clone();
        endpoints.retain(|endpoint| lock(ready).contains(&endpoint.node));
        if endpoints.is_empty() {
            continue;
        }
        let endpoint = endpoints.swap_remove(rng.usize(..endpoints.len()));
        let call = QueryRequest::begin(QueryPath::Balanced, shared);
        let responded = count(process, &endpoint, shared).await;
        call.end(responded, shared);
        if !responded {
            process = shared.processes.next();
        }
    }
}

/// Polls the readiness of all nodes indefinitely.
async fn look(ready: &Ready, shared: &Shared) -> Infallible {
    loop {
        let endpoints = shared.endpoints.borrow().clone();
        join_all(endpoints.iter().map(|endpoint| look_at(endpoint, ready, shared))).await;
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

async fn look_at(endpoint: &Endpoint, ready: &Ready, shared: &Shared) {
    let is_ready = shared.client.ready(&endpoint.api).await;
    let mut ready = lock(ready);
    if is_ready {
        ready.insert(endpoint.node.clone());
    } else {
        ready.remove(&endpoint.node);
    }
}

/// The names of the nodes that were ready at their last check.
type Ready = Mutex<BTreeSet<String>>;

fn lock(ready: &Ready) -> MutexGuard<'_, BTreeSet<String>> {
    ready.lock().expect("nobody panics while holding it")
}

/// Performs and records one count. Returns false if it failed.
async fn count(process: u32, endpoint: &Endpoint, shared: &Shared) -> bool {
    let invoked = Action::Count(Count::default());
    shared.recorder.record(process, Kind::Invoke, invoked.clone(), EventDetails::node(&endpoint.node));
    let to_ms = shared.clock.now_ms() + AHEAD_MS;
    let query = count_query(to_ms - shared.clock.since_ms() + 1);
    let response = shared.client.query(&endpoint.api, &query, to_ms).await.and_then(Reading::into_count);
    let done = response.is_ok();
    let (kind, action, error) = match response {
        Ok((count, flagged)) => (Kind::Ok, Action::Count(Count { count: Some(count), flagged }), None),
        Err(error) => (Kind::Info, invoked, Some(error)),
    };
    shared.recorder.record(process, kind, action, EventDetails { node: Some(&endpoint.node), error });
    done
}
