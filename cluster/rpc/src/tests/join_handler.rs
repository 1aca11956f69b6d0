//! Tests of probing and joining, which happen before a node is in a cluster.

use super::super::connect::open;
use super::super::executor::RunOn;
use super::super::probe::ProbeError;
use super::super::wire;
use super::super::wire::door_client::DoorClient;
use super::*;

fn fresh(node: NodeId) -> Introduction {
    Introduction {
        process: 10,
        name: "main".to_owned(),
        node,
        address: format!("127.0.0.1:{}", node.0),
        initial_nodes: vec!["127.0.0.1:1".to_owned(), "127.0.0.1:2".to_owned()],
        cluster: None,
        members: Vec::new(),
        removed: Vec::new(),
        revision: 0,
        configuration: None,
    }
}

/// Returns a node that is not in a cluster, and a node that is serving.
async fn outsider(book: &AddressBook) -> (Network, TestNode) {
    (Network::new(setup(NodeId(1), book, &Registry::new())).expect("a network"), TestNode::start(NodeId(2), book).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fresh_node_learns_who_is_there_and_is_taken_in() {
    let (outsider, two) = outsider(&AddressBook::default()).await;
    let outsider = Arc::new(outsider);
    // Probe from a spawned task, as real nodes do.
    let probe = tokio::spawn({
        let outsider = Arc::clone(&outsider);
        let address = two.address.clone();
        async move { outsider.probe(&address, &fresh(NodeId(1))).await }
    });
    assert_eq!(probe.await.expect("no panic"), Ok(two.script.introduction()));
    let admitted = outsider.request_join(&two.address, &fresh(NodeId(1)), "zone a".into(), TIMEOUT).await;
    assert_eq!(admitted, Ok("0000000000000001 of main".into()));
    let refused = outsider.request_join(&two.address, &fresh(NodeId(1)), "no".into(), TIMEOUT).await;
    assert_eq!(refused, Err(ProbeError::Refused { address: two.address.clone(), reason: "no room".to_owned() }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_belong_is_probed_but_not_taken_in() {
    let book = AddressBook::default();
    let (outsider, two) = outsider(&book).await;
    let other = Introduction { name: "test".to_owned(), ..fresh(NodeId(1)) };
    assert_eq!(outsider.probe(&two.address, &other).await.expect("it says who it is").name, "main");
    let refused = outsider.request_join(&two.address, &other, Bytes::new(), TIMEOUT).await.expect_err("refused");
    assert!(refused.to_string().contains("in cluster `main`, the caller in cluster `test`"), "{refused}");
    book.put(NodeId(1), PeerMembership::Removed);
    let refused =
        outsider.request_join(&two.address, &fresh(NodeId(1)), Bytes::new(), TIMEOUT).await.expect_err("refused");
    assert!(refused.to_string().contains("was removed"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_there_is_silence_and_not_a_refusal() {
    let (outsider, two) = outsider(&AddressBook::default()).await;
    two.network.close().await;
    let silent = outsider.probe(&two.address, &fresh(NodeId(1))).await;
    assert!(matches!(silent, Err(ProbeError::Unreachable { .. })), "{silent:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn probes_of_non_members_must_be_small_and_in_a_known_version() {
    let (outsider, two) = outsider(&AddressBook::default()).await;
    let call = async |request: wire::Introduction| {
        let opened = open(&outsider.shared, &two.address, RunOn::OwnTask).await.expect("a connection");
        let mut join_handler = DoorClient::new(opened.channel);
        tokio::select! {
            response = join_handler.probe(request) => response.map(drop),
            reason = opened.driver => panic!("{reason}"),
        }
    };
    let newer =
        wire::Introduction { protocol_min: 999, protocol_max: 999, ..fresh(NodeId(1)).to_wire(Versions::default()) };
    let refused = call(newer).await.expect_err("another version");
    assert!(refused.message().contains("versions 999 to 999"), "{refused}");
    let large = wire::Introduction {
        initial_nodes: vec!["x".repeat(300 << 10)],
        ..fresh(NodeId(1)).to_wire(Versions::default())
    };
    assert_eq!(call(large).await.expect_err("too large").code(), tonic::Code::OutOfRange);
    call(fresh(NodeId(1)).to_wire(Versions::default())).await.expect("a good one");
}
