//! Grows a simulated cluster to eight partitions per node, and counts the calls between nodes that its writes and reads
//! cause. `PHAROS_SIM_NODES` sets the number of nodes. ADR 3 has the results.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use pharos_model::PartitionId;
use pharos_watch::Latest;

use super::cluster::SimCluster;
use super::host::SimHost;
use crate::determinism::Running;
use crate::leader_router::{OnUnknownOutcome, SendOptions};
use crate::member::Member;

const NODES: usize = 4;
const PARTITIONS_PER_NODE: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(4);
/// Simulated time for which each kind of request is counted. It is a multiple of the periods of all background calls.
const WINDOW: Duration = Duration::from_secs(6);
const CONVERGENCE_MAX: Duration = Duration::from_secs(900);
/// Number of requests in a window, for requests that use one partition and those that use all.
const NARROW_REQUESTS: usize = 60;
const WIDE_REQUESTS: usize = 10;

#[derive(Clone, Copy, Debug)]
enum Request {
    WriteOne,
    WriteAll,
    ReadOne,
    /// Each node gets the read indexes of the partitions that it leads, as the workers of a query do.
    ReadAll,
}

struct Scale {
    cluster: SimCluster,
    partitions: u16,
}

impl Scale {
    fn run_for(&mut self, time: Duration) {
        let until = self.cluster.now() + time;
        while self.cluster.now() < until {
            self.cluster.step();
        }
    }

    /// Returns how long it took.
    fn converge(&mut self) -> Duration {
        let began = self.cluster.now();
        let has_preferred_leaders = |host: SimHost| {
            let Some(member) = host.member() else { return false };
            let placement = member.node().meta().topology().latest().placement.clone();
            let preferred =
                (0..).map(PartitionId).zip(placement).filter(|(_, it)| it.replicas[0] == member.node().node_id());
            preferred.map(|(partition, _)| partition).collect::<BTreeSet<_>>() == led(&member)
        };
        loop {
            let blocker = self.cluster.convergence_blocker();
            if blocker.is_none() && self.cluster.present().into_iter().all(has_preferred_leaders) {
                return self.cluster.now() - began;
            }
            assert!(self.cluster.now() < began + CONVERGENCE_MAX, "{blocker:?}");
            self.run_for(Duration::from_secs(1));
        }
    }

    /// Returns the sum of a metric on each node, over its series that have the label value `with` if that is given.
    fn metric(&self, name: &str, with: Option<&str>) -> Vec<f64> {
        let of_host = |host: &SimHost| {
            let families = host.0.state.lock().rpc_metrics.gather();
            let series = families.iter().filter(|family| family.name() == name).flat_map(|family| family.get_metric());
            let series =
                series.filter(|it| with.is_none_or(|with| it.get_label().iter().any(|label| label.value() == with)));
            series.map(|it| it.get_counter().get_value() + it.get_gauge().get_value()).sum()
        };
        self.cluster.sim_hosts.iter().map(of_host).collect()
    }

    /// Returns the calls that each node sends during one window.
    fn count_calls(&mut self) -> Vec<f64> {
        let before = self.metric("pharos_rpc_calls_total", Some("sent"));
        self.run_for(WINDOW);
        self.metric("pharos_rpc_calls_total", Some("sent"))
            .iter()
            .zip(before)
            .map(|(now, before)| now - before)
            .collect()
    }

    /// Sends requests for one window. Returns the calls per request, beyond the `idle` calls of a window.
    fn calls_per_request(&mut self, request: Request, idle: f64) -> f64 {
        let (hosts, requests) = match request {
            Request::WriteOne | Request::ReadOne => (self.cluster.sim_hosts.len(), NARROW_REQUESTS),
            Request::WriteAll => (1, WIDE_REQUESTS),
            Request::ReadAll => (self.cluster.sim_hosts.len(), WIDE_REQUESTS),
        };
        let done = Arc::new(AtomicUsize::new(0));
        let partitions = self.partitions;
        for (at, host) in self.cluster.sim_hosts.iter().enumerate().take(hosts) {
            let done = Arc::clone(&done);
            let mut random = fastrand::Rng::with_seed(at as u64);
            let job = move |member: Arc<Member>| async move {
                for _ in 0..requests {
                    send(&member, request, partitions, &mut random).await;
                    done.fetch_add(1, Ordering::SeqCst);
                }
            };
            host.0.state.lock().job = Some(Box::new(|member| job(member).boxed_local()));
        }
        let calls = self.count_calls().iter().sum::<f64>() - idle;
        assert_eq!(done.load(Ordering::SeqCst), hosts * requests, "{request:?}");
        let are_one_request = if matches!(request, Request::ReadAll) { hosts } else { 1 };
        calls / (hosts * requests / are_one_request) as f64
    }
}

fn led(member: &Member) -> BTreeSet<PartitionId> {
    let mut partitions = member.node().replicas();
    partitions.retain(|partition| member.node().replica(*partition).is_some_and(|group| group.status().is_leader));
    partitions
}

async fn send(member: &Member, request: Request, partitions: u16, random: &mut fastrand::Rng) {
    let node = member.node();
    let led = led(member);
    let sending = SendOptions { linger: Duration::ZERO, timeout: TIMEOUT, repeat: OnUnknownOutcome::Retry };
    let command = Bytes::copy_from_slice(&random.u64(..).to_le_bytes());
    let write = |partition| node.propose(PartitionId(partition), command.clone(), sending);
    let read = |partitions: Vec<PartitionId>| async move {
        // A query also reads the metadata, for the manifests.
        let (indexes, topology) = tokio::join!(node.read_indexes(partitions, TIMEOUT), node.meta().read_topology());
        assert!(topology.is_ok() && indexes.values().all(Result::is_ok), "{indexes:?}");
    };
    match request {
        Request::WriteOne => drop(write(random.u16(..partitions)).await.unwrap()),
        Request::WriteAll => {
            let outbox = node.outbox();
            let generation = |at| node.meta().topology().latest().placement[usize::from(at)].generation;
            let write = |at| outbox.propose_in(PartitionId(at), generation(at), command.clone(), sending);
            assert!(join_all((0..partitions).map(write)).await.iter().all(Result::is_ok));
        }
        Request::ReadOne => read(random.choice(led).into_iter().collect()).await,
        Request::ReadAll => read(led.into_iter().collect()).await,
    }
}

#[test]
fn calls_grow_with_the_partitions_of_a_request_and_not_with_the_cluster() {
    let nodes = std::env::var("PHAROS_SIM_NODES").map_or(NODES, |nodes| nodes.parse().expect("a number"));
    let _running = Running::with_seed(1);
    let partitions = (nodes * PARTITIONS_PER_NODE) as u16;
    let mut scale = Scale { cluster: SimCluster::new(1, nodes, 1), partitions };
    scale.cluster.works.send_replace(false);
    println!("{nodes} nodes have formed a cluster in {:?}", scale.converge());
    scale.cluster.grow(partitions - 1);
    println!("it has grown to {partitions} partitions in {:?}", scale.converge());
    scale.run_for(WINDOW);

    let mut idle = scale.count_calls();
    idle.sort_by(f64::total_cmp);
    let mut connections = scale.metric("pharos_rpc_connections", Some("out"));
    connections.sort_by(f64::total_cmp);
    let per_second = |at: usize| idle[at] / WINDOW.as_secs_f64();
    println!("idle calls per second and node: median {:.0}, most {:.0}", per_second(nodes / 2), per_second(nodes - 1));
    println!("outgoing connections per node: median {}, most {}", connections[nodes / 2], connections[nodes - 1]);
    let all = f64::from(partitions);
    for (request, bound) in [
        (Request::WriteOne, 6.0),
        (Request::ReadOne, 8.0),
        (Request::WriteAll, 6.0 * all),
        (Request::ReadAll, 3.0 * all),
    ] {
        let calls = scale.calls_per_request(request, idle.iter().sum());
        println!("{request:?}: {calls:.1} calls per request");
        assert!(calls > 0.0 && calls <= bound, "{request:?}");
    }
    assert_eq!(scale.cluster.history().violations, [""; 0]);
}
