//! The views of the document `views.yml`. The engine evaluates their queries; this module reads the document, calls the
//! sources over HTTP, and serves lookups.

mod document;

mod histogram;

mod listed_buckets;

mod decoded_size;

mod response;

mod client;

mod remote;

mod lookup;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use pharos_auth::{AUTH_DOCUMENT, Policy};
use pharos_cluster::meta::{Document, Documents};
use pharos_http_client::ClientContext;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::{ReadScope, TenantId, TimeRange, regex};
use pharos_query::view::{Backend, ExpandedView, RemoteSource, SourceError, View, ViewSource, Views};
use pharos_query::{QueryError, QueryRange};
use pharos_remote_write::Clients;
use pharos_replica::off_thread;
use pharos_watch::Latest;
use pharos_write::tenant_limits::{CheckedQuery, spellings};
use prometheus::Registry;
use tokio::sync::{Mutex, watch};
use tracing::error;

use self::client::SourceClient;
use self::document::ViewConfig;
pub use self::histogram::ExactHistogram;
pub use self::lookup::{Found, LookupKind, ViewLookup};
use self::remote::{HttpSource, Metrics};
use crate::write::scraping::clouds;
use crate::{IndexRequest, Node};

pub const VIEWS_DOCUMENT: &str = "views.yml";

/// Validates the text of the document, without a cluster and without the files that it references.
pub fn check_text(text: &str) -> Result<(), String> {
    document::read(text, Path::new("")).map(drop)
}

/// The views of the newest version of the document. A request that needs them does not wait for `follow`.
#[derive(Debug)]
pub struct ClusterViews {
    node: Arc<Node>,
    documents: watch::Receiver<Arc<Documents>>,
    /// The directory against which relative paths are resolved.
    dir: PathBuf,
    clients: Clients,
    metrics: Metrics,
    /// The version of the document, and its views by name.
    current: RwLock<(u64, Arc<OpenViews>)>,
    /// Held while slow patterns are compiled, so that this takes at most one thread and one budget.
    parse_turn: Arc<Mutex<()>>,
}

type OpenViews = BTreeMap<String, OpenView>;

#[derive(Debug)]
struct OpenView {
    view: Arc<View>,
    /// The sources that are not tenants of this cluster, by name.
    remotes: BTreeMap<String, Arc<HttpSource>>,
}

/// A source whose requests keep failing.
#[derive(Debug)]
pub(crate) struct FailingSource {
    pub view: String,
    pub source: String,
    pub problem: String,
}

impl Views for ClusterViews {
    fn get(&self, name: &str) -> Option<Arc<View>> {
        self.current()?.get(name).map(|open| Arc::clone(&open.view))
    }

    fn expand(&self, view: Arc<View>, allows_partial: bool) -> BoxFuture<'_, Result<ExpandedView, QueryError>> {
        Box::pin(async move {
            if view.patterns.is_empty() {
                return Ok((view, None));
            }

            let (mut tenants, warning) = match self.node.list_tenants().await {
                Ok(tenants) => (tenants, None),
                Err(reason) => {
                    let error = SourceError::Unavailable(format!("cannot list the newest tenants: {reason}"));
                    (self.node.last_known_tenants(), Some(view.leave_out("tenant_patterns", error, allows_partial)?))
                }
            };
            let deletions = self.node.meta().deletions();
            tenants.retain(|tenant| !deletions.is_deleting(tenant.as_str()) && !self.contains(tenant.as_str()));
            Ok((Arc::new(view.with_matches(tenants)?), warning))
        })
    }

    fn limit_reads(&self, scope: ReadScope) -> ReadScope {
        self.node.limit_reads(scope)
    }

    fn check_query<'a>(
        &'a self,
        tenant: &'a TenantId,
        text: &'a str,
        range: Option<QueryRange>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let query = match range {
                Some(QueryRange { start_ms, end_ms, step }) => {
                    CheckedQuery::from_steps(text, start_ms, end_ms, step.as_millis() as i64)
                }
                None => CheckedQuery::from_length(text, 0),
            };

            let limits = self.node.limits();
            let spellings = if limits.has_blocked_queries(tenant) { self.spellings(text).await? } else { Vec::new() };
            limits
                .check_query(tenant, CheckedQuery { spellings: &spellings, ..query })
                .map_err(|error| error.to_string())
        })
    }
}

impl ClusterViews {
    pub fn new(node: Arc<Node>, dir: PathBuf, context: ClientContext, registry: &Registry) -> prometheus::Result<Self> {
        let documents = node.meta().documents();
        let clients = Clients { context, clouds: clouds() };
        Ok(Self {
            node,
            documents,
            dir,
            clients,
            metrics: Metrics::register(registry)?,
            current: RwLock::default(),
            parse_turn: Arc::default(),
        })
    }

    /// Reads the newest version of the document, so that the router refuses samples for its views.
    pub(crate) fn follow(&self) {
        drop(self.current());
    }

    pub fn contains(&self, name: &str) -> bool {
        self.current().is_some_and(|views| views.contains_key(name))
    }

    /// Validates a new version of the document, except for what [`Self::check_names`] does.
    pub(crate) fn check(&self, text: &str) -> Result<(), String> {
        let views = document::read(text, &self.dir)?;
        for (name, view) in &views {
            for (source, config) in view.sources.iter().filter(|(_, config)| !config.urls.is_empty()) {
                let client = SourceClient::new(config, &self.clients);
                client.map_err(|error| format!("source {source} of view {name}: {error}"))?;
            }
        }
        Ok(())
    }

    /// Fails if, with this new version of a document, a pattern of `auth.yml` would let somebody read a view. The
    /// sources of that view may lie outside the pattern.
    pub(crate) fn check_grants(&self, name: &str, text: &str) -> Result<(), String> {
        let documents = self.documents.latest();
        let stored = |name: &str| documents.get(name).map_or("", |document| document.current().content.as_str());
        let (auth, views) = match name {
            AUTH_DOCUMENT => (text, stored(VIEWS_DOCUMENT)),
            VIEWS_DOCUMENT => (stored(AUTH_DOCUMENT), text),
            _ => return Ok(()),
        };

        let (Ok(Some(policy)), Ok(views)) = (Policy::read(auth), document::read(views, &self.dir)) else {
            return Ok(());
        };
        for pattern in policy.read_patterns() {
            if let Some(view) = views.keys().find(|view| pattern.matches(view.as_str())) {
                return Err(format!(
                    "the pattern {pattern} of auth.yml would grant the view {view} with all its sources: rename the view, and grant it by its name"
                ));
            }
        }
        Ok(())
    }

    /// Fails if a new view of the document would hide a tenant that has series, rules or an Alertmanager.
    pub async fn check_names(&self, text: &str, memory: &MemoryBudget) -> Result<(), String> {
        let configs = self.node.meta().read_tenant_configs().await.map_err(|error| error.to_string())?;
        let names: Vec<TenantId> = document::read(text, &self.dir)?.into_keys().collect();
        for name in names {
            if self.contains(name.as_str()) {
                continue;
            }

            let tenant = name.clone();
            let memory = Arc::new(memory.account(MemoryKind::Metadata));
            let request = IndexRequest {
                tenant,
                matcher_sets: Vec::new(),
                range: TimeRange::ALL,
                limit: 1,
                memory,
                outage: None,
            };
            let labels = Box::pin(self.node.label_names(request)).await.map_err(|error| error.to_string())?;

            if !labels.is_empty() || configs.tenants.contains_key(name.as_str()) {
                return Err(format!("view {name} would hide the tenant of that name: choose another name"));
            }
        }
        Ok(())
    }

    pub(crate) fn failing_sources(&self) -> Vec<FailingSource> {
        let views = self.current().unwrap_or_default();
        let mut failing = Vec::new();
        for (view, open) in &*views {
            for (source, remote) in &open.remotes {
                let of = |problem| FailingSource { view: view.clone(), source: source.clone(), problem };
                failing.extend(remote.outage().map(of));
            }
        }
        failing
    }

    async fn spellings(&self, text: &str) -> Result<Vec<String>, String> {
        if let Some((found, _)) = regex::if_quick([text], || spellings(text)) {
            return Ok(found);
        }
        let turn = Arc::clone(&self.parse_turn).lock_owned().await;
        let text = text.to_owned();
        let parse = move || {
            let _turn = turn;
            regex::with_budget(regex::REQUEST_BYTES_MAX, || spellings(&text))
        };
        off_thread(parse).await.map(|(found, _)| found).map_err(|error| error.to_string())
    }

    /// Returns `None` if the cluster has no such document.
    fn current(&self) -> Option<Arc<OpenViews>> {
        let newest = self.documents.peek(|documents| documents.get(VIEWS_DOCUMENT).map(|it| it.current().version))?;
        let (version, views) = self.current.read().clone();
        if version == newest {
            return Some(views);
        }
        let mut current = self.current.write();
        let documents = self.documents.latest();
        let document = documents.get(VIEWS_DOCUMENT)?;
        if current.0 != document.current().version {
            let views = self.open(document);
            self.node.router().set_views(views.values().map(|open| open.view.name.clone()).collect());
            *current = (document.current().version, Arc::new(views));
        }
        Some(Arc::clone(&current.1))
    }

    /// Opens the newest version that this node can read. A node of another release may have accepted one that it cannot.
    fn open(&self, stored: &Document) -> OpenViews {
        for version in stored.versions().rev() {
            match document::read(&version.content, &self.dir) {
                Ok(views) => {
                    return views.into_iter().map(|(name, view)| (name.to_string(), self.view(name, view))).collect();
                }
                Err(err) => error!(version = version.version, err, "a version of the document views.yml is invalid"),
            }
        }
        OpenViews::new()
    }

    fn view(&self, name: TenantId, config: ViewConfig) -> OpenView {
        let mut sources = Vec::new();
        let mut remotes = BTreeMap::new();
        for (source, config) in config.sources {
            let backend = match config.local_tenant().cloned() {
                Some(tenant) => Backend::Tenant(tenant),
                None => {
                    let metrics = self.metrics.of(name.as_str(), &source);
                    let remote = Arc::new(HttpSource::new(config, self.clients.clone(), metrics));
                    remotes.insert(source.clone(), Arc::clone(&remote));
                    Backend::Remote(remote as Arc<dyn RemoteSource>)
                }
            };
            sources.push(ViewSource { name: source, backend });
        }
        let cluster = self.node.cluster_id().to_owned();
        let view = View { name, cluster, label: config.label, sources, patterns: config.tenant_patterns };
        OpenView { view: Arc::new(view), remotes }
    }
}
