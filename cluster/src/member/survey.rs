//! Probes the peers of a node that bootstraps by the rules of [`crate::bootstrap::merging`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use pharos_rpc::Network;
use pharos_rpc::introduction::Introduction;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tracing::debug;

use crate::bootstrap::merging::Survey;

/// Maximum number of addresses in each of the two rounds of a survey.
pub(super) const ADDRESSES_MAX: usize = 64;
const LOOKUP_MAX: Duration = Duration::from_secs(2);

/// Probes `peers`, and then the members that they name. `me` is this node's introduction.
pub(super) async fn survey(network: &Network, me: &Introduction, peers: BTreeSet<String>) -> Survey {
    let mut queried = peers.clone();
    // One name may stand for several nodes, as that of a headless service in Kubernetes does.
    for peer in &peers {
        let Ok(Ok(addresses)) = timeout(LOOKUP_MAX, lookup_host(peer.clone())).await else { continue };
        let addresses: Vec<_> = addresses.collect();
        let is_one_of_several =
            |it: &&SocketAddr| addresses.iter().any(|other| other != *it && other.is_ipv4() == it.is_ipv4());
        queried.extend(addresses.iter().filter(is_one_of_several).map(ToString::to_string));
    }

    let mut responses = probe(network, me, queried).await;
    let is_silent = |peer: &String| *peer != me.address && responses.get(peer).is_some_and(Option::is_none);
    let silent = peers.into_iter().filter(is_silent).collect();

    // The list may name this node itself, under any name.
    let is_peer = |it: &Introduction| it.process != me.process && it.name == me.name;
    let named = responses.values().flatten().filter(|it| is_peer(it));
    let named = named.flat_map(|it| it.members.iter().map(|(_, address)| address).chain([&it.address]));
    let unqueried = named.filter(|address| !responses.contains_key(*address)).cloned().collect();
    responses.extend(probe(network, me, unqueried).await);

    // Members reach each other at their advertised addresses, so a response at another one is of no use.
    let usable = |(address, response): (String, Option<Introduction>)| {
        response.filter(|it| is_peer(it) && it.address == address)
    };
    Survey { responses: responses.into_iter().filter_map(usable).collect(), silent }
}

async fn probe(
    network: &Network,
    me: &Introduction,
    addresses: BTreeSet<String>,
) -> BTreeMap<String, Option<Introduction>> {
    let probe = |address: String| async move {
        let response = network.probe(&address, me).await;
        let response = response.inspect_err(|error| debug!(address, %error, "cannot probe a peer")).ok();
        (address, response)
    };
    let probes: Vec<_> = addresses.into_iter().take(ADDRESSES_MAX).map(probe).collect();
    join_all(probes).await.into_iter().collect()
}
