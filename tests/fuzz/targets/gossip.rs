//! Fuzzes the gossip datagram filter. Arbitrary bytes are rejected. A datagram that a member sealed is accepted exactly
//! once, and never after it was modified. No state is stored for unknown nodes.
#![no_main]

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use arbitrary::Arbitrary;
use libfuzzer_sys::fuzz_target;
use pharos_gossip::metrics::GossipMetrics;
use pharos_gossip::{DatagramFilter, Keys, Sealer, Secrets};
use pharos_model::NodeId;
use pharos_rpc::identity::PeerMembership;

const CLUSTER: &str = "00000000000000000000000000000001";
const HERE: NodeId = NodeId(1);
const MEMBERS: [NodeId; 3] = [HERE, NodeId(2), NodeId(3)];

static METRICS: LazyLock<GossipMetrics> =
    LazyLock::new(|| GossipMetrics::register(&prometheus::Registry::new()).expect("a registry of its own"));

#[derive(Arbitrary, Debug)]
enum Datagram {
    Raw(Vec<u8>),
    Sealed { node: u8, process: u8, message: Vec<u8>, repeat: bool },
    Changed { node: u8, message: Vec<u8>, at: u16, bits: u8 },
    Cut { node: u8, message: Vec<u8>, len: u16 },
}

fuzz_target!(|datagrams: Vec<Datagram>| {
    let keys = || Keys::new(&Secrets::none(), CLUSTER);
    let members = |node| match MEMBERS.contains(&node) {
        true => PeerMembership::Member { address: "127.0.0.1:1".to_owned() },
        false => PeerMembership::Unknown,
    };
    let mut filter = DatagramFilter::new(HERE, keys(), Arc::new(members), METRICS.clone());
    let from = SocketAddr::from(([127, 0, 0, 1], 9));
    // A new sealer restarts its sequence numbers, so each datagram gets its own process id.
    let mut process = 0_u64;
    for (second, datagram) in (1..).zip(datagrams) {
        let now = Duration::from_secs(second);
        let mut take = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            filter.take(&mut bytes, from, now).map(|opened| opened.message.into_owned())
        };
        let mut seal = |node: NodeId, drawn: u8, message: &[u8]| {
            process += 1;
            Sealer::new(node, process << 8 | u64::from(drawn), &keys()).seal(message)
        };
        match datagram {
            Datagram::Raw(bytes) => assert_eq!(take(&bytes), None),
            Datagram::Sealed { node, process, message, repeat } => {
                let node = NodeId(node.into());
                let Some(bytes) = seal(node, process, &message) else { continue };
                let expected = (MEMBERS.contains(&node) && node != HERE).then_some(message);
                assert_eq!(take(&bytes), expected);
                if repeat {
                    assert_eq!(take(&bytes), None);
                }
            }
            Datagram::Changed { node, message, at, bits } => {
                let Some(mut bytes) = seal(NodeId(node.into()), 0, &message) else { continue };
                let at = usize::from(at) % bytes.len();
                bytes[at] ^= bits.max(1);
                assert_eq!(take(&bytes), None);
            }
            Datagram::Cut { node, message, len } => {
                let Some(bytes) = seal(NodeId(node.into()), 0, &message) else { continue };
                assert_eq!(take(&bytes[..usize::from(len) % bytes.len()]), None);
            }
        }
    }
});
