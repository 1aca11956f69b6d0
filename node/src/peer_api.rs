//! What nodes of one cluster do for each other beside replicating: parts of queries, what indexes know, deletions. Methods and layout of the
//! messages: `docs/format/wire.md`.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use parking_lot::RwLock;
use pharos_alerting::alertmanager::Alertmanager;
use pharos_alerting::rules::manager::{EvaluatedGroup, RuleManager};
use pharos_model::NodeId;
use pharos_query::distributed::Worker;
use pharos_query::engine::Engine;
use pharos_query::memory::{Account, MemoryBudget, MemoryError, MemoryKind};
use pharos_rpc::peers::{ByteStream, CallError, Method, Peers, Service};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::active_queries::{self, ActiveQueriesRequest, ActiveQueriesResponse};
use super::alerts::{self, RejectionCounts};
use super::deletion::{self, DeleteQuestion};
use super::import;
use super::index_query::{self, WireRequest};
use super::local_partitions::LocalPartitions;
use super::pushed;
use super::repair;
use super::targets::{LocalScrapes, TargetAnswer, TargetQuestion};

/// Methods of this package.
pub(crate) mod method {
    use pharos_rpc::peers::Method;

    /// A call: [`pharos_query::distributed::Worker::answer`].
    pub(crate) const QUERY_QUESTION: Method = Method(0x100);
    /// A download: [`pharos_query::distributed::Worker::serve`].
    pub(crate) const QUERY_PART: Method = Method(0x101);
    /// A download: what indexes and heads know of some partitions.
    pub(crate) const FIND: Method = Method(0x102);
    /// A download: what the node knows of the targets that it scrapes.
    pub(crate) const TARGETS: Method = Method(0x104);
    /// A call: to delete series of a partition that the node leads.
    pub(crate) const DELETE: Method = Method(0x103);
    /// A call: what the node says of the configuration that it goes by.
    pub(crate) const CONFIG: Method = Method(0x105);
    /// A download: what there is to see of the rule groups that the node evaluates.
    pub(crate) const RULES: Method = Method(0x106);
    /// A call, or an upload of what is too long for one: messages to the node's Alertmanager.
    pub(crate) const ALERTS: Method = Method(0x107);
    /// A download: the queries that the node has under way; or to end one of them.
    pub(crate) const ACTIVE_QUERIES: Method = Method(0x108);
    /// An upload: a part of a block to a node that leads its partition. A call without a body asks whether the node knows that.
    pub(crate) const IMPORT: Method = Method(0x109);
    /// A download: what batch jobs have pushed.
    pub(crate) const PUSHED: Method = Method(0x10a);
    /// A call: to mend a data file of a partition that the node leads.
    pub(crate) const REPAIR: Method = Method(0x10b);
}

/// Longest wait for the answer to a call.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(30);
/// Pieces of an answer that are ready before they are asked for.
const PIECES_AHEAD: usize = 2;
const PIECE_BYTES: usize = 256 << 10;
/// Most bytes of an answer about indexes of one node.
const FOUND_BYTES_MAX: usize = 256 << 20;

/// Answers other nodes. There before the node is open, and refuses until then.
#[derive(Debug, Default)]
pub(crate) struct PeerApi {
    open: OnceLock<PeerApiState>,
    scrapes: OnceLock<LocalScrapes>,
    rules: OnceLock<Arc<RuleManager>>,
    engine: OnceLock<Arc<Engine>>,
    alertmanager: OnceLock<Alertmanager>,
    /// Letters that came while there was none.
    refusals: RejectionCounts,
    /// What this node says of its configuration; the node does not know what that means.
    config: RwLock<Option<Bytes>>,
}

/// What answers are made of.
#[derive(Debug)]
pub(crate) struct PeerApiState {
    pub local: Arc<LocalPartitions>,
    pub worker: Worker,
    /// Pays for what is found for other nodes.
    pub memory: MemoryBudget,
    /// Where parts of queries work, as whole ones do.
    pub threads: Handle,
}

impl PeerApi {
    /// # Panics
    /// When it is open.
    pub(crate) fn open(&self, serving: PeerApiState) {
        assert!(self.open.set(serving).is_ok(), "a node has one Alertmanager");
    }

    /// # Panics
    /// When it tells already.
    pub(crate) fn set_scrapes(&self, scrapes: LocalScrapes) {
        assert!(self.scrapes.set(scrapes).is_ok(), "a node has one Alertmanager");
    }

    /// # Panics
    /// When it tells already.
    pub(crate) fn serve_rules(&self, rules: Arc<RuleManager>) {
        assert!(self.rules.set(rules).is_ok(), "a node has one Alertmanager");
    }

    /// # Panics
    /// When it tells already.
    pub(crate) fn set_engine(&self, engine: Arc<Engine>) {
        assert!(self.engine.set(engine).is_ok(), "a node has one Alertmanager");
    }

    /// # Panics
    /// When it takes them already.
    pub(crate) fn receive_alert_messages(&self, alertmanager: Alertmanager) {
        assert!(self.alertmanager.set(alertmanager).is_ok(), "a node has one Alertmanager");
    }

    fn receive(&self, from: NodeId, messages: &[u8]) -> Result<Bytes, CallError> {
        let Some(alertmanager) = self.alertmanager.get() else {
            if self.refusals.should_warn(from) {
                warn!(
                    "this node has no alertmanager.yml, and others of the cluster have: nobody is told of the alerts of rules that are evaluated here. \
                     Give it --alertmanager.config.file, or all nodes the same with `pharos cluster config push alertmanager.yml FILE`"
                );
            }
            return Err(refused("it has no alertmanager.yml"));
        };
        alertmanager.receive(from.0, messages).map_err(|error| refused(error.to_string()))?;
        Ok(Bytes::new())
    }

    /// The rule groups that this node evaluates.
    pub(crate) fn rules(&self) -> Vec<EvaluatedGroup> {
        self.rules.get().map_or_else(Vec::new, |rules| rules.evaluated_here())
    }

    /// Lists the queries that clients have sent to this node, or ends one.
    pub(crate) fn active_queries(&self, request: ActiveQueriesRequest) -> Result<ActiveQueriesResponse, CallError> {
        let engine = self.engine.get().ok_or_else(|| refused("it takes no queries yet"))?;
        Ok(active_queries::respond(engine, request))
    }

    /// What this node knows of the targets that it scrapes.
    pub(crate) fn targets(&self, question: TargetQuestion) -> TargetAnswer {
        match self.scrapes.get() {
            Some(scrapes) => scrapes.answer(question),
            None => TargetAnswer::Failed("it does not scrape yet".to_owned()),
        }
    }

    /// From now on others are told this of the configuration that the node goes by.
    pub(crate) fn report_config(&self, report: &impl Serialize) {
        *self.config.write() = Some(encode(report));
    }

    fn config(&self) -> Result<Bytes, CallError> {
        self.config.read().clone().ok_or_else(|| refused("this node has no configuration in force yet"))
    }

    fn serving(&self) -> Result<&PeerApiState, CallError> {
        self.open.get().ok_or_else(|| refused("this node is not open yet"))
    }
}

#[async_trait]
impl Service for PeerApi {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        match method {
            method::CONFIG => return self.config(),
            method::ALERTS => return self.receive(from, &body),
            method::IMPORT => return Ok(Bytes::new()),
            _ => {}
        }
        let serving = self.serving()?;
        match method {
            method::QUERY_QUESTION => {
                let worker = serving.worker.clone();
                let answer = AbortOnDropHandle::new(serving.threads.spawn(async move { worker.answer(&body).await }));
                answer.await.map(Bytes::from).map_err(|panicked| refused(panicked.to_string()))
            }
            method::DELETE => {
                let question: DeleteQuestion = decode(&body)?;
                let answer = deletion::answer(&serving.local, &question).await;
                Ok(encode(&answer))
            }
            method::REPAIR => Ok(encode(&repair::answer(&serving.local, &decode(&body)?).await)),
            _ => Err(unknown(method)),
        }
    }

    async fn upload(
        &self,
        from: NodeId,
        method: Method,
        header: Bytes,
        pieces: ByteStream,
    ) -> Result<Bytes, CallError> {
        match method {
            method::ALERTS => self.receive(from, &alerts::whole(pieces).await?),
            method::IMPORT => import::answer(&self.serving()?.local, &header, pieces).await,
            _ => Err(unknown(method)),
        }
    }

    async fn download(&self, _: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        let serving = self.serving()?;
        match method {
            method::QUERY_PART => Ok(serving.part(header)),
            method::FIND => {
                let question: WireRequest = decode(&header)?;
                let memory = Arc::new(serving.memory.account(MemoryKind::Metadata));
                let answer = index_query::answer(&serving.local, question, Arc::clone(&memory)).await;
                // What has paid for the answer pays for its text, until the last piece was taken.
                let paid = move |piece| (piece, &memory).0;
                Ok(to_stream(encode(&answer)).map(paid).boxed())
            }
            method::TARGETS => Ok(to_stream(encode(&self.targets(decode(&header)?)))),
            method::PUSHED => {
                let groups = pushed::current(&serving.local).await.map_err(refused)?;
                Ok(to_stream(groups.encode().into()))
            }
            method::RULES => Ok(to_stream(encode(&self.rules()))),
            method::ACTIVE_QUERIES => Ok(to_stream(encode(&self.active_queries(decode(&header)?)?))),
            _ => Err(unknown(method)),
        }
    }
}

impl PeerApiState {
    /// Does a part of a query on the threads of queries. Dropping the pieces gives up.
    fn part(&self, request: Bytes) -> ByteStream {
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        let worker = self.worker.clone();
        let work = self.threads.spawn(async move {
            let mut pieces = match worker.serve(&request).await {
                Ok(pieces) => pieces,
                Err(reason) => return drop(sender.send(Err(refused(reason))).await),
            };
            while let Some(piece) = pieces.next().await {
                if sender.send(piece.map_err(refused)).await.is_err() {
                    return;
                }
            }
        });
        let work = AbortOnDropHandle::new(work);
        stream::unfold((receiver, work), |(mut receiver, work)| async move {
            receiver.recv().await.map(|piece| (piece, (receiver, work)))
        })
        .boxed()
    }
}

pub(super) fn to_stream(whole: Bytes) -> BoxStream<'static, Result<Bytes, CallError>> {
    let cuts = (0..whole.len()).step_by(PIECE_BYTES);
    let pieces: Vec<_> = cuts.map(|at| Ok(whole.slice(at..whole.len().min(at + PIECE_BYTES)))).collect();
    stream::iter(pieces).boxed()
}

/// Why there is no answer that may be large.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DownloadError {
    #[error(transparent)]
    Call(#[from] CallError),
    /// It does not fit here.
    #[error(transparent)]
    Memory(#[from] MemoryError),
}

/// Asks a node for an answer that may be large. `memory` pays for its text while that is read.
pub(crate) async fn download<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    question: &impl Serialize,
    memory: &Account,
) -> Result<T, DownloadError> {
    let mut pieces = peers.download(node, method, encode(question)).await?;
    let mut text = PaidText { bytes: Vec::new(), memory };
    while let Some(piece) = pieces.try_next().await? {
        if text.bytes.len() + piece.len() > FOUND_BYTES_MAX {
            return Err(refused(format!("node {node} answers with more than {FOUND_BYTES_MAX} bytes")).into());
        }
        text.add(&piece)?;
    }
    Ok(decode(&text.bytes)?)
}

/// The text of an answer. What it takes is given back however the reading ends: the request may go on and ask another node.
struct PaidText<'a> {
    bytes: Vec<u8>,
    memory: &'a Account,
}

impl PaidText<'_> {
    fn add(&mut self, piece: &[u8]) -> Result<(), MemoryError> {
        self.memory.try_grow(piece.len())?;
        self.bytes.extend_from_slice(piece);
        Ok(())
    }
}

impl Drop for PaidText<'_> {
    fn drop(&mut self) {
        self.memory.shrink(self.bytes.len());
    }
}

/// Asks a node something with a small answer.
pub(crate) async fn call<T: DeserializeOwned>(
    peers: &dyn Peers,
    node: NodeId,
    method: Method,
    question: &impl Serialize,
) -> Result<T, CallError> {
    decode(&peers.call(node, method, encode(question), ANSWER_MAX).await?)
}

pub(super) fn encode(message: &impl Serialize) -> Bytes {
    Bytes::from(serde_json::to_vec(message).expect("texts, numbers and lists of them always have a JSON form"))
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CallError> {
    serde_json::from_slice(bytes).map_err(|error| refused(format!("a message cannot be read: {error}")))
}

pub(super) fn refused(reason: impl Into<String>) -> CallError {
    CallError::Rejected { reason: reason.into() }
}

fn unknown(method: Method) -> CallError {
    refused(format!("method {:#x} is not known to this version", method.0))
}
