//! The server side of the requests between nodes other than replication, such as query fragments, index lookups and
//! deletions. The methods and message layouts are in `docs/format/wire.md`.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use parking_lot::RwLock;
use pharos_alertmanager::alertmanager::Alertmanager;
use pharos_maintenance::deletion::{self, DeleteRequest};
use pharos_maintenance::{import, repair, shipping, tenant_deletion};
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::NodeId;
use pharos_query::distributed::Worker;
use pharos_query::engine::Engine;
use pharos_replica::file_sizes;
use pharos_replica::local_partitions::LocalPartitions;
use pharos_replica::peers::client::{decode, encode, method, rejected, to_stream};
use pharos_replica::peers::manifests::ManifestRequest;
use pharos_rpc::peers::{ByteStream, CallError, Method, Service};
use pharos_rules::manager::{EvaluatedGroup, RuleManager};
use pharos_write::guard::{MemoryGuard, counts, existing};
use pharos_write::pushgateway;
use pharos_write::remote_write::SentRequest;
use pharos_write::tenant_limits::TenantLimits;
use pharos_write::tenant_usage::UsageSource;
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use crate::alerting::tenants::Tenants;
use crate::alerting::transport::{self, AlertingRequest, RejectionCounts};
use crate::read::active_queries::{self, ActiveQueriesRequest, ActiveQueriesResponse};
use crate::read::all_partitions::CopyRequest;
use crate::read::index_query::{self, WireRequest};
use crate::write::targets::{LocalScrapes, TargetRequest, TargetResponse};

/// Number of response pieces that are produced ahead of the reader.
const PIECES_AHEAD: usize = 2;

/// The handler of requests from peers. It exists before the node is open, and rejects requests until then.
#[derive(Debug, Default)]
pub(crate) struct PeerApi {
    open: OnceLock<PeerApiState>,
    scrapes: OnceLock<LocalScrapes>,
    rules: OnceLock<Arc<RuleManager>>,
    engine: OnceLock<Arc<Engine>>,
    alertmanager: OnceLock<Alertmanager>,
    tenants: OnceLock<Tenants>,
    /// Counts the Alertmanager messages that were rejected because this node has no Alertmanager.
    rejections: RejectionCounts,
    /// The encoded report of this node's configuration, which is opaque here.
    config: RwLock<Option<Bytes>>,
    /// The encoded report on the health of ingestion and rules.
    alerting_health: RwLock<Option<Bytes>>,
}

/// The state that the handlers need.
#[derive(Debug)]
pub(crate) struct PeerApiState {
    pub local: Arc<LocalPartitions>,
    pub worker: Worker,
    pub guard: Arc<MemoryGuard>,
    pub limits: Arc<TenantLimits>,
    pub usage: UsageSource,
    /// The memory budget that lookups for other nodes are charged to.
    pub memory: MemoryBudget,
    /// The runtime for query fragments, which also runs whole queries.
    pub threads: Handle,
    pub background_threads: Handle,
}

impl PeerApi {
    /// Starts serving requests.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn open(&self, serving: PeerApiState) {
        assert!(self.open.set(serving).is_ok(), "it is set once");
    }

    /// Starts serving the status of this node's scrape targets.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn set_scrapes(&self, scrapes: LocalScrapes) {
        assert!(self.scrapes.set(scrapes).is_ok(), "it is set once");
    }

    /// Starts serving the status of this node's rule groups.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn serve_rules(&self, rules: Arc<RuleManager>) {
        assert!(self.rules.set(rules).is_ok(), "it is set once");
    }

    /// Starts serving the list of this node's queries.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn set_engine(&self, engine: Arc<Engine>) {
        assert!(self.engine.set(engine).is_ok(), "it is set once");
    }

    /// Starts delivering messages from peers to the Alertmanager.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn receive_alert_messages(&self, alertmanager: Alertmanager) {
        assert!(self.alertmanager.set(alertmanager).is_ok(), "a node has one Alertmanager");
    }

    /// Starts serving the requests about the rules and Alertmanagers of tenants.
    ///
    /// # Panics
    /// If it is called twice.
    pub(crate) fn serve_tenants(&self, tenants: Tenants) {
        assert!(self.tenants.set(tenants).is_ok(), "it is set once");
    }

    fn tenants(&self) -> Result<&Tenants, CallError> {
        self.tenants.get().ok_or_else(|| rejected("it is starting"))
    }

    fn receive(&self, from: NodeId, messages: &[u8]) -> Result<Bytes, CallError> {
        // A starting node serves its tenants only after it has loaded its own alertmanager.yml.
        let started = self.tenants();
        let Some(alertmanager) = self.alertmanager.get() else {
            started?;
            if self.rejections.should_warn(from) {
                warn!(
                    "this node has no alertmanager.yml, but other nodes do: no notifications are sent for rules that are evaluated here. Set --alertmanager.config.file on this node, or configure all nodes with `pharos cluster config push alertmanager.yml FILE`"
                );
            }
            return Err(rejected("it has no alertmanager.yml"));
        };
        alertmanager.receive(from.0, messages).map_err(|error| rejected(error.to_string()))?;
        Ok(Bytes::new())
    }

    pub(crate) fn report_alerting(&self, report: &impl Serialize) {
        *self.alerting_health.write() = Some(encode(report));
    }

    async fn alerting(&self, request: AlertingRequest) -> Result<Bytes, CallError> {
        match request {
            AlertingRequest::Health => self.alerting_health.read().clone().ok_or_else(|| rejected("it is starting")),
            AlertingRequest::SaveTenant(tenant) => self.tenants()?.save(&tenant).await,
            AlertingRequest::Save => {
                let alertmanager = self.alertmanager.get().ok_or_else(|| rejected("it has no alertmanager.yml"))?;
                alertmanager.save().await.map(|()| Bytes::new()).map_err(rejected)
            }
        }
    }

    /// Returns the rule groups that this node evaluates.
    fn rules(&self) -> Vec<EvaluatedGroup> {
        self.rules.get().map_or_else(Vec::new, |rules| rules.evaluated_here())
    }

    /// Lists the queries that clients have sent to this node, or cancels one.
    pub(crate) fn active_queries(&self, request: ActiveQueriesRequest) -> Result<ActiveQueriesResponse, CallError> {
        let engine = self.engine.get().ok_or_else(|| rejected("it does not accept queries yet"))?;
        Ok(active_queries::respond(engine, request))
    }

    pub(crate) fn scrapes(&self) -> Option<&LocalScrapes> {
        self.scrapes.get()
    }

    /// Handles a request about the targets that this node scrapes.
    pub(crate) fn targets(&self, request: TargetRequest) -> TargetResponse {
        match self.scrapes.get() {
            Some(scrapes) => scrapes.respond(request),
            None => TargetResponse::Failed("it does not scrape yet".to_owned()),
        }
    }

    /// Sets the configuration report that is served to peers.
    pub(crate) fn report_config(&self, report: &impl Serialize) {
        *self.config.write() = Some(encode(report));
    }

    fn config(&self) -> Result<Bytes, CallError> {
        self.config.read().clone().ok_or_else(|| rejected("this node has not loaded a configuration yet"))
    }

    fn serving(&self) -> Result<&PeerApiState, CallError> {
        self.open.get().ok_or_else(|| rejected("this node is not open yet"))
    }
}

#[async_trait]
impl Service for PeerApi {
    async fn call(&self, from: NodeId, method: Method, body: Bytes) -> Result<Bytes, CallError> {
        match method {
            method::CONFIG => return self.config(),
            method::ALERTS => return self.receive(from, &body),
            method::TENANT_ALERTS => return self.tenants()?.receive(from, body).await,
            method::ALERTING => return self.alerting(decode(&body)?).await,
            method::IMPORT => return Ok(Bytes::new()),
            _ => {}
        }
        let serving = self.serving()?;
        match method {
            method::WORKER_REQUEST => {
                let worker = serving.worker.clone();
                let response =
                    AbortOnDropHandle::new(serving.threads.spawn(async move { worker.respond(&body).await }));
                response.await.map(Bytes::from).map_err(|panicked| rejected(panicked.to_string()))
            }
            method::FILE_SIZES => file_sizes::respond(&serving.local, decode(&body)?).await,
            method::MEMORY => Arc::clone(&serving.guard).respond_with_report().await,
            method::RATES => {
                serving.limits.receive(decode(&body)?);
                Ok(Bytes::new())
            }
            method::COUNT_SERIES => Ok(encode(&counts::respond(&serving.local, decode(&body)?).await)),
            method::SENT_BEFORE => Ok(encode(&decode::<SentRequest>(&body)?.respond(&serving.local).await)),
            method::HAS_SERIES => existing::respond(&serving.local, body).await,
            method::DELETE => {
                let request: DeleteRequest = decode(&body)?;
                let response = deletion::respond(&serving.local, &request).await;
                Ok(encode(&response))
            }
            method::DROP_TENANT => Ok(encode(&tenant_deletion::worker::respond(&serving.local, &decode(&body)?).await)),
            method::REPAIR => Ok(encode(&repair::respond(&serving.local, &decode(&body)?).await)),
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
            method::ALERTS => self.receive(from, &transport::whole(pieces).await?),
            method::TENANT_ALERTS => self.tenants()?.receive(from, transport::whole(pieces).await?.into()).await,
            method::IMPORT => import::respond(&self.serving()?.local, &header, pieces).await,
            _ => Err(unknown(method)),
        }
    }

    async fn download(&self, _: NodeId, method: Method, header: Bytes) -> Result<ByteStream, CallError> {
        let serving = self.serving()?;
        match method {
            method::QUERY_PART => Ok(serving.part(header, &serving.threads)),
            method::BACKGROUND_QUERY_PART => Ok(serving.part(header, &serving.background_threads)),
            method::FIND => {
                let request: WireRequest = decode(&header)?;
                let memory = Arc::new(serving.memory.account(MemoryKind::Metadata));
                let response = index_query::respond(&serving.local, request, Arc::clone(&memory)).await;
                // Keep the response charged to `memory` until its last piece has been sent.
                let paid = move |piece| (piece, &memory).0;
                Ok(to_stream(encode(&response)).map(paid).boxed())
            }
            method::COPY_HEAD => {
                let copy = decode::<CopyRequest>(&header)?.respond(&serving.local).await?;
                let memory = serving.memory.account(MemoryKind::Metadata);
                memory.try_grow(copy.len()).map_err(|error| rejected(error.to_string()))?;
                Ok(to_stream(copy).map(move |piece| (piece, &memory).0).boxed())
            }
            method::MANIFEST => {
                let request: ManifestRequest = decode(&header)?;
                let partition = serving.local.partitions().find(|known| known.0 == request.partition);
                let partition = partition.ok_or_else(|| rejected("this node does not know the partition"))?;
                Ok(to_stream(request.respond(serving.local.catalogs.get(partition)).await?))
            }
            method::TARGETS => Ok(to_stream(encode(&self.targets(decode(&header)?)))),
            method::PUSHED => {
                let groups = pushgateway::current(&serving.local).await.map_err(rejected)?;
                Ok(to_stream(groups.encode().into()))
            }
            method::TENANT_USAGE => Ok(to_stream(encode(&serving.usage.clone().report(decode(&header)?).await))),
            method::SHIPPING => Ok(to_stream(encode(&shipping::report(&serving.local)))),
            method::RULES => Ok(to_stream(encode(&self.rules()))),
            method::TENANT_RULES => Ok(to_stream(encode(&self.tenants()?.evaluated_here(&decode::<String>(&header)?)))),
            method::ACTIVE_QUERIES => Ok(to_stream(encode(&self.active_queries(decode(&header)?)?))),
            _ => Err(unknown(method)),
        }
    }
}

impl PeerApiState {
    /// Runs a query fragment on the query runtime. Dropping the stream cancels it.
    fn part(&self, request: Bytes, threads: &Handle) -> ByteStream {
        let (sender, receiver) = mpsc::channel(PIECES_AHEAD);
        let worker = self.worker.clone();
        let work = threads.spawn(async move {
            let mut pieces = match worker.serve(&request).await {
                Ok(pieces) => pieces,
                Err(reason) => return drop(sender.send(Err(rejected(reason))).await),
            };
            while let Some(piece) = pieces.next().await {
                if sender.send(piece.map_err(rejected)).await.is_err() {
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

fn unknown(method: Method) -> CallError {
    rejected(format!("method {:#x} is not known to this version", method.0))
}
