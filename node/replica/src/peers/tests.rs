use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::NodeId;
use pharos_rpc::peers::{ByteStream, CallError, Method, Peers, Service};
use serde::{Deserialize, Serialize};

use super::client::{self, DownloadError, RESPONSE_TIMEOUT};
use super::*;
use crate::{empty_message, peer_request, raw_message};

const CALLER: NodeId = NodeId(1);
const CALLED: NodeId = NodeId(2);

#[derive(Serialize, Deserialize)]
struct Add(u32);
peer_request!(Add: Call(Delete) -> u32);

struct Probe;
empty_message!(Probe);
peer_request!(Probe: Call(Import) -> Empty);

#[derive(Serialize, Deserialize)]
struct Store(String);
peer_request!(Store: Upload(Import) -> (String, usize));

struct Batch(Bytes);
raw_message!(Batch);
peer_request!(Batch: CallOrUpload(Alerts) -> (u64, usize));

#[derive(Serialize, Deserialize)]
struct Zeros(usize);
peer_request!(Zeros: Download(Find) -> Raw);

/// Passes requests to its own handlers, and records their kind, method and body or header.
#[derive(Debug, Default)]
struct Loopback {
    handlers: Handlers,
    sent: Mutex<Vec<(&'static str, u16, Bytes)>>,
}

#[async_trait]
impl Peers for Loopback {
    async fn call(&self, _: NodeId, method: Method, body: Bytes, _: Duration) -> Result<Bytes, CallError> {
        self.sent.lock().push(("call", method.0, body.clone()));
        self.handlers.call(CALLER, method, body).await
    }

    async fn upload(&self, _: NodeId, method: Method, header: Bytes, pieces: ByteStream) -> Result<Bytes, CallError> {
        self.sent.lock().push(("upload", method.0, header.clone()));
        self.handlers.upload(CALLER, method, header, pieces).await
    }

    async fn download(&self, _: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        self.sent.lock().push(("download", method.0, header.clone()));
        self.handlers.download(CALLER, method, header).await
    }

    fn keep_alive(&self, _: NodeId) {}

    fn since_last_message(&self, _: NodeId) -> Option<Duration> {
        None
    }
}

#[test]
fn the_docs_list_the_number_of_every_method() {
    let page = include_str!("../../../../docs/format/wire.md");
    let numbers = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(' ').next()?.parse().ok());
    let documented: BTreeSet<Method> = numbers.map(Method).filter(|method| *method >= Method::APPLICATION).collect();
    assert_eq!(documented, PeerMethod::ALL.iter().map(|method| method.number()).collect::<BTreeSet<_>>());
}

#[tokio::test]
async fn a_request_is_rejected_until_it_has_a_handler_and_then_reaches_the_newest_one() {
    let peers = Loopback::default();
    let add = async || client::call(&peers, CALLED, &Add(2), RESPONSE_TIMEOUT).await;
    assert_eq!(add().await, Err(rejected("it is starting")));
    for base in [10, 20] {
        peers.handlers.serve_call(&base, |base, Add(more)| async move { Ok(base + more) });
        assert_eq!(add().await, Ok(base + 2));
    }
    assert_eq!(peers.sent.lock()[0], ("call", 259, Bytes::from("2")));

    let unknown = peers.handlers.call(CALLER, Method(0xfff), Bytes::new()).await;
    assert_eq!(unknown, Err(rejected("method 0xfff is not known to this version")));
    let malformed = peers.handlers.call(CALLER, Method(259), Bytes::from("{")).await;
    assert!(malformed.unwrap_err().to_string().starts_with("cannot decode a message"));
}

#[tokio::test]
async fn a_call_and_an_upload_of_one_method_have_separate_handlers() {
    let peers = Loopback::default();
    peers.handlers.serve_call(&(), |(), Probe| async { Ok(Empty) });
    let store = async |bytes| client::upload(&peers, CALLED, &Store("a".to_owned()), vec![0; bytes].into()).await;
    assert!(client::call(&peers, CALLED, &Probe, RESPONSE_TIMEOUT).await.is_ok());
    assert_eq!(store(1).await, Err(rejected("it is starting")));
    assert_eq!(*peers.sent.lock(), [("call", 265, Bytes::new()), ("upload", 265, Bytes::from(r#""a""#))]);

    peers.handlers.serve_upload(600_000, &(), |(), Store(name), body| async move { Ok((name, body.len())) });
    assert_eq!(store(600_000).await, Ok(("a".to_owned(), 600_000)));
    assert_eq!(store(600_001).await, Err(rejected("a message between nodes exceeds 600000 bytes")));
}

#[tokio::test]
async fn a_request_that_is_too_large_for_a_call_is_uploaded() {
    let peers = Loopback::default();
    peers.handlers.serve_call_or_upload(2 << 20, &(), |(), from, Batch(body)| async move { Ok((from.0, body.len())) });
    for (bytes, kind, header_bytes) in [(1 << 20, "call", 1 << 20), ((1 << 20) + 1, "upload", 0)] {
        assert_eq!(client::call_or_upload(&peers, CALLED, &Batch(vec![0; bytes].into())).await, Ok((CALLER.0, bytes)));
        let sent = peers.sent.lock().pop().unwrap();
        assert_eq!((sent.0, sent.1, sent.2.len()), (kind, 263, header_bytes));
    }
}

#[tokio::test]
async fn a_download_is_limited_and_releases_its_memory() {
    let peers = Loopback::default();
    peers.handlers.serve_download(&(), |(), Zeros(bytes)| async move { Ok(Raw(vec![0; bytes].into())) });
    let memory = MemoryBudget::new(16 << 20).account(MemoryKind::Metadata);
    let too_large = client::download(&peers, CALLED, &Zeros(17 << 20), &memory).await;
    assert!(matches!(too_large, Err(DownloadError::Memory(_))));
    // Together, these exceed the budget.
    for _ in 0..10 {
        assert_eq!(client::download(&peers, CALLED, &Zeros(2 << 20), &memory).await.unwrap().0.len(), 2 << 20);
    }
    assert!(client::download_up_to(&peers, CALLED, &Zeros(5), 5).await.is_ok());
    assert!(client::download_up_to(&peers, CALLED, &Zeros(6), 5).await.is_err());
}

#[test]
fn clearing_frees_the_state_of_handlers() {
    let handlers = Handlers::default();
    let state = Arc::new(());
    handlers.serve_call(&state, |_, Probe| async { Ok(Empty) });
    handlers.serve_call_or_upload(1, &state, |_, _, Batch(_)| async { Ok((0, 0)) });
    handlers.serve_download(&state, |_, Zeros(_)| async { Ok(Raw(Bytes::new())) });
    handlers.clear();
    assert_eq!(Arc::strong_count(&state), 1);
}
