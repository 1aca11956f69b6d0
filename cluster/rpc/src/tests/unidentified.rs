//! Tests with unauthenticated peers: mismatched nodes, garbage and connection floods.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request, Status};

use super::super::connect::open;
use super::super::executor::RunOn;
use super::super::wire::peer_client::PeerClient;
use super::super::wire::{Caller, DownloadQuestion, put_caller};
use super::*;
use crate::transport::memory::Memory;

/// Calls node 2 from a node whose options `change` has modified, and returns the error text.
async fn rejection(change: impl FnOnce(&mut NetworkOptions), cluster_id: &str) -> String {
    let book = AddressBook::default();
    let two = TestNode::start(NodeId(2), &book).await;
    let mut setup = setup(NodeId(1), &book, &Registry::new());
    change(&mut setup);
    let network = Network::new(setup).expect("a network");
    network.set_cluster_id(cluster_id);
    let refused = reason(network.call(NodeId(2), ECHO, Bytes::new(), TIMEOUT).await.expect_err("refused"));
    assert_eq!(two.metric("pharos_rpc_calls_total", &[("direction", "served")]), 0.0);
    assert!(two.metric("pharos_rpc_refused_total", &[]) >= 1.0);
    assert!(two.network.since_last_message(NodeId(1)).is_none());
    refused
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_is_rejected_with_the_reason() {
    let refused = rejection(|setup| setup.cluster = "test".to_owned(), CLUSTER_ID).await;
    assert!(
        refused.contains("in cluster `main`, the caller in cluster `test`: check their cluster names"),
        "{refused}"
    );
    let refused = rejection(|_| (), "bad").await;
    assert!(refused.contains("two clusters of one name"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_error_for_a_removed_node_explains_how_to_rejoin() {
    let others = AddressBook::default();
    let book = AddressBook::default();
    let two = TestNode::start(NodeId(2), &book).await;
    others.member(NodeId(2), &two.address);
    book.put(NodeId(1), PeerMembership::Removed);
    let network = Network::new(setup(NodeId(1), &others, &Registry::new())).expect("a network");
    network.set_cluster_id(CLUSTER_ID);
    let refused = reason(network.call(NodeId(2), ECHO, Bytes::new(), TIMEOUT).await.expect_err("refused"));
    assert!(refused.contains("was removed from the cluster: start it with another, empty storage path"), "{refused}");
    assert_eq!(two.metric("pharos_rpc_refused_total", &[("reason", "removed")]), 1.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_has_the_address_of_another_is_not_taken_for_it() {
    let book = AddressBook::default();
    let one = TestNode::start(NodeId(1), &book).await;
    let two = TestNode::start(NodeId(2), &book).await;
    book.member(NodeId(3), &two.address);
    let refused = reason(one.call(NodeId(3), ECHO, "").await.expect_err("refused"));
    assert!(refused.contains("is for node 0000000000000003, but this is node 0000000000000002"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_outside_any_cluster_neither_calls_nor_serves() {
    let book = AddressBook::default();
    let one = TestNode::start(NodeId(1), &book).await;
    let outside = Network::new(setup(NodeId(2), &book, &Registry::new())).expect("a network");
    let script = Arc::new(Script::default());
    let address = outside.serve("127.0.0.1:0", script.clone(), script).await.expect("a free port");
    book.member(NodeId(2), &address);
    let refused = reason(one.call(NodeId(2), ECHO, "").await.expect_err("refused"));
    assert!(refused.contains("is in no cluster yet: try again"), "{refused}");
    let cannot = reason(outside.call(NodeId(1), ECHO, Bytes::new(), TIMEOUT).await.expect_err("not yet"));
    assert!(cannot.contains("this node is in no cluster yet"), "{cannot}");
    outside.set_cluster_id(CLUSTER_ID);
    one.reaches(NodeId(2)).await;
    while outside.call(NodeId(1), ECHO, Bytes::new(), TIMEOUT).await.is_err() {
        tokio::task::yield_now().await;
    }
}

/// Requests a download with the given caller metadata, bypassing the regular client, and returns the error status.
async fn send_request(from: &TestNode, to: &str, caller: Option<Caller>) -> Status {
    let opened = open(&from.network.shared, to, RunOn::OwnTask).await.expect("a connection");
    let mut request = Request::new(DownloadQuestion { method: SOURCE.0.into(), header: Bytes::from(vec![9; 8]) });
    if let Some(caller) = caller {
        put_caller(&caller, request.metadata_mut());
    }
    let mut client = PeerClient::new(opened.channel);
    tokio::select! {
        response = client.download(request) => response.map(drop).expect_err("refused"),
        reason = opened.driver => panic!("{reason}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_speaks_another_version_or_does_not_say_who_it_is_is_refused_unread() {
    let book = AddressBook::default();
    let one = TestNode::start(NodeId(1), &book).await;
    let two = TestNode::start(NodeId(2), &book).await;
    let caller = one.network.shared.identity.caller(NodeId(2)).expect("in a cluster");
    let protocol_min = caller.protocol_max + 1;
    let protocol_max = caller.protocol_max + 2;
    let newer = Caller { protocol_min, protocol_max, ..caller };
    let refused = send_request(&one, &two.address, Some(newer)).await;
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains(&format!("versions {protocol_min} to {protocol_max}")), "{refused}");
    assert!(refused.message().contains("upgrade the older one"), "{refused}");
    let refused = send_request(&one, &two.address, None).await;
    assert!(refused.message().contains("does not identify the sending node"), "{refused}");
    assert_eq!(two.script.begun.load(Ordering::SeqCst), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_of_every_kind_disturbs_nobody() {
    let book = AddressBook::default();
    let one = TestNode::start(NodeId(1), &book).await;
    let two = TestNode::start(NodeId(2), &book).await;
    let mut random = fastrand::Rng::with_seed(3);
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for n in 0..300 {
        let mut stream = TcpStream::connect(&two.address).await.expect("the port is open");
        let length = random.usize(1..4000);
        let garbage: Vec<u8> = std::iter::repeat_with(|| random.u8(..)).take(length).collect();
        let begin: &[u8] = match n % 3 {
            0 => b"",
            1 => preface,
            _ => b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n",
        };
        // The server may close the connection before everything is written.
        let _ = stream.write_all(&[begin, &garbage].concat()).await;
        if n % 2 == 0 {
            let _ = stream.shutdown().await;
        }
        one.call(NodeId(2), ECHO, "well?").await.expect("garbage on other connections is not ours");
    }
    // The last connections may not have been accepted yet.
    until("all are dropped", || two.metric("pharos_rpc_connections_dropped_total", &[]) >= 300.0).await;
    until("nobody is left", || two.metric("pharos_rpc_strangers", &[]) == 0.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flood_of_silent_connections_pushes_out_its_own() {
    let book = AddressBook::default();
    let narrow = |setup: &mut NetworkOptions| {
        setup.options.unidentified_max = 8;
        setup.options.introduction_timeout = Duration::from_secs(3600);
    };
    let one = TestNode::start(NodeId(1), &book).await;
    let two = TestNode::start_with(NodeId(2), &book, "127.0.0.1:0", narrow).await;
    let three = TestNode::start(NodeId(3), &book).await;
    one.reaches(NodeId(2)).await;
    let mut flood = Vec::new();
    for _ in 0..100 {
        flood.push(TcpStream::connect(&two.address).await.expect("the port is open"));
    }
    until("all but the last are pushed out", || {
        two.metric("pharos_rpc_connections_dropped_total", &[("reason", "pushed_out")]) == 92.0
    })
    .await;
    assert_eq!(two.metric("pharos_rpc_strangers", &[]), 8.0);
    // Identified connections are not evicted, and new nodes can still connect.
    one.call(NodeId(2), ECHO, "still here").await.expect("not pushed out");
    three.reaches(NodeId(2)).await;
    // The oldest connection was closed, so reading from it reaches the end of the stream.
    let _ = flood[0].read_to_end(&mut Vec::new()).await;
}

#[tokio::test(start_paused = true)]
async fn a_connection_on_which_nobody_says_who_it_is_is_closed() {
    let book = AddressBook::default();
    let memory = Memory::default();
    let two = memory.node(NodeId(2), &book, |_| ()).await;
    let began = tokio::time::Instant::now();
    let mut silent = memory.connect(&two.address).await.expect("it listens");
    let mut all = Vec::new();
    silent.read_to_end(&mut all).await.expect("closed in order");
    assert_eq!(began.elapsed(), RpcOptions::default().introduction_timeout);
    assert_eq!(two.metric("pharos_rpc_connections_dropped_total", &[("reason", "silent")]), 1.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_are_bounded() {
    let book = AddressBook::default();
    let few = |setup: &mut NetworkOptions| setup.options.connections_max = 2;
    let one = TestNode::start(NodeId(1), &book).await;
    let three = TestNode::start(NodeId(3), &book).await;
    let two = TestNode::start_with(NodeId(2), &book, "127.0.0.1:0", few).await;
    one.reaches(NodeId(2)).await;
    three.reaches(NodeId(2)).await;
    let mut third = TcpStream::connect(&two.address).await.expect("the port is open");
    let mut byte = [0];
    assert_eq!(third.read(&mut byte).await.unwrap_or(0), 0, "closed at once");
    assert_eq!(two.metric("pharos_rpc_connections_dropped_total", &[("reason", "too_many")]), 1.0);
    one.call(NodeId(2), ECHO, "").await.expect("those that are open stay");
}
